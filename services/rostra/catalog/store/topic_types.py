"""The registry of the types of topics that clients can watch (``TopicKind`` in catalog_stream.proto): one row for each in ``TOPICS``.

A topic is a part of the catalog, such as one service, and consists of entries by key. A row defines how to read them from the store.

A new type needs a number in the contract and in ``TopicKind``, a row here, and calls in ``store`` that mark the topic as touched. A new
type of entry value also needs a row in ``rostra.common.model.proto_topics``. Snapshots store the last change of each topic, in the order of
the rows.

Topics of keys are special: their number is unlimited, because every prefix is a topic. Their indexes are therefore calculated from the
records, and ``watched_keys`` finds those that a change touches. ``KEY`` is one key, ``KEYS`` all keys with a prefix, and ``KEY_NAMES`` only
their names, which may be cut off after a separator to list directories. The topics of one session and of one node's sessions share the
index of all sessions.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from operator import attrgetter
from typing import Final

from msgspec import Struct

from rostra.catalog.store.key_names import cut_key, cut_names
from rostra.catalog.store.sorted_records import end_of_prefix
from rostra.catalog.store.store import Store, fold, without_coordinate
from rostra.catalog.store.tables import Key
from rostra.catalog.store.topic_indexes import TopicIndexes
from rostra.common.model.address_parsing import lan_addresses
from rostra.common.model.catalog import Check, HealthStatus, Node, Service, ServiceInstance
from rostra.common.model.keys import KeyValue, key_bytes, key_text
from rostra.common.model.sessions import Session
from rostra.common.model.topics import (
    NODE_ENTRY_KEY,
    SEPARATOR,
    Entry,
    Topic,
    TopicKind,
    Value,
    check_key,
    instance_key,
    keys_topic,
    node_check_key,
    node_key,
    node_service_key,
    prefix_and_separator,
)

ANY: Final = "any"
_KEY: Final = attrgetter("key")
_MODIFY_INDEX: Final = attrgetter("modify_index")


class TopicType(Struct, frozen=True):
    """How to read one type of topic. The functions receive the topic's name in normalized form."""

    kind: TopicKind
    entries: Callable[[Store, TopicIndexes, str], Iterable[Entry]]
    """Returns all entries of the topic with that name, in any order. The index of an entry is the last change of any record in it."""
    value: Callable[[Store, str, str], Value | None]
    """Returns the value that the topic with that name has under a key, or None."""
    names: Callable[[Store], Iterable[str]]
    """Returns the names of the topics whose last change is recorded, at the time of the call and in a fixed order."""
    exists: Callable[[Store, str], bool] | None = None
    """Whether the topic with that name exists. None if such topics always exist."""
    index: Callable[[Store, str], int] | None = None
    """Calculates the index of the topic's last change. None if that index is recorded in ``TopicIndexes``."""
    is_folded: bool = True
    """Whether names are compared without case."""


def exists(store: Store, topic: Topic) -> bool:
    """Whether the node or service of the topic exists. Lists always exist."""
    topic_exists = _BY_KIND[topic.kind].exists
    return topic_exists is None or topic_exists(store, topic.name)


def normalized(topic: Topic) -> Topic:
    """Returns the topic with its name in lower case, as the store uses it. The names of keys keep their case."""
    return Topic(topic.kind, fold(topic.name)) if _BY_KIND[topic.kind].is_folded else topic


def calculated_index(store: Store, topic: Topic) -> int | None:
    """Returns the index of a topic's last change if it is derived from the state, or None if it is recorded."""
    calculate = _BY_KIND[topic.kind].index
    return None if calculate is None else calculate(store, topic.name)


def topic_entry(store: Store, topic: Topic, key: str, index: int) -> Entry:
    """Returns the current entry of the topic under that key, which changed at ``index``. Its value is None if it was removed."""
    return Entry(key, index, _BY_KIND[topic.kind].value(store, topic.name, key))


def topic_entries(store: Store, indexes: TopicIndexes, topic: Topic) -> list[Entry]:
    """Returns all entries of the topic, in order of key."""
    return sorted(_BY_KIND[topic.kind].entries(store, indexes, topic.name), key=_KEY)


