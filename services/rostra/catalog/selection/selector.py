"""Selects the records of a large list from the store, one page per step, with the result that a view would give. Pure.

The iterators work on shallow copies of the tables, so they show the state at the time of the call that returned them. A ``Sieve`` applies
the caller's permissions and the request's conditions to each page. ``FilterFields`` says what the filter expression refers to: the topic's
own records (``OWN``), an instance without its checks (``CATALOG_SERVICE``), or a check (``CHECK``).
"""

from collections.abc import Iterable, Iterator
from itertools import chain, repeat
from operator import attrgetter
from typing import Any, Final

from msgspec.structs import replace

from rostra.catalog.core.state import CatalogState
from rostra.catalog.selection.pages import in_order, paginate, split_if_large
from rostra.catalog.selection.sieve import Sieve
from rostra.catalog.store.store import Store, fold
from rostra.catalog.store.topic_types import ANY, normalized
from rostra.catalog.store.topic_walks import STATES, capture_instances, count_entries
from rostra.catalog.store.visibility import record_set
from rostra.common.access.caller import Caller
from rostra.common.access.levels import Level, Resource
from rostra.common.filters import CHECK, SUMMARY, compile_filter
from rostra.common.filters.selectors import Schemas
from rostra.common.model.catalog import Check, HealthStatus, Node, ServiceInstance, ServiceSummary
from rostra.common.model.selections import FilterFields, Selection
from rostra.common.model.topics import ANY_CHECKS, NODES, SERVICES_WITH_INSTANCES, Topic, TopicKind
from rostra.errors import BadRequest

_ORDER_OF_CHECKS: Final = attrgetter("node", "check_id")
_ORDER_OF_INSTANCES: Final = attrgetter("node.name", "service.id")


