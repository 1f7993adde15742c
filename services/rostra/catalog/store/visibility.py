"""Decides which records and topic entries a caller may see, according to the permissions of its ACL token. Pure."""

from collections.abc import Callable, Hashable, Mapping
from typing import Final

from msgspec.structs import replace

from rostra.catalog.store.store import Store, fold
from rostra.common.access.caller import Caller, unrestricted
from rostra.common.access.levels import Level, Resource
from rostra.common.model.catalog import Check, Node, Service, ServiceInstance, ServiceSummary
from rostra.common.model.check_credentials import masked
from rostra.common.model.keys import key_bytes, rule_name, rule_prefix
from rostra.common.model.sessions import Session
from rostra.common.model.topics import SEPARATOR, Entry, Topic, TopicKind, prefix_and_separator

READ: Final = Level.READ
CATALOG: Final = (Resource.NODE, Resource.SERVICE)
SESSIONS: Final = (Resource.SESSION,)
KEYS: Final = (Resource.KEY,)


def sees_node(caller: Caller, node: str) -> bool:
    return caller.allows(Resource.NODE, READ, node)


def sees_service(caller: Caller, node: str, service: str) -> bool:
    """Whether the caller may see the instances of a service on that node."""
    return caller.allows(Resource.SERVICE, READ, service) and caller.allows(Resource.NODE, READ, node)


def sees_check(caller: Caller, check: Check, store: Store) -> bool:
    """A check of a service is as visible as its service."""
    node = node_name_of(check, store)
    return sees_service(caller, node, service_name_of(check, store)) if check.service_id else sees_node(caller, node)


def sees_session(caller: Caller, session: Session, store: Store) -> bool:
    return caller.allows(Resource.SESSION, READ, node_name_of(session, store))


def node_name_of(record: Check | Session, store: Store) -> str:
    """Returns the current name of the record's node. The name in the record may differ in case, because it is stored as the request spelled
    it."""
    node = store.nodes.get(fold(record.node))
    return record.node if node is None else node.name


def service_name_of(check: Check, store: Store) -> str:
    """Returns the current name of the check's service.

    If the service was created after the check last changed, it is a different service with the same ID, so the name stored in the check is
    used.
    """
    service = store.services.get((fold(check.node), fold(check.service_id)))
    return check.service_name if service is None or service.create_index > check.modify_index else service.name


def sees_key(caller: Caller, key: bytes) -> bool:
    return caller.allows(Resource.KEY, READ, rule_name(key))


def lists_key(caller: Caller, key: bytes) -> bool:
    """Whether the caller may discover the key by listing a prefix."""
    return caller.allows(Resource.KEY, caller.list_level, rule_name(key))


def visible_set(caller: Caller, resources: tuple[Resource, ...]) -> str:
    """Returns the *visible set*: an identifier for what the caller may see of these resources, or an empty string for everything.

    Callers with the same visible set can share views and responses.
    """
    name = caller.visible_set(*resources)
    return "" if name == unrestricted().visible_set(*resources) else name


def record_set(caller: Caller) -> str:
    """Returns the visible set for responses that may contain checks. It is empty only if the caller also sees all their credentials."""
    name = caller.record_set()
    return "" if name == unrestricted().record_set() else name


def limited(topic: Topic, caller: Caller) -> Topic:
    """Returns the topic, tagged with the caller's visible set."""
    resources = _VISIBLE[topic.kind][0]
    return Topic(topic.kind, topic.name, record_set(caller) if resources is CATALOG else visible_set(caller, resources))


def reads_whole_catalog(topic: Topic) -> bool:
    """Whether the topic's visible set is that of the tokens that may read all nodes and services, but no credentials."""
    return topic.visible_set == unrestricted().visible_set(*CATALOG)


def as_seen[R](record: R, caller: Caller, store: Store | None = None) -> R:
    """Returns a visible record, with the credentials of its checks masked unless the caller may see them. A check needs ``store``. Returns
    the same object if nothing is masked."""
    shown = masked(record)
    if shown is record:
        return record
    if isinstance(record, ServiceInstance):
        return record if caller.sees_credentials(record.node.name) else shown
    assert isinstance(record, Check), "only checks and instances are masked"
    assert store is not None
    return record if caller.sees_credentials(node_name_of(record, store)) else shown


