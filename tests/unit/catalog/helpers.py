"""A catalog manually: commands at growing indexes, what topics hold, and the bytes of a state."""

from collections.abc import Mapping
from typing import Any

from rostra.catalog.core.snapshot import Loader, Saver
from rostra.catalog.core.state import ApplyResult, CatalogState
from rostra.catalog.store.topic_types import topic_entries
from rostra.common.model.catalog import SERF_HEALTH, Check, Deregistration, HealthStatus, Node, Registration, Service
from rostra.common.model.changes import Command
from rostra.common.model.keys import KeyOperation, KeyValue, KeyVerb, Operation, Transaction, TransactionResult
from rostra.common.model.members import Member, MemberStatus
from rostra.common.model.queries import NAME_PREFIX_MATCH, PreparedQuery, QueryTemplate, ServiceQuery, SetQuery
from rostra.common.model.sessions import CreateSession, Session
from rostra.common.model.topics import Topic, TopicKind, Value
from rostra.errors import RostraError

ID_1 = "11111111-1111-1111-1111-111111111111"
ID_2 = "22222222-2222-2222-2222-222222222222"
ID_3 = "33333333-3333-3333-3333-333333333333"


class Book:
    """A state and the next log index. Each entry is a microsecond after the last; ``later_s`` moves the clock."""

    def __init__(self, state: CatalogState | None = None) -> None:
        self.state = state or CatalogState()
        self.later_s = 0.0

    def do(self, command: Command, request_id: bytes = b"") -> ApplyResult:
        index = self.state.log_index + 1
        return self.state.apply(index, 1, index * 1000 + round(self.later_s * 1e9), command, request_id)

    def ok(self, command: Command) -> ApplyResult:
        applied = self.do(command)
        assert applied.outcome.error is None, applied.outcome.error
        return applied

    def refusal(self, command: Command) -> RostraError:
        before = save(self.state)
        applied = self.do(command)
        assert applied.outcome.error is not None
        assert not applied.touched
        assert not applied.keys
        assert without_position(save(self.state)) == without_position(before), "a refusal changed something"
        return applied.outcome.error

    def register(self, node: str, address: str = "10.0.0.1", **more: Any) -> ApplyResult:
        return self.ok(registration(node, address, **more))

    def deregister(self, node: str, service_id: str = "", check_id: str = "") -> ApplyResult:
        return self.ok(Deregistration(node, service_id, check_id))

    def node(self, name: str) -> Node | None:
        return self.state.store.nodes.get(name.lower())

    def service(self, node: str, service_id: str) -> Service | None:
        return self.state.store.services.get((node.lower(), service_id.lower()))

    def check(self, node: str, check_id: str) -> Check | None:
        return self.state.store.checks.get((node.lower(), check_id.lower()))

    def key(self, key: bytes) -> KeyValue | None:
        return self.state.store.keys.get(key)

    def run(self, *operations: Operation) -> TransactionResult:
        result = self.do(Transaction(operations)).outcome.transaction
        assert result is not None
        return result

    def topic(self, kind: TopicKind, name: str = "") -> Mapping[str, Value | None]:
        return content(self.state, Topic(kind, name))


def op(verb: str, key: bytes, value: bytes = b"", **more: Any) -> KeyOperation:
    return KeyOperation(KeyVerb(verb), key, value, **more)


def session(session_id: str = ID_1, node: str = "a", **more: Any) -> CreateSession:
    return CreateSession(Session(session_id, node, **more))


def set_query(query_id: str, name: str, *, create: bool = True, template: bool = False, service: str = "web", **more: Any) -> SetQuery:
    kind = QueryTemplate(NAME_PREFIX_MATCH if template else "")
    return SetQuery(PreparedQuery(query_id, name, template=kind, service=ServiceQuery(service), **more), create)


def registration(
    node: str,
    address: str = "10.0.0.1",
    *,
    node_id: str = "",
    meta: Mapping[str, str] | None = None,
    skip: bool = False,
    service: Service | None = None,
    checks: tuple[Check, ...] = (),
) -> Registration:
    return Registration(Node(node, address, node_id, meta=meta or {}), skip, service, checks)


def service(name: str = "web", service_id: str = "", **more: Any) -> Service:
    return Service(id=service_id or name, name=name, **more)


def check(check_id: str, status: HealthStatus = HealthStatus.PASSING, **more: Any) -> Check:
    return Check(node="", check_id=check_id, name=check_id, status=status, **more)


def alive() -> tuple[Check, ...]:
    return (check(SERF_HEALTH),)


def member(name: str = "a", status: MemberStatus = MemberStatus.ALIVE, *, server: bool = False, **tags: str) -> Member:
    role = {"role": "rostra", "port": "8300"} if server else {"role": "rostra-client"}
    return Member(name, "10.0.0.1", 8301, {"dc": "dc1", "id": ID_1, **role, **tags}, status, incarnation=1)


def content(state: CatalogState, topic: Topic) -> Mapping[str, Value | None]:
    return {entry.key: entry.value for entry in topic_entries(state.store, state.topics, topic)}


def save(state: CatalogState) -> bytes:
    return b"".join(Saver(state).pieces())


def load(data: bytes, *, step: int = 1000) -> CatalogState:
    loader = Loader()
    for offset in range(0, len(data), step):
        loader.feed(data[offset : offset + step])
        while loader.step():
            pass
    return loader.finish()


def without_position(data: bytes) -> bytes:
    """The bytes of a state but for the entry it stands at."""
    state = load(data)
    state.applied_index = state.applied_term = state.time_ns = 0
    state.results.load(())
    return save(state)