def key_entries(store: Store, topic: Topic, sees: Callable[[bytes], bool] = lambda key: True) -> Iterator[Entry]:
    """Returns the current entries of a topic of keys, in order. They are read lazily from a copy of the state.

    Keys that ``sees`` rejects count as missing.
    """
    prefix, separator = map(key_bytes, prefix_and_separator(topic))
    records: Iterable[KeyValue]
    if topic.kind is TopicKind.KEY:
        record = store.keys.get(prefix)
        records = () if record is None or not sees(prefix) else (record,)
    elif separator:
        records = filter(None, cut_names(store.keys.below(prefix), prefix, separator, b"", sees))
    else:
        records = (record for part in store.keys.below(prefix).parts(prefix, end_of_prefix(prefix)) for record in part if sees(record.key))
    if topic.kind is TopicKind.KEY_NAMES:
        return (Entry(key_text(record.key), 0, KeyValue(record.key)) for record in records)
    return (Entry(key_text(record.key), record.modify_index, record) for record in records)


def changed_key_entries(store: Store, topic: Topic, keys: Iterable[str], index: int, sees: Callable[[bytes], bool]) -> list[Entry]:
    """Returns the entries of a topic of keys that are affected by these keys, which changed at ``index``.

    Keys that ``sees`` rejects count as missing.
    """
    changed = [key for key in map(key_bytes, sorted(keys)) if sees(key)]
    if topic.kind is not TopicKind.KEY_NAMES:
        return [Entry(key_text(key), index, store.keys.get(key)) for key in changed]
    prefix, separator = map(key_bytes, prefix_and_separator(topic))
    names: dict[bytes, bool] = {}
    for key in changed:
        directory = cut_key(key, prefix, separator) if separator else None
        if directory is None:
            names[key] = key in store.keys
        elif directory not in names:
            names[directory] = key in store.keys or next(key_entries(store, keys_topic(directory), sees), None) is not None
    return [Entry(key_text(name), 0, KeyValue(name) if is_there else None) for name, is_there in names.items()]


def capture_topics(store: Store) -> Iterator[Topic]:
    """Returns all topics that exist at the time of the call, in a fixed order. They are sorted lazily, one type at a time."""
    names = [(row.kind, row.names(store)) for row in TOPICS]
    return (Topic(kind, name) for kind, of_kind in names for name in of_kind)


def checks_in(store: Store, state: str) -> Iterable[Check]:
    """Returns the checks in that state: all checks for ``any``, and none for an unknown state."""
    if state == ANY:
        return store.checks
    try:
        return store.checks_in(HealthStatus(state))
    except ValueError:
        return ()


# --- nodes, services: the lists ---


def _node_list_entries(store: Store, indexes: TopicIndexes, name: str) -> Iterator[Entry]:
    return (Entry(node_key(node.name), node.modify_index, without_coordinate(node)) for node in store.nodes)


def _service_list_entries(store: Store, indexes: TopicIndexes, name: str) -> Iterator[Entry]:
    latest = indexes.of(Topic(TopicKind.SERVICES, name))
    for summary in store.summaries():
        index = indexes.of(Topic(TopicKind.SERVICE, fold(summary.name)))
        yield Entry(summary.name, min(index, latest), summary)


# --- checks:STATE ---


def _check_entries(store: Store, indexes: TopicIndexes, state: str) -> Iterator[Entry]:
    return map(check_entry, checks_in(store, state))


def check_entry(check: Check) -> Entry:
    return Entry(check_key(check.node, check.check_id), check.modify_index, check)


def _check_value(store: Store, state: str, key: str) -> Check | None:
    check = store.checks.get(_table_key(key))
    if check is None or check_key(check.node, check.check_id) != key:
        return None
    return check if state in (ANY, check.status.value) else None


# --- service:NAME ---


def _instance_entries(store: Store, indexes: TopicIndexes, service: str) -> Iterator[Entry]:
    return map(instance_entry, store.instances(service))


def instance_entry(instance: ServiceInstance) -> Entry:
    index = max(instance.node.modify_index, instance.service.modify_index, *map(_MODIFY_INDEX, instance.checks))
    return Entry(instance_key(instance.node.name, instance.service.id), index, instance)


def _instance_value(store: Store, service: str, key: str) -> ServiceInstance | None:
    instance = store.instance(_table_key(key))
    if instance is None or instance_key(instance.node.name, instance.service.id) != key:
        return None
    return instance if fold(instance.service.name) == service else None


def _service_names(store: Store) -> Iterator[str]:
    """Returns the lowercase service names as of this call. They are sorted when the first one is requested."""
    names = list(store.name_uses)

    def in_order() -> Iterator[str]:
        yield from sorted({fold(name) for name in names})

    return in_order()


# --- node:NAME ---