def entry_as_seen(entry: Entry, caller: Caller, store: Store) -> Entry:
    """Applies ``as_seen`` to the value of a visible entry."""
    value = as_seen(entry.value, caller, store)
    return entry if value is entry.value else replace(entry, value=value)


def rules_below(topic: Topic, caller: Caller) -> Hashable:
    """Returns a value that is equal for all callers who may see the same keys of this topic, including keys that do not exist yet.

    Permissions for keys outside the topic do not affect it.
    """
    name = key_bytes(prefix_and_separator(topic)[0])
    if topic.kind is TopicKind.KEY:
        return sees_key(caller, name)
    prefix = rule_prefix(name)
    ranges = caller.permissions[Resource.KEY].summary(READ)
    # ``ranges`` has the access level from each start key on; ``first`` is the level at the prefix itself.
    first = [level for start, level in ranges if start <= prefix][-1]
    return first, *((start, level) for start, level in ranges if start > prefix and start.startswith(prefix))


def shows(topic: Topic, entry: Entry, caller: Caller, store: Store) -> bool:
    """Whether the caller may see this entry of a topic. The entry must have a value, unless it is a key."""
    return _VISIBLE[topic.kind][1](caller, store, topic.name, entry)


def _shows_node(caller: Caller, store: Store, name: str, entry: Entry) -> bool:
    return isinstance(entry.value, Node) and sees_node(caller, entry.value.name)


def _shows_summary(caller: Caller, store: Store, name: str, entry: Entry) -> bool:
    return isinstance(entry.value, ServiceSummary) and caller.allows(Resource.SERVICE, READ, entry.value.name)


def _shows_instance(caller: Caller, store: Store, name: str, entry: Entry) -> bool:
    return isinstance(entry.value, ServiceInstance) and sees_service(caller, entry.value.node.name, entry.value.service.name)


def _shows_on_node(caller: Caller, store: Store, name: str, entry: Entry) -> bool:
    node = store.node(name)
    if node is None or not sees_node(caller, node.name):
        return False
    match entry.value:
        case Service():
            return sees_service(caller, node.name, entry.value.name)
        case Check():
            return sees_check(caller, entry.value, store)
        case _:
            return isinstance(entry.value, Node)


def _shows_at_address(caller: Caller, store: Store, name: str, entry: Entry) -> bool:
    node = store.nodes.get(entry.key.partition(SEPARATOR)[0])
    return node is not None and isinstance(entry.value, Service) and sees_service(caller, node.name, entry.value.name)


def _shows_check(caller: Caller, store: Store, name: str, entry: Entry) -> bool:
    return isinstance(entry.value, Check) and sees_check(caller, entry.value, store)


def _shows_key(caller: Caller, store: Store, name: str, entry: Entry) -> bool:
    return sees_key(caller, key_bytes(entry.key))


def _shows_session(caller: Caller, store: Store, name: str, entry: Entry) -> bool:
    return isinstance(entry.value, Session) and sees_session(caller, entry.value, store)


def _shows_nothing(caller: Caller, store: Store, name: str, entry: Entry) -> bool:
    return False


type _Shows = Callable[[Caller, Store, str, Entry], bool]
_VISIBLE: Final[Mapping[TopicKind, tuple[tuple[Resource, ...], _Shows]]] = {
    TopicKind.NODES: (CATALOG, _shows_node),
    TopicKind.SERVICES: (CATALOG, _shows_summary),
    TopicKind.SERVICE: (CATALOG, _shows_instance),
    TopicKind.NODE: (CATALOG, _shows_on_node),
    TopicKind.ADDRESS: (CATALOG, _shows_at_address),
    TopicKind.CHECKS: (CATALOG, _shows_check),
    TopicKind.KEY: (KEYS, _shows_key),
    TopicKind.KEYS: (KEYS, _shows_key),
    TopicKind.KEY_NAMES: (KEYS, _shows_nothing),  # a name can stand for many keys: ``key_entries`` checks each of them
    TopicKind.SESSIONS: (SESSIONS, _shows_session),
    TopicKind.SESSION: (SESSIONS, _shows_session),
    TopicKind.NODE_SESSIONS: (SESSIONS, _shows_session),
    TopicKind.ACCESS: ((), _shows_nothing),
    TopicKind.QUERIES: ((), _shows_nothing),
}
"""For each type of topic: the resources on whose permissions its entries depend, and whether a caller may see an entry."""
