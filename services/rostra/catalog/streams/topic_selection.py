"""Selects the entries for ``ListTopic`` in short steps. The rights come before the conditions, or a filter could tell what hidden records
have. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from rostra.catalog.core.state import CatalogState
from rostra.catalog.store.store import Store, fold
from rostra.catalog.store.topic_types import normalized
from rostra.catalog.store.topic_walks import Steps, count_entries, walk
from rostra.catalog.store.visibility import CATALOG, sees_node, sees_service, shows, visible_set
from rostra.catalog.streams.messages import topic_of
from rostra.common.access.caller import Caller
from rostra.common.access.levels import Level, Resource
from rostra.common.filters import CHECK, SUMMARY, compile_filter
from rostra.common.filters.selectors import Schemas
from rostra.common.model.catalog import Check, HealthStatus, Node, ServiceInstance, ServiceSummary
from rostra.common.model.topics import ANY_CHECKS, NODES, SERVICES_WITH_INSTANCES, Entry, Topic, TopicKind
from rostra.common.model.wan_addresses import wan_instance, with_wan_addresses
from rostra.errors import BadRequest
from rostra.v1.catalog_stream_pb2 import FILTER_FIELDS_CATALOG_SERVICE, FILTER_FIELDS_CHECK, FILTER_FIELDS_UNSPECIFIED, ListTopicRequest

_BY_INSTANCES: Final = (TopicKind.SERVICES, FILTER_FIELDS_CATALOG_SERVICE)


class TopicSelection:
    """The conditions of one request. Raises ``BadRequest``. Its iterators show the state at the time of the call that returns them."""

    def __init__(self, request: ListTopicRequest, schemas: Schemas) -> None:
        self._topic = topic = normalized(topic_of(request.topic))
        schema = {
            (TopicKind.NODES, FILTER_FIELDS_UNSPECIFIED): schemas.node,
            (TopicKind.CHECKS, FILTER_FIELDS_UNSPECIFIED): CHECK,
            (TopicKind.SERVICES, FILTER_FIELDS_UNSPECIFIED): SUMMARY,
            (TopicKind.SERVICES, FILTER_FIELDS_CATALOG_SERVICE): schemas.catalog_service,
            (TopicKind.SERVICE, FILTER_FIELDS_UNSPECIFIED): schemas.instance,
            (TopicKind.SERVICE, FILTER_FIELDS_CATALOG_SERVICE): schemas.catalog_service,
            (TopicKind.SERVICE, FILTER_FIELDS_CHECK): CHECK,
        }.get((topic.kind, request.fields))
        if schema is None:
            raise BadRequest("topic.kind cannot be listed with these fields", field="topic.kind")
        self._match = compile_filter(request.options.filter, schema) if request.options.filter else lambda _: True
        self._meta = {(pair.key, pair.value) for pair in request.node_meta}
        self._tags = set(map(fold, request.tags))
        self._passing_only = request.passing_only
        self._translates = request.wan_addresses
        self._is_of_checks = request.fields == FILTER_FIELDS_CHECK
        self._is_by_instances = (topic.kind, request.fields) == _BY_INSTANCES
        self._joins_nodes = topic.kind is TopicKind.CHECKS and bool(self._meta)
        self.hides = False
        """Whether ``steps`` has met something that the caller may not see."""

    @property
    def topics(self) -> tuple[Topic, ...]:
        """The list changes only with one of these. The list of all checks is also a signal for changes of instances."""
        if self._is_by_instances:
            return SERVICES_WITH_INSTANCES, NODES
        topics = (self._topic, NODES) if self._joins_nodes else (self._topic,)
        return (*topics, SERVICES_WITH_INSTANCES) if self._topic == ANY_CHECKS else topics

    def count_records(self, store: Store) -> int:
        """How many records the conditions are applied to."""
        return len(store.services) if self._is_by_instances else count_entries(store, self._topic)

    def indexes(self, state: CatalogState, caller: Caller) -> Iterator[int]:
        """The indexes of the views that would give the same list."""
        if not self._is_by_instances:
            return iter([state.topics.of(topic) for topic in self.topics])
        changed, names, of_list = state.topics.capture()[0], list(state.store.name_uses), state.topics.of(SERVICES_WITH_INSTANCES)

        def of_services() -> Iterator[int]:
            yield of_list
            for name in names:
                yield changed.get(Topic(TopicKind.SERVICE, fold(name)), 0) if caller.allows(Resource.SERVICE, Level.READ, name) else 0

        return of_services()

    def steps(self, state: CatalogState, caller: Caller) -> Steps:
        """The selected entries, in any order."""
        store, limited = state.store, caller if visible_set(caller, CATALOG) else None
        if self._is_by_instances:
            nodes = store.nodes.frozen()
            return self._summaries((ServiceInstance(nodes[key[0]], service, ()) for key, service in store.services.capture()), limited)
        return self._entries(walk(store, state.topics, self._topic), store.nodes.values() if self._joins_nodes else [], store, limited)

    def _entries(self, steps: Steps, nodes: list[Node], store: Store, limited: Caller | None) -> Steps:
        with_meta = set[str]()
        for node in nodes:
            if limited is not None and not sees_node(limited, node.name):
                self.hides = True
            elif self._has_meta(node):
                with_meta.add(fold(node.name))
            yield None
        for entry in steps:
            if entry is None:
                yield None
            elif limited is not None and not shows(self._topic, entry, limited, store):
                self.hides = True
                yield None
            else:
                yield self._selected(with_wan_addresses(entry) if self._translates else entry, with_meta)

    def _selected(self, entry: Entry, with_meta: set[str]) -> Entry | None:
        match value := entry.value:
            case Check() if self._meta and fold(value.node) not in with_meta:
                return None
            case Node() if not self._has_meta(value):
                return None
            case ServiceInstance() if not self._admits(value):
                return None
            case ServiceInstance() if self._is_of_checks:
                checks = tuple(check for check in value.checks if check.service_id and self._match(check))
                return replace(entry, value=replace(value, checks=checks)) if checks else None
            case _:
                return entry if self._match(value) else None

    def _summaries(self, instances: Iterator[ServiceInstance], limited: Caller | None) -> Steps:
        tags, counts = dict[str, dict[str, None]](), dict[str, int]()  # unlike sets, dicts of strings are no work for the garbage collector
        for instance in instances:
            name = instance.service.name
            if limited is not None and not sees_service(limited, instance.node.name, name):
                self.hides = True
            elif self._admits(instance) and self._match(wan_instance(instance) if self._translates else instance):
                tags.setdefault(name, {}).update(dict.fromkeys(instance.service.tags))
                counts[name] = counts.get(name, 0) + 1
            yield None
        for name, count in counts.items():
            yield Entry(name, 0, ServiceSummary(name, tuple(sorted(tags.pop(name))), count))

    def _admits(self, instance: ServiceInstance) -> bool:
        return (
            self._has_meta(instance.node)
            and (not self._tags or self._tags <= set(map(fold, instance.service.tags)))
            and (not self._passing_only or instance.status is HealthStatus.PASSING)
        )

    def _has_meta(self, node: Node) -> bool:
        return not self._meta or node.meta.items() >= self._meta
