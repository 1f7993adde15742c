"""Reads the entries of CatalogService's lists from the store, in key order, either whole or from a page's cursor on. Pure."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from itertools import chain, islice, takewhile
from typing import Final

from sortedcontainers import SortedDict

from rostra.catalog.core.state import CatalogState
from rostra.catalog.store import topic_walks
from rostra.catalog.store.store import Store, fold
from rostra.catalog.store.tables import FrozenTable, Key, Table, VersionedRecord
from rostra.catalog.store.topic_walks import capture_instances
from rostra.common.model.catalog import Check, HealthStatus, Node, Service, ServiceInstance, ServiceSummary
from rostra.common.model.sessions import Session
from rostra.common.model.topics import Topic
from rostra.common.rpc.pages import CHUNK, NamedPage, entries_after

FIRST: Final[Key] = ("", "")
"""A key that sorts before all others. Also used for the entries of an unpaginated list, which need no key."""


def last_change(state: CatalogState, topics: Iterable[Topic]) -> int:
    """Returns the log index of the last change to any of these topics. At least 1, because an index of 0 means "do not wait"."""
    return max(1, *(state.topics.of(topic) for topic in topics))


def find_node(store: Store, name_or_id: str) -> Node | None:
    """Finds a node by name, ignoring case, or else by ID."""
    return store.nodes.get(fold(name_or_id)) or store.node_with_id(name_or_id)


class Entries:
    """Yields (key, record) pairs for one response. The store may change while the caller consumes them. All names must be lowercase.

    An unpaginated list is captured at the call, so it reflects a single moment. A page is read from the live store, starting after its
    cursor, because a capture for each page would make the work quadratic. ``store`` returns the current store, which a restore replaces. A
    record of None is not an entry; it only lets the caller yield to the event loop during a long scan.
    """

    def __init__(self, store: Callable[[], Store], page: NamedPage) -> None:
        self._store = store
        self._after = page.after
        self._is_whole = page.is_whole

    def of_table[R: VersionedRecord](self, table: Callable[[Store], Table[str, R]]) -> Iterator[tuple[str, R]]:
        """Yields the records of a table whose keys are names or IDs."""
        if self._is_whole:
            return table(self._store()).capture()
        return entries_after(lambda key: table(self._store()).after(key, CHUNK), self._after[0])

    def sessions(self, node: str) -> Iterator[tuple[str, Session]]:
        """Yields the sessions on the node, and possibly others; all sessions if ``node`` is empty.

        A node's sessions are not stored in order, so they are sorted only if there are few. Otherwise the whole table is returned.
        """
        table = self._store().sessions
        if not node or table.count_on(node) > topic_walks.ENTRY_BATCH_SIZE:
            return self.of_table(lambda store: store.sessions)
        return ((key, session) for session in table.on(node) if (key := fold(session.id)) > self._after[0])

    def service_names(self) -> Iterator[str]:
        """Yields the service names, each spelling separately. They are always read from the live store."""
        after = self._after[0]
        while names := list(islice(self._store().name_uses.irange(after, inclusive=(False, True)), CHUNK)):
            yield from names
            after = names[-1]

    def summaries(self) -> Iterator[tuple[str, ServiceSummary | None]]:
        if self._is_whole:
            return ((each.name, each) for each in self._store().summaries())
        return ((name, self._store().summary(name)) for name in self.service_names())

    def summaries_on(self, is_included: Callable[[Node], bool]) -> Iterator[tuple[str, ServiceSummary | None]]:
        """Yields the service summaries, counting only instances on nodes for which ``is_included`` is true."""
        if self._is_whole:
            return _captured_summaries(self._store().nodes.capture(), self._store().services.frozen(), is_included)
        return self._live_summaries(is_included)

    def _live_summaries(self, is_included: Callable[[Node], bool]) -> Iterator[tuple[str, ServiceSummary | None]]:
        for name in self.service_names():
            tags, count = set[str](), 0
            for _, each in self.live_instances(fold(name)):
                if each.service.name == name and is_included(each.node):
                    tags.update(each.service.tags)
                    count += 1
                yield name, None
            yield name, ServiceSummary(name, tuple(sorted(tags)), count) if count else None

    def instances(self, service: str) -> Iterator[tuple[Key, ServiceInstance]]:
        if self._is_whole:
            return zip(*capture_instances(self._store(), service), strict=True)
        return self.live_instances(service, (self._after[0], self._after[1]))

    def live_instances(self, service: str, after: Key = FIRST) -> Iterator[tuple[Key, ServiceInstance]]:
        return entries_after(lambda key: self._store().instances_after(service, key, CHUNK), after)

    def services_on(self, node: str, after: str) -> Iterator[tuple[Key, Service]]:
        """Yields the node's services whose IDs sort after ``after``."""
        if self._is_whole:
            return ((FIRST, service) for service in self._store().services_on(node))
        return _on_node(lambda: self._store().services, node, after)

    def checks_on(self, node: str, after: str) -> Iterator[tuple[Key, Check]]:
        """Yields the node's checks whose IDs sort after ``after``."""
        if self._is_whole:
            return ((FIRST, check) for check in self._store().checks_on(node))
        return _on_node(lambda: self._store().checks, node, after)

    def checks_in(self, status: HealthStatus | None) -> Iterator[tuple[Key, Check]]:
        """Yields the checks with this status, or all checks if ``status`` is None."""
        if self._is_whole:
            return self._store().checks.capture() if status is None else ((FIRST, each) for each in self._store().checks_in(status))
        after = (self._after[0], self._after[1])
        if status is None:
            return entries_after(lambda key: self._store().checks.after(key, CHUNK), after)
        return entries_after(lambda key: self._store().checks_after(status, key, CHUNK), after)

    def checks_of_service(self, service: str) -> Iterator[tuple[tuple[str, ...], Check | None]]:
        """Yields the checks of the service's instances, without those of their nodes."""
        key = (self._after[0], self._after[1])
        partly_listed = self._store().instance(key)  # the previous page may have ended within its checks
        first = [(key, partly_listed)] if partly_listed is not None and fold(partly_listed.service.name) == service else []
        return _own_checks(chain(first, self.instances(service)), self._after)


def _captured_summaries(
    nodes: Iterable[tuple[str, Node]], services: FrozenTable[Key, Service], is_included: Callable[[Node], bool]
) -> Iterator[tuple[str, ServiceSummary | None]]:
    instances: Counter[str] = Counter()
    tags: SortedDict[str, set[str]] = SortedDict()
    for key, node in nodes:
        yield "", None
        if is_included(node):
            for service in services.between((key, ""), (f"{key}\0", "")):
                instances[service.name] += 1
                tags.setdefault(service.name, set()).update(service.tags)
                yield "", None
    for name, in_use in tags.items():
        yield name, ServiceSummary(name, tuple(sorted(in_use)), instances[name])


def _on_node[R: VersionedRecord](table: Callable[[], Table[Key, R]], node: str, after: str) -> Iterator[tuple[Key, R]]:
    return takewhile(lambda entry: entry[0][0] == node, entries_after(lambda key: table().after(key, CHUNK), (node, after)))


def _own_checks(instances: Iterable[tuple[Key, ServiceInstance]], after: tuple[str, ...]) -> Iterator[tuple[tuple[str, ...], Check | None]]:
    for owner, instance in instances:
        yield owner, None  # an instance without checks takes time too
        for check in instance.checks:
            if check.service_id and (key := (*owner, fold(check.check_id))) > after:
                yield key, check
