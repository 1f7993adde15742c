"""Hypothesis strategies for commands and topics."""

from hypothesis import strategies as st

from rostra.common.model.autopilot import AutopilotChange, AutopilotConfiguration
from rostra.common.model.catalog import CoordinateUpdate, Deregistration, HealthStatus, Node
from rostra.common.model.changes import CommandGroup
from rostra.common.model.coordinates import Coordinate
from rostra.common.model.keys import CatalogVerb, NodeOperation, Transaction
from rostra.common.model.sessions import DestroySession, SessionBehavior
from rostra.common.model.topics import ANY_CHECKS, NODES, SERVICES, SERVICES_WITH_INSTANCES, SESSIONS_TOPIC, Topic, TopicKind

from ..helpers import ID_1, ID_2, ID_3, check, op, registration, service, session

NAMES = st.sampled_from(["a", "A", "b", "c"])
IDS = st.sampled_from(["", ID_1, ID_2])
SERVICES_ = st.sampled_from(["web", "Web", "db"])
TAGS = st.lists(st.sampled_from(["x", "y"]), max_size=2).map(tuple)
ADDRESSES = st.sampled_from(["", "10.9.9.9", "10.9.9.9:80", "FD00::01", "db.example"])
CHECK_IDS = st.sampled_from(["serfHealth", "c1", "C1", "c2"])
CHECKS = st.builds(
    check, CHECK_IDS, st.sampled_from(HealthStatus), service_id=st.sampled_from(["", "web", "db"]), output=st.sampled_from(["", "o"])
)
REGISTRATIONS = st.builds(
    registration,
    NAMES,
    st.sampled_from(["10.0.0.1", "10.0.0.2"]),
    node_id=IDS,
    meta=st.dictionaries(st.sampled_from("kl"), st.sampled_from("12")),
    skip=st.booleans(),
    service=st.none() | st.builds(service, SERVICES_, SERVICES_, tags=TAGS, port=st.sampled_from([0, 80]), address=ADDRESSES),
    checks=st.lists(CHECKS, max_size=2).map(tuple),
)
DEREGISTRATIONS = st.builds(Deregistration, NAMES, st.sampled_from(["", "", "web"]), st.sampled_from(["", "", "c1"]))
AUTOPILOT = st.builds(
    AutopilotChange, st.builds(AutopilotConfiguration, min_quorum=st.integers(0, 3)), st.sampled_from([None, None, 0, 1, 2, 3])
)
COORDINATES = st.builds(CoordinateUpdate, NAMES, st.builds(Coordinate, height=st.sampled_from([0.1, 0.2])))
KEYS = st.sampled_from([b"a", b"a/1", b"a/2", b"ab", b"b"])
PREFIXES = st.sampled_from([b"", b"a", b"a/", b"b"])
SESSION_IDS = st.sampled_from([ID_1, ID_2, ID_3])
VALUES = st.sampled_from([b"", b"1", b"2"])
KEY_WRITES = st.one_of(
    st.builds(op, st.sampled_from(["set", "delete"]), KEYS, VALUES),
    st.builds(op, st.sampled_from(["cas", "delete-cas"]), KEYS, VALUES, index=st.integers(0, 9)),
    st.builds(op, st.sampled_from(["lock", "lock", "unlock"]), KEYS, VALUES, session=SESSION_IDS),
    st.builds(op, st.just("delete-tree"), PREFIXES),
)
KEY_READS = st.builds(op, st.sampled_from(["get", "get-tree", "check-not-exists", "get-or-empty"]), KEYS)
CREATE_SESSIONS = st.builds(
    session,
    SESSION_IDS,
    NAMES,
    behavior=st.sampled_from(SessionBehavior),
    node_checks=st.lists(CHECK_IDS, max_size=1).map(tuple),
    lock_delay_ns=st.sampled_from([0, 2000, 15 * 10**9]),
)
NODE_WRITES = st.tuples(st.sampled_from(CatalogVerb), NAMES, st.integers(0, 3)).map(
    lambda change: NodeOperation(change[0], Node(change[1], "10.0.0.1", modify_index=change[2]))
)
TRANSACTIONS = st.lists(KEY_WRITES | KEY_READS | NODE_WRITES, max_size=4).map(lambda operations: Transaction(tuple(operations)))
COMMANDS = (
    KEY_WRITES
    | TRANSACTIONS
    | CREATE_SESSIONS
    | st.builds(DestroySession, SESSION_IDS)
    | COORDINATES
    | AUTOPILOT
    | REGISTRATIONS
    | DEREGISTRATIONS
    | st.builds(CommandGroup, st.lists(REGISTRATIONS | DEREGISTRATIONS, max_size=3).map(tuple))
)
REQUESTS = st.lists(st.tuples(COMMANDS, st.sampled_from([b"", b"", b"1", b"2"])), max_size=25)
TOPICS = [
    SESSIONS_TOPIC,
    NODES,
    SERVICES,
    SERVICES_WITH_INSTANCES,
    ANY_CHECKS,
    *(Topic(TopicKind.CHECKS, status.value) for status in HealthStatus),
    *(Topic(TopicKind.NODE, name) for name in "abc"),
    *(Topic(TopicKind.SERVICE, name) for name in ("web", "db")),
    *(Topic(TopicKind.ADDRESS, address) for address in ("10.9.9.9", "fd00::1")),
]
