"""The lookups for catalog and health reads. A *fragment* is the JSON of one entry, which its view caches. A ``Row`` is a record, the name
of its node (for ``?near``), and its JSON.

A ``Lookup`` is a read as a pure function: it names the topics that a response needs, selects rows from their views, and joins them into
JSON. A ``rows`` function yields None for each skipped entry, so that its caller can yield to the event loop. ``render_all`` is a shortcut
for reads without conditions, and ``listing`` reads the same list without views. When a lookup's ``wake_index`` grows, blocking queries wake
even if the response is unchanged.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import lru_cache, partial
from typing import Final

from msgspec.structs import replace

from rostra.common.model.catalog import Check, HealthStatus, Node, Service, ServiceInstance, ServiceSummary
from rostra.common.model.conditions import Conditions
from rostra.common.model.topics import ANY_CHECKS, NODE_ENTRY_KEY, NODES, SERVICES_WITH_INSTANCES, Entry, Topic, TopicKind, node_key
from rostra.gateway.api.discovery import fragments, listings
from rostra.gateway.api.discovery.fragments import Fragments
from rostra.gateway.http.encoding import encode_json, join_list
from rostra.gateway.reads.lookup import Listing, Lookup, Match, Row, Views
from rostra.views.view import View

type Pairs = tuple[tuple[str, str], ...]

_STATES: Final = frozenset(status.value for status in HealthStatus) | {"any"}


def _json_list(_views: Views, encoded: list[bytes]) -> bytes:
    return join_list(encoded)


def nodes(render: Fragments, meta: Pairs = ()) -> Lookup:
    """``/v1/catalog/nodes``."""
    conditions = Conditions.of(node_meta=meta)

    def rows(views: Views) -> Iterable[Row | None]:
        for entry, encoded in views[0].rendered(render.node):
            assert isinstance(entry.value, Node)
            yield Row(entry.value, entry.value.name, encoded) if conditions.admits_node(entry.value) else None

    render_all = None if meta else lambda views: join_list(views[0].fragments(render.node))
    listing = partial(listings.nodes, render.datacenter, conditions)
    return Lookup((NODES,), ("nodes", meta), rows, _json_list, render_all, supports_near=True, listing=listing)


def _last_change_of_instance(views: Views) -> int:
    """Returns the index of the last change to an instance. Applications such as Spring Cloud Consul watch the index of the service list to
    learn that instances changed. Unlike the index of the view, this one ignores the services that the token may not see."""
    return max((entry.index for entry in views[0].entries()), default=0)


def _json_object(_views: Views, encoded: list[bytes]) -> bytes:
    return b"{" + b",".join(encoded) + b"}"


def services() -> Lookup:
    """``/v1/catalog/services``: a JSON object with the tags of each service."""

    def rows(views: Views) -> Iterable[Row | None]:
        for entry, encoded in views[0].rendered(fragments.summary):
            assert isinstance(entry.value, ServiceSummary)
            yield Row(entry.value, "", encoded)

    return Lookup(
        (SERVICES_WITH_INSTANCES,), "services", rows, _json_object, wake_index=_last_change_of_instance, listing=listings.services
    )


def services_by_instances(names: Sequence[str], meta: Pairs, text: str = "", match: Match | None = None) -> Lookup:
    """``/v1/catalog/services`` with ``node-meta``, or with a filter ``text`` on instances. Lists those of the services ``names`` that have
    matching instances, with the tags of these instances.

    A service that was registered after ``names`` was read is missing, but wakes a blocking query. The caller must look up the names again.
    """
    topics = (SERVICES_WITH_INSTANCES, *(Topic(TopicKind.SERVICE, name) for name in names))
    conditions = Conditions.of(node_meta=meta)

    def rows(views: Views) -> Iterable[Row | None]:
        for name, view in zip(names, views[1:], strict=True):
            yield None
            instances = [value for value in view.values() if isinstance(value, ServiceInstance) and conditions.admits(value)]
            instances = [instance for instance in instances if instance.service.name == name and (match is None or match(instance))]
            if instances:
                tags = tuple(sorted({tag for instance in instances for tag in instance.service.tags}))
                summary = ServiceSummary(name, tags, len(instances))
                yield Row(summary, "", fragments.summary(Entry("", 0, summary)))

    listing = partial(listings.services, conditions, by_instances=True)
    return Lookup(topics, ("services", meta, text), rows, _json_object, wake_index=_last_change_of_instance, listing=listing)


def service(render: Fragments, name: str, tags: tuple[str, ...], meta: Pairs) -> Lookup:
    """``/v1/catalog/service/NAME``."""
    return _instances(render, name, tags, meta, with_checks=False, passing=False)


def health_service(render: Fragments, name: str, tags: tuple[str, ...], meta: Pairs, *, passing: bool) -> Lookup:
    """``/v1/health/service/NAME``."""
    return _instances(render, name, tags, meta, with_checks=True, passing=passing)


def _instances(render: Fragments, name: str, tags: tuple[str, ...], meta: Pairs, *, with_checks: bool, passing: bool) -> Lookup:
    topic = Topic(TopicKind.SERVICE, name)
    # tags and metadata can be long, so such lookups are not cached
    make = _shared_instance_lookup.__wrapped__ if tags or meta else _shared_instance_lookup
    lookup, listing_of = make(render, tags, meta, with_checks, passing)
    return replace(lookup, topics=(topic,), listing=partial(listing_of, topic))


@lru_cache(maxsize=64)
def _shared_instance_lookup(
    renderers: Fragments, tags: tuple[str, ...], meta: Pairs, with_checks: bool, passing: bool
) -> tuple[Lookup, Callable[[Topic], Listing]]:
    """Returns the parts of an instance lookup that are independent of the service name. They are cached, because closures for each name
    would be most of the objects that a first read leaves behind."""
    conditions = Conditions.of(tags, meta, passing_only=passing)
    render = renderers.instance if with_checks else renderers.catalog_service
    listing = listings.health_service if with_checks else listings.catalog_service

    def rows(views: Views) -> Iterable[Row | None]:
        for entry, encoded in views[0].rendered(render):
            assert isinstance(entry.value, ServiceInstance)
            yield Row(entry.value, entry.value.node.name, encoded) if conditions.admits(entry.value) else None

    render_all = None if conditions else lambda views: join_list(views[0].fragments(render))
    key = ("health" if with_checks else "catalog", conditions)
    return Lookup((), key, rows, _json_list, render_all, supports_near=True), partial(listing, renderers.datacenter, conditions)


def service_checks(name: str, meta: Pairs) -> Lookup:
    """``/v1/health/checks/NAME``: lists the checks of the service, without those of its nodes."""
    conditions = Conditions.of(node_meta=meta)

    def rows(views: Views) -> Iterable[Row | None]:
        view = views[0]
        for entry, checks in view.rendered(fragments.instance_checks):
            assert isinstance(entry.value, ServiceInstance)
            if conditions.admits(entry.value):
                yield from (Row(check, check.node, encoded) for check, encoded in checks)
            yield None

    topic = Topic(TopicKind.SERVICE, name)
    return Lookup(
        (topic,), ("checks", meta), rows, _json_list, supports_near=True, listing=partial(listings.service_checks, conditions, topic)
    )


def state_checks(state: str, meta: Pairs) -> Lookup:
    """``/v1/health/state/STATE``. The list for an unknown state is empty, as in Consul.

    The list of all checks also wakes when an instance changes: Fabio waits only for it, and then reads the catalog."""
    topic = Topic(TopicKind.CHECKS, state) if state in _STATES else ANY_CHECKS
    conditions = Conditions.of(node_meta=meta)

    def rows(views: Views) -> Iterable[Row | None]:
        for entry, encoded in views[0].rendered(fragments.check) if state in _STATES else ():
            assert isinstance(entry.value, Check)
            is_listed = not meta or _is_on_node_with(views[1], entry.value.node, conditions)
            yield Row(entry.value, entry.value.node, encoded) if is_listed else None

    render_all = None if meta or state not in _STATES else lambda views: join_list(views[0].fragments(fragments.check))
    listing = partial(listings.state_checks, conditions, topic, is_known=state in _STATES)
    lookup = Lookup(
        (topic, NODES) if meta else (topic,), ("state", state, meta), rows, _json_list, render_all, supports_near=True, listing=listing
    )
    if topic != ANY_CHECKS:
        return lookup
    return replace(lookup, topics=(*lookup.topics, SERVICES_WITH_INSTANCES), wake_index=lambda views: _last_change_of_instance(views[-1:]))


def _is_on_node_with(nodes_view: View, name: str, conditions: Conditions) -> bool:
    entry = nodes_view.get(node_key(name))
    return entry is not None and isinstance(entry.value, Node) and conditions.admits_node(entry.value)


def node_checks(name: str) -> Lookup:
    """``/v1/health/node/NAME``."""

    def rows(views: Views) -> Iterable[Row | None]:
        for entry, encoded in views[0].rendered(fragments.check):
            if isinstance(entry.value, Check):
                yield Row(entry.value, entry.value.node, encoded)

    return Lookup((Topic(TopicKind.NODE, name),), "checks", rows, _json_list)


def node_services(render: Fragments, name: str, *, as_list: bool) -> Lookup:
    """``/v1/catalog/node/NAME`` has an object of services by ID, or is null for an unknown node. ``/v1/catalog/node-services/NAME`` has a
    list of services, or two nulls."""

    def rows(views: Views) -> Iterable[Row | None]:
        for entry, encoded in views[0].rendered(fragments.node_service):
            if isinstance(entry.value, Service):
                member = encoded if as_list else encode_json(entry.value.id) + b":" + encoded
                yield Row(entry.value, name, member)

    def shape(views: Views, encoded: list[bytes]) -> bytes:
        entry = views[0].get(NODE_ENTRY_KEY)
        if entry is None:
            return b'{"Node":null,"Services":null}' if as_list else b"null"
        opening, closing = (b"[", b"]") if as_list else (b"{", b"}")
        return b'{"Node":' + render.node(entry) + b',"Services":' + opening + b",".join(encoded) + closing + b"}"

    return Lookup((Topic(TopicKind.NODE, name),), ("services", as_list), rows, shape)
