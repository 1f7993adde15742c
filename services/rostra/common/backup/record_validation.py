"""Validates the records of a backup before a restore: the catalog must be able to hold each record, and the records that it refers to must
have come before it. No I/O.

This is less strict than the API's validation of a new record. Consul has different limits, and whatever it stored must survive a restore
and later backups.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from rostra.common.access.identities import TEMPLATES
from rostra.common.backup.frames import to_frame
from rostra.common.backup.records import DeletedKey, Record, ServiceOnNode
from rostra.common.model.access import AuthMethod, BindingRule, Policy, Role, Token
from rostra.common.model.access_rules import CONFIG_KEYS, check_access_record
from rostra.common.model.catalog import NO_DEFINITION, Check, CoordinateUpdate, Node
from rostra.common.model.key_history import MAX_KEEP, HistoryPrefix, PastChange, key_at, number_at, sort_key_of
from rostra.common.model.key_rules import check_key, check_session
from rostra.common.model.keys import MAX_COMMAND_BYTES, KeyValue
from rostra.common.model.links import ClusterLink
from rostra.common.model.queries import PreparedQuery
from rostra.common.model.query_templates import check_template
from rostra.common.model.rules import check_coordinate_update
from rostra.common.model.sessions import Session
from rostra.common.model.topics import SEPARATOR
from rostra.errors import BadRequest
from rostra.v1 import command_pb2

MAX_KEY_BYTES: Final = MAX_COMMAND_BYTES - 8192
"""The maximum size of a key with its value. It must fit into one of the log commands into which a restore is split."""
MAX_OTHER_BYTES: Final = 4 << 20
"""The maximum size of any other record."""
MAY_LOSE_EFFECTS: Final = frozenset({Token, Role, AuthMethod, BindingRule})
"""The types for which ``lost_effects`` can find something."""


class RecordValidator:
    """Validates the records of one file, in their order. It remembers the names of nodes, services and sessions, but no keys."""

    def __init__(self) -> None:
        self._nodes: set[str] = set()
        self._services: set[tuple[str, str]] = set()
        self._sessions: set[str] = set()
        self._methods: set[str] = set()
        self._bound_methods: set[str] = set()
        """The auth methods that binding rules refer to."""
        self._framed: tuple[Record, command_pb2.StateFrame] | None = None

    def frame_of(self, record: Record) -> command_pb2.StateFrame:
        """Returns the record's protobuf frame. The last one is cached, because a restore needs it right after validation."""
        if self._framed is None or self._framed[0] is not record:
            self._framed = record, to_frame(record)
        return self._framed[1]

    def reuse_frame(self, record: Record, frame: command_pb2.StateFrame) -> None:
        """Caches the frame that a small service or check was decoded from, so that the record is not converted back. A check definition
        is always converted, because its durations can overflow."""
        if type(record) is ServiceOnNode or (type(record) is Check and record.definition is NO_DEFINITION):
            frame.DiscardUnknownFields()  # a newer server would apply them, and its state would diverge
            self._framed = record, frame

    def has_session(self, session_id: str) -> bool:
        return session_id in self._sessions

    def missing_auth_methods(self) -> list[str]:
        """Returns the auth methods that binding rules refer to, but that were not in the file."""
        return sorted(self._bound_methods - self._methods)

    def check(self, record: Record) -> None:
        """Raises ``BadRequest`` with the reason if the record cannot be restored."""
        if isinstance(record, KeyValue):  # most records are keys, so they take the fast path
            self.check_keys((record,))
        elif isinstance(record, DeletedKey):
            _require(len(record.key) <= MAX_KEY_BYTES, "its name is too long")
        elif isinstance(record, PastChange):
            # An earlier version of a key. Its ``key`` field joins the key's name and the sequence number of the change.
            key, number = key_at(record.key), number_at(record.key)
            _require(0 < number < 1 << 62 and record.key == sort_key_of(key, number), "its sequence number is invalid")
            self.check(KeyValue(key, b"" if record.before is None else record.before.value))
        elif isinstance(record, CoordinateUpdate):
            check_coordinate_update(record)
            self._require_node(record.node)
        else:
            try:
                size = self.frame_of(record).ByteSize()
            except ValueError, OverflowError:
                raise BadRequest("it contains a number that is negative or too large") from None
            _require(size <= MAX_OTHER_BYTES, f"it exceeds the limit of {MAX_OTHER_BYTES} bytes")
            self._check_names(record)

    def check_keys(self, keys: Iterable[KeyValue]) -> None:
        """Raises ``BadRequest`` for the first key that cannot be restored."""
        for record in keys:
            check_key(record)
            if len(record.key) + len(record.value) > MAX_KEY_BYTES:
                raise BadRequest("its name is too long")
            if record.flags < 0 or record.lock_index < 0 or record.create_index < 0 or record.modify_index < 0:
                raise BadRequest("it contains a negative number")
            if record.session and not self.has_session(record.session):
                raise BadRequest("its session is missing")

    def _check_names(self, record: Record) -> None:
        match record:
            case Node():
                _require_names(record.name)
                _require(record.name.lower() not in self._nodes, "it is a duplicate")
                self._nodes.add(record.name.lower())
            case ServiceOnNode(node, service):
                _require_names(service.id, service.name)
                self._require_node(node)
                self._services.add((node.lower(), service.id.lower()))
            case Check():
                _require_names(record.check_id)
                self._require_node(record.node)
                owner = (record.node.lower(), record.service_id.lower())
                _require(not record.service_id or owner in self._services, "its service is missing")
            case Session():
                check_session(Session(record.id, "any", ttl=record.ttl))
                _require(record.id == record.id.lower(), "its ID contains uppercase letters")
                self._require_node(record.node)
                self._sessions.add(record.id)
            case Policy() | Role():
                _require_names(record.id)
            case BindingRule():
                _require_names(record.id)
                self._bound_methods.add(record.auth_method.lower())
            case AuthMethod():
                _require_names(record.name)
                self._methods.add(record.name.lower())
            case ClusterLink():
                _require_names(record.name, record.id)
                _require(bool(record.authorities) and all(record.authorities), "it has no CA certificate")
            case HistoryPrefix():
                _require(1 <= record.keep <= MAX_KEEP, "its number of versions is invalid")
            case Token():
                _require(bool(record.accessor_id and record.secret_id), "its accessor ID or secret is missing")
            case PreparedQuery():
                _require_names(record.id)
                _require(not record.session or self.has_session(record.session.lower()), "its session is missing")
                if record.is_template:
                    check_template(record)
            case _:
                pass

    def _require_node(self, name: str) -> None:
        _require(name.lower() in self._nodes, "its node is missing")


def lost_effects(record: Record) -> Iterator[str]:
    """Yields a description of each effect that a restorable record had in Consul, but does not have in rostra."""
    match record:
        case Token() | Role():
            for templated in record.templated_policies:
                if templated.template not in TEMPLATES:
                    yield f"it has no permissions, because rostra does not support the template {templated.template}"
        case AuthMethod() if record.type not in CONFIG_KEYS:
            yield f"it cannot be used to log in, because rostra does not support the type {record.type}"
        case AuthMethod() | BindingRule():
            try:
                check_access_record(record)
            except BadRequest as error:
                yield f"logins with it may fail: {error}"
        case _:
            pass


def _require_names(*names: str) -> None:
    _require(all(names), "its name or ID is missing")
    _require(SEPARATOR not in "".join(names), "its name contains a NUL character")


def _require(condition: bool, problem: str) -> None:
    if not condition:
        raise BadRequest(problem)