class Selector:
    """A validated selection with its compiled filter. Raises ``BadRequest`` if it is invalid."""

    def __init__(self, selection: Selection, schemas: Schemas) -> None:
        self._selection = selection
        self._topic = topic = normalized(selection.topic)
        schema = {
            (TopicKind.NODES, FilterFields.OWN): schemas.node,
            (TopicKind.CHECKS, FilterFields.OWN): CHECK,
            (TopicKind.SERVICES, FilterFields.OWN): SUMMARY,
            (TopicKind.SERVICES, FilterFields.CATALOG_SERVICE): schemas.catalog_service,
            (TopicKind.SERVICE, FilterFields.OWN): schemas.instance,
            (TopicKind.SERVICE, FilterFields.CATALOG_SERVICE): schemas.catalog_service,
            (TopicKind.SERVICE, FilterFields.CHECK): CHECK,
        }.get((topic.kind, selection.fields))
        if schema is None:
            raise BadRequest("topic.kind cannot be listed with these fields", field="topic.kind")
        self._match = compile_filter(selection.filter, schema) if selection.filter else None
        self.is_by_instances = topic.kind is TopicKind.SERVICES and selection.fields is FilterFields.CATALOG_SERVICE
        """Whether the service list is filtered by fields of instances, so that it must be built from all instances."""
        self._joins_nodes = topic.kind is TopicKind.CHECKS and bool(selection.conditions.node_meta)
        """Whether checks are selected by the metadata of their nodes."""

    @property
    def topics(self) -> tuple[Topic, ...]:
        """The topics that wake a blocking query for this list. A query for all checks also wakes when an instance changes."""
        if self.is_by_instances:
            return SERVICES_WITH_INSTANCES, NODES
        topics = (self._topic, NODES) if self._joins_nodes else (self._topic,)
        return (*topics, SERVICES_WITH_INSTANCES) if self._topic == ANY_CHECKS else topics

    def count_records(self, store: Store) -> int:
        """Returns how many records the conditions are applied to."""
        return len(store.services) if self.is_by_instances else count_entries(store, self._topic)

    def indexes(self, state: CatalogState, caller: Caller) -> Iterator[int]:
        """Yields the indexes of the views that would give the same list. The highest is the list's index."""
        if not self.is_by_instances:
            return iter([state.topics.of(topic) for topic in self.topics])
        listed, last = state.topics.of(SERVICES_WITH_INSTANCES), state.topics.last_service
        if last is None or state.topics.of(last) <= listed:
            return iter([listed])
        if not caller.hides_any(Resource.SERVICE):
            return iter([state.topics.of(last)])
        changed, names = state.topics.capture()[0], list(state.store.name_uses)
        of_services = (
            changed.get(Topic(TopicKind.SERVICE, fold(name)), 0) if caller.allows(Resource.SERVICE, Level.READ, name) else 0
            for name in names
        )
        return chain([listed], of_services)

    def sieve(self, caller: Caller) -> Sieve:
        """Returns the rules of this selection for a caller."""
        # None if the caller may see all nodes and services, so that no permissions need to be checked
        limited = caller if record_set(caller) else None
        return Sieve(limited, self._selection.conditions, self._match, wan_addresses=self._selection.wan_addresses)

    def pages(self, store: Store, sieve: Sieve) -> Iterator[list[Any]]:
        """Yields the pages of records that pass the sieve, in the order of a view. A step without a result yields an empty page."""
        pages: Iterable[list[Any]]
        match self._topic.kind:
            case TopicKind.NODES:
                pages = map(
                    sieve.nodes, paginate(replace(node, coordinate=None) if node.coordinate else node for node in store.nodes.frozen())
                )
            case TopicKind.CHECKS:
                pages = in_order(self._checks(store, sieve), _ORDER_OF_CHECKS)
            case TopicKind.SERVICE:
                pages = in_order(self._instances(store, sieve), _ORDER_OF_INSTANCES)
            case _ if self.is_by_instances:
                pages = in_order(_summarize(map(sieve.instances, self._candidates(store, sieve))), attrgetter("name"))
            case _:
                pages = map(sieve.summaries, paginate(store.capture_summaries()))
        return chain.from_iterable(map(split_if_large, pages))

    def _candidates(self, store: Store, sieve: Sieve) -> Iterator[list[ServiceInstance]]:
        """Yields the instances for a list of services, without their checks. With conditions on nodes, other nodes' are not visited."""
        nodes, conditions = store.nodes.frozen(), self._selection.conditions
        if not conditions.node_meta:
            return paginate(ServiceInstance(nodes[key[0]], service, ()) for key, service in store.services.capture())
        services, names = store.services.frozen(), list(store.name_uses)

        def instances_on(node: Node) -> Iterator[ServiceInstance]:
            key = fold(node.name)
            return (ServiceInstance(node, service, ()) for service in services.between((key, ""), (f"{key}\0", "")))

        def steps() -> Iterator[list[ServiceInstance]]:
            # The sieve must report hidden instances on all nodes, as a read from views does.
            for some in paginate(names):
                sieve.note_hidden(Resource.SERVICE, some)
                yield []
            for page in paginate(nodes):
                sieve.note_hidden(Resource.NODE, (node.name for node in page if next(instances_on(node), None)))
                yield from paginate(chain.from_iterable(map(instances_on, filter(conditions.admits_node, page))))
                yield []

        return steps()

    def _checks(self, store: Store, sieve: Sieve) -> Iterator[list[Check]]:
        name = self._topic.name
        checks = store.capture_checks(STATES.get(name)) if name == ANY or name in STATES else iter(())
        if not self._joins_nodes:
            return map(sieve.checks, paginate(checks), repeat(store.node), repeat(store))
        nodes = store.nodes.frozen()

        def scan_nodes() -> Iterator[list[Check]]:
            """Passes all nodes through the sieve, so that it reports hidden nodes just as a read from views would."""
            for page in paginate(nodes):
                sieve.visible_nodes(page)
                yield []

        return chain(scan_nodes(), map(sieve.checks, paginate(checks), repeat(nodes.__getitem__), repeat(store)))

    def _instances(self, store: Store, sieve: Sieve) -> Iterator[list[ServiceInstance]]:
        selection = self._selection
        # A condition on health needs all checks of an instance, even if the response omits them.
        needs_all = selection.conditions.worst is not HealthStatus.CRITICAL
        with_checks, with_node_checks = needs_all or selection.with_checks, needs_all or selection.fields is not FilterFields.CHECK
        _, instances = capture_instances(store, self._topic.name, with_checks=with_checks, with_node_checks=with_node_checks)
        return map(sieve.own_checks if selection.fields is FilterFields.CHECK else sieve.instances, paginate(instances))


def _summarize(pages: Iterable[list[ServiceInstance]]) -> Iterator[list[ServiceSummary]]:
    """Yields the summaries of these instances, in any order."""
    tags, counts = dict[str, set[str]](), dict[str, int]()
    for page in pages:
        for instance in page:
            name = instance.service.name
            tags.setdefault(name, set()).update(instance.service.tags)
            counts[name] = counts.get(name, 0) + 1
        yield []
    yield from paginate(ServiceSummary(name, tuple(sorted(tags.pop(name))), count) for name, count in counts.items())
