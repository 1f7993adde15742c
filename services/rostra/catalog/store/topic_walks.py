"""Reads the entries of a large topic in short steps, so that the event loop can apply log entries between them. Pure.

A *walk* is an iterator over these steps. It starts with shallow copies of the tables, so it shows the topic as it was at that time. It
yields None for a step that produces no entry.
"""

import heapq
from collections.abc import Iterable, Iterator
from operator import attrgetter
from typing import Final

from msgspec.structs import replace

from rostra.catalog.store.store import Store, fold, without_coordinate
from rostra.catalog.store.tables import Key
from rostra.catalog.store.topic_indexes import TopicIndexes
from rostra.catalog.store.topic_types import ANY, address_entries, check_entry, instance_entry, topic_entries
from rostra.common.model.catalog import HealthStatus, ServiceInstance, ServiceSummary
from rostra.common.model.topics import Entry, Topic, TopicKind, node_key

type Steps = Iterator[Entry | None]

ENTRY_BATCH_SIZE: Final = 1000
"""The maximum number of entries that are built or sorted in one step. They take about 5 ms."""
COPIES_PER_JOIN: Final = 20
"""Joining an instance with its node and checks costs as much as copying and freeing this many table items. A service with a small share of
all instances is therefore joined immediately, instead of lazily from copies of the tables: that takes no longer than copying them would."""

STATES: Final = {status.value: status for status in HealthStatus}
_KEY: Final = attrgetter("key")


def count_entries(store: Store, topic: Topic) -> int:
    """Returns the number of entries of a topic that can be walked, and 0 for any other topic."""
    match topic.kind:
        case TopicKind.NODES:
            return len(store.nodes)
        case TopicKind.SERVICES:
            return len(store.name_uses)
        case TopicKind.SERVICE:
            return store.count_instances(topic.name)
        case TopicKind.CHECKS if topic.name == ANY:
            return len(store.checks)
        case TopicKind.CHECKS if topic.name in STATES:
            return store.count_checks_in(STATES[topic.name])
        case TopicKind.ADDRESS:
            return len(store.addresses.of(topic.name))
        case TopicKind.SESSIONS:
            return len(store.sessions)
        case _:
            return 0


def is_large(store: Store, topic: Topic) -> bool:
    """Whether the entries of a topic are too many for one step."""
    return count_entries(store, topic) > ENTRY_BATCH_SIZE


def walk(store: Store, indexes: TopicIndexes, topic: Topic) -> Steps:
    """Returns the entries that the topic has at the time of the call, in any order."""
    if not is_large(store, topic):
        return iter(topic_entries(store, indexes, topic))
    match topic.kind:
        case TopicKind.NODES:
            return (Entry(node_key(node.name), node.modify_index, without_coordinate(node)) for _, node in store.nodes.capture())
        case TopicKind.SERVICES:
            return _services(store, indexes, topic)
        case TopicKind.SERVICE:
            return map(instance_entry, capture_instances(store, topic.name)[1])
        case TopicKind.ADDRESS:
            return address_entries(store, indexes, topic.name)
        case TopicKind.CHECKS:
            status = STATES.get(topic.name)
            return (check_entry(check) if status is None or check.status is status else None for _, check in store.checks.capture())
        case _:
            return (Entry(session.id, session.modify_index, session) for _, session in store.sessions.capture())


def capture_instances(
    store: Store, service: str, *, with_checks: bool = True, with_node_checks: bool = True
) -> tuple[list[Key], Iterator[ServiceInstance]]:
    """Returns the keys and instances of the service with this lowercase name as of this call, in order of key."""
    keys = store.instance_keys(service)
    # whether to copy the tables and join lazily, instead of joining all instances now
    is_frozen = len(keys) > max(ENTRY_BATCH_SIZE, (len(store.services) + 2 * len(store.checks)) // COPIES_PER_JOIN)
    node_of, service_of = store.nodes.finder(is_frozen=is_frozen), store.services.finder(is_frozen=is_frozen)
    check_of, groups = store.checks.finder(is_frozen=is_frozen and with_checks), store.check_keys(is_frozen=is_frozen and with_checks)

    def join(key: Key) -> ServiceInstance:
        node = node_of(key[0])
        of_node = groups.get((key[0], ""), ()) if with_checks and with_node_checks else ()
        checks = tuple(map(check_of, (*of_node, *groups.get(key, ())))) if with_checks else ()
        return ServiceInstance(node if node.coordinate is None else replace(node, coordinate=None), service_of(key), checks)

    return keys, map(join, keys) if is_frozen else iter(list(map(join, keys)))


def in_key_order(steps: Iterable[Entry | None]) -> Steps:
    """Yields the same entries sorted by key. Until ``steps`` is exhausted, yields None for each step."""
    runs: list[list[Entry]] = [[]]
    for entry in steps:
        yield None
        if entry is not None:
            if len(runs[-1]) >= ENTRY_BATCH_SIZE:
                runs[-1].sort(key=_KEY)
                runs.append([])
            runs[-1].append(entry)
    runs[-1].sort(key=_KEY)
    yield from heapq.merge(*runs, key=_KEY)


def _services(store: Store, indexes: TopicIndexes, topic: Topic) -> Steps:
    uses = [(name, tuple(use.tags), use.instances) for name, use in store.name_uses.items()]
    changed, floor, latest = indexes.capture()[0], indexes.forgotten.base, indexes.of(topic)
    return (
        Entry(name, min(changed.get(Topic(TopicKind.SERVICE, fold(name)), floor), latest), ServiceSummary(name, tuple(sorted(tags)), count))
        for name, tags, count in uses
    )