def _node_entries(store: Store, indexes: TopicIndexes, name: str) -> Iterator[Entry]:
    node = store.node(name)
    if node is not None:
        yield Entry(NODE_ENTRY_KEY, node.modify_index, node)
        yield from (Entry(node_service_key(each.id), each.modify_index, each) for each in store.services_on(name))
        yield from (Entry(node_check_key(each.check_id), each.modify_index, each) for each in store.checks_on(name))


def _node_value(store: Store, node: str, key: str) -> Node | Service | Check | None:
    kind, _, name = key.partition(SEPARATOR)
    if kind == "service":
        service = store.services.get((node, fold(name)))
        return service if service is not None and service.id == name else None
    if kind == "check":
        check = store.checks.get((node, fold(name)))
        return check if check is not None and check.check_id == name else None
    return store.node(node)


# --- address:ADDRESS ---


def address_entries(store: Store, indexes: TopicIndexes, address: str) -> Iterator[Entry]:
    """Returns the entries of an address as of this call. Each is built lazily."""
    keys = list(store.addresses.of(address))
    found = zip(keys, store.services.all_of(keys), strict=True)
    return (Entry(instance_key(*key), service.modify_index, Service(service.id, service.name)) for key, service in found)


def _address_value(store: Store, address: str, key: str) -> Service | None:
    service = store.services.get(_table_key(key))
    return Service(service.id, service.name) if service is not None and address in lan_addresses(service) else None


# --- key:KEY, keys:PREFIX, key names:PREFIX, sessions ---


def _key_topic_type(kind: TopicKind) -> TopicType:
    def index(store: Store, name: str) -> int:
        first = key_bytes(prefix_and_separator(Topic(kind, name))[0])
        return store.keys.index_of(first) if kind is TopicKind.KEY else store.keys.index_below(first)

    def value(store: Store, name: str, key: str) -> Value | None:
        return changed_key_entries(store, Topic(kind, name), (key,), 0, lambda _: True)[0].value

    return TopicType(
        kind, lambda store, indexes, name: key_entries(store, Topic(kind, name)), value, lambda store: (), index=index, is_folded=False
    )


def _one_session_entries(store: Store, indexes: TopicIndexes, name: str) -> Iterator[Entry]:
    session = store.sessions.get(name)
    return iter(() if session is None else (Entry(session.id, session.modify_index, session),))


def _node_session_entries(store: Store, indexes: TopicIndexes, node: str) -> Iterator[Entry]:
    return (Entry(session.id, session.modify_index, session) for session in store.sessions.on(node))


def _node_session_value(store: Store, node: str, key: str) -> Session | None:
    session = store.sessions.get(key)
    return session if session is not None and fold(session.node) == node else None


def _all_session_entries(store: Store, indexes: TopicIndexes, name: str) -> Iterator[Entry]:
    return (Entry(session.id, session.modify_index, session) for session in store.sessions)


def _table_key(key: str) -> Key:
    node, _, name = key.partition(SEPARATOR)
    return fold(node), fold(name)


TOPICS: Final[Sequence[TopicType]] = (
    TopicType(TopicKind.NODES, _node_list_entries, lambda store, name, key: store.node(key), lambda store: ("",)),
    TopicType(TopicKind.SERVICES, _service_list_entries, lambda store, name, key: store.summary(key), lambda store: ("",)),
    TopicType(TopicKind.CHECKS, _check_entries, _check_value, lambda store: (ANY, *(status.value for status in HealthStatus))),
    TopicType(TopicKind.SERVICE, _instance_entries, _instance_value, _service_names, Store.has_instances),
    TopicType(TopicKind.NODE, _node_entries, _node_value, lambda store: store.nodes.keys(), lambda store, name: name in store.nodes),
    TopicType(TopicKind.ADDRESS, address_entries, _address_value, lambda store: (), lambda store, name: name in store.addresses),
    _key_topic_type(TopicKind.KEY),
    _key_topic_type(TopicKind.KEYS),
    _key_topic_type(TopicKind.KEY_NAMES),
    TopicType(TopicKind.SESSIONS, _all_session_entries, lambda store, name, key: store.sessions.get(key), lambda store: ("",)),
    TopicType(TopicKind.SESSION, _one_session_entries, lambda store, name, key: store.sessions.get(key), lambda store: ()),
    TopicType(TopicKind.NODE_SESSIONS, _node_session_entries, _node_session_value, lambda store: ()),
    TopicType(TopicKind.ACCESS, lambda store, indexes, name: (), lambda store, name, key: None, lambda store: ("",)),
    TopicType(TopicKind.QUERIES, lambda store, indexes, name: (), lambda store, name, key: None, lambda store: ("",)),
)
_BY_KIND: Final = {each.kind: each for each in TOPICS}
