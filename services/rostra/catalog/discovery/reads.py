"""The entries of the lists of single reads, in order of key. Pure."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import chain, islice, takewhile
from typing import TypeVar

from rostra.catalog.core.state import CatalogState
from rostra.catalog.store.store import Store, fold
from rostra.catalog.store.tables import Changing, Key, Table
from rostra.catalog.store.topic_walks import capture_instances
from rostra.common.model.catalog import Check, HealthStatus, Node, Service, ServiceInstance
from rostra.common.model.topics import Topic
from rostra.common.rpc.pages import CHUNK, entries_behind, parts_of

R = TypeVar("R", bound=Changing)


def last_change(state: CatalogState, topics: Iterable[Topic]) -> int:
    """The log index at which an answer that depends on these topics last changed. At least 1, because 0 means "do not wait"."""
    return max(1, *(state.topics.of(topic) for topic in topics))


def find_node(store: Store, name_or_id: str) -> Node | None:
    """Finds a node by name (without case), else by ID."""
    return store.nodes.get(fold(name_or_id)) or store.node_with_id(name_or_id)


def has_meta(node: Node | None, wanted: Mapping[str, str]) -> bool:
    """Whether the node exists, and has all of these pairs in its metadata."""
    return node is not None and all(node.meta.get(key) == value for key, value in wanted.items())


class Entries:
    """The entries for one answer, with their keys. The store may change while they are read, in slices. All names are folded.

    A whole list is captured at the call, so it is that of one moment. A page is read from the live store, from the key in ``after`` on:
    a capture for each page would make the work quadratic. ``store`` returns the present store, which a restore replaces.
    """

    def __init__(self, store: Callable[[], Store], *, paged: bool = False, after: str = "") -> None:
        self._store = store
        self._after = after
        self._is_whole = not paged and not after

    def of_table(self, table: Callable[[Store], Table[str, R]]) -> Iterator[tuple[str, R]]:
        """The records of a table whose keys are names or IDs."""
        if self._is_whole:
            return table(self._store()).capture()
        return entries_behind(lambda key: table(self._store()).behind(key, CHUNK), self._after)

    def service_names(self) -> Iterator[str]:
        """The service names in each spelling. They are always read from the live store."""
        after = self._after
        while names := list(islice(self._store().name_uses.irange(after, inclusive=(False, True)), CHUNK)):
            yield from names
            after = names[-1]

    def instances(self, service: str) -> Iterator[tuple[Key, ServiceInstance]]:
        if self._is_whole:
            return capture_instances(self._store(), service)
        node, service_id = parts_of(self._after, 2)
        return self.live_instances(service, (node, service_id))

    def live_instances(self, service: str, after: Key = ("", "")) -> Iterator[tuple[Key, ServiceInstance]]:
        keys = self._store().instance_keys(service)
        for key in keys[bisect_right(keys, after) :]:
            if (instance := self._store().instance(key)) is not None and fold(instance.service.name) == service:
                yield key, instance

    def services_on(self, node: str, after: str) -> Iterator[tuple[Key, Service]]:
        """The services on the node, behind the ID ``after``."""
        if self._is_whole:
            return (((node, fold(service.id)), service) for service in self._store().services_on(node))
        return _on_node(lambda: self._store().services, node, after)

    def checks_on(self, node: str, after: str) -> Iterator[tuple[Key, Check]]:
        """The checks on the node, behind the ID ``after``."""
        if self._is_whole:
            return _with_keys(self._store().checks_on(node))
        return _on_node(lambda: self._store().checks, node, after)

    def checks_in(self, status: HealthStatus | None) -> Iterator[tuple[Key, Check | None]]:
        """The checks in that state; None: in any."""
        if self._is_whole:
            return self._store().checks.capture() if status is None else _with_keys(self._store().checks_in(status))
        node, check_id = parts_of(self._after, 2)
        checks = entries_behind(lambda key: self._store().checks.behind(key, CHUNK), (node, check_id))
        return ((key, check if status in (None, check.status) else None) for key, check in checks)

    def checks_of_service(self, service: str) -> Iterator[tuple[tuple[str, ...], Check | None]]:
        """The checks of the service's instances, without those of their nodes."""
        after = parts_of(self._after, 3)
        if self._is_whole:
            return _own_checks(self.instances(service), after)
        key = (after[0], after[1])
        begun = self._store().instance(key)  # the page before may have ended within its checks
        first = [(key, begun)] if begun is not None and fold(begun.service.name) == service else []
        return _own_checks(chain(first, self.live_instances(service, key)), after)


def _on_node(table: Callable[[], Table[Key, R]], node: str, after: str) -> Iterator[tuple[Key, R]]:
    return takewhile(lambda entry: entry[0][0] == node, entries_behind(lambda key: table().behind(key, CHUNK), (node, after)))


def _with_keys(checks: Iterable[Check]) -> Iterator[tuple[Key, Check]]:
    return (((fold(check.node), fold(check.check_id)), check) for check in checks)


def _own_checks(instances: Iterable[tuple[Key, ServiceInstance]], after: tuple[str, ...]) -> Iterator[tuple[tuple[str, ...], Check | None]]:
    for owner, instance in instances:
        yield owner, None  # an instance without checks takes time too
        for check in instance.checks:
            if check.service_id and (key := (*owner, fold(check.check_id))) > after:
                yield key, check
