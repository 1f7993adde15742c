"""Formats the JSON lines of the audit log, which say which token wrote what, and when. Pure.

A line names the records that a write touches. It contains no KV values and no secrets. Its outer fields are those of Consul Enterprise
(https://developer.hashicorp.com/consul/docs/enterprise/audit-logging).
"""

from collections.abc import Callable, Iterator, Sequence
from datetime import UTC, datetime
from typing import Any, Final

from msgspec import Struct, json

from rostra.catalog.core.request_ids import audit_id
from rostra.catalog.core.results import CommandOutcome
from rostra.catalog.store.access_tables import kind_of
from rostra.common.model.access import (
    ANONYMOUS_SECRET,
    ANONYMOUS_TOKEN,
    AdmitNode,
    AuthMethod,
    BeginAccess,
    BindingRule,
    ExpireTokens,
    NoteMember,
    RemoveAccess,
    SetAccess,
    SetSecrets,
    Token,
)
from rostra.common.model.autopilot import AutopilotChange
from rostra.common.model.catalog import Check, CoordinateUpdate, Deregistration, Registration, RestorePart, Service
from rostra.common.model.changes import Command, CommandGroup, RaiseIndexes
from rostra.common.model.key_history import HistoryChange
from rostra.common.model.keys import CheckOperation, KeyOperation, NodeOperation, Operation, ServiceOperation, Transaction
from rostra.common.model.links import RemoveLink, SetLink
from rostra.common.model.queries import RemoveQuery, SetQuery
from rostra.common.model.sessions import CreateSession, DestroySession
from rostra.errors import PermissionDenied, UnknownOutcome
from rostra.hidden import HIDDEN
from rostra.v1.keys_pb2 import HISTORY_VERB_DISABLE, HISTORY_VERB_ENABLE

MAX_REASON: Final = 1024
"""Maximum length, in characters, of the reason why a write failed."""
SHOWN_QUERY_ID: Final = 8
"""Number of characters shown of an unnamed prepared query's ID. The full ID is a secret that permits using and changing the query."""
UNKNOWN_TOKEN: Final = "unknown"  # noqa: S105 (no secret)
"""Shown instead of the accessor ID if the token does not exist or has expired."""


class Change(Struct, frozen=True, omit_defaults=True):
    """One record that a write touches, with the names that the client gave. ``account`` is the user who logged in, for a login token."""

    verb: str
    kind: str
    name: str = ""
    id: str = ""
    node: str = ""
    account: str = ""


class Writer(Struct, frozen=True, omit_defaults=True):
    """The origin of a write: the token's accessor ID and name, the client's address, and the address of the agent that forwarded it."""

    accessor_id: str = ANONYMOUS_TOKEN
    address: str = ""
    agent: str = ""
    name: str = ""


def changes(command: Command) -> Iterator[Change]:
    """Yields a ``Change`` for each record that the command touches. Yields nothing if it only reads."""
    match command:
        case Registration(node=node, service=service, checks=checks):
            if not command.skip_node_update or (service is None and not checks):
                yield Change("register", "node", node.name)
            if service is not None:
                yield _service("register", node.name, service)
            for check in checks:
                yield _check("register", check)
        case Deregistration(node=node_name, service_id=service_id, check_id=check_id):
            if service_id:
                yield Change("deregister", "service", id=service_id, node=node_name)
            elif check_id:
                yield Change("deregister", "check", id=check_id, node=node_name)
            else:
                yield Change("deregister", "node", node_name)
        case CommandGroup(commands):
            for part in commands:
                yield from changes(part)
        case KeyOperation():
            yield from _operation(command)
        case Transaction(operations):
            for operation in operations:
                yield from _operation(operation)
        case CreateSession(session):
            yield Change("create", "session", session.name, session.id, session.node)
        case DestroySession(session_id):
            yield Change("destroy", "session", id=session_id)
        case CoordinateUpdate(node_name):
            yield Change("set", "coordinate", node=node_name)
        case AutopilotChange():
            yield Change("set", "autopilot configuration")
        case SetQuery(query, create):
            query_id = query.id if query.name or query.is_template else query.id[:SHOWN_QUERY_ID]
            yield Change("create" if create else "set", "prepared query", query.name, query_id)
        case RemoveQuery(query_id):
            yield Change("delete", "prepared query", id=query_id)
        case AdmitNode(token):
            yield from (Change("admit", "node", each.node, token.accessor_id) for each in token.node_identities)
        case NoteMember(accessor_id):
            yield Change("renew", "node", id=accessor_id)
        case SetSecrets():
            yield Change("set", "secrets of the cluster")
        case SetLink(link):
            yield Change("set", "link", link.name)
        case RemoveLink(name):
            yield Change("delete", "link", name)
        case HistoryChange(verb, key):
            word = "enable" if verb == HISTORY_VERB_ENABLE else "disable" if verb == HISTORY_VERB_DISABLE else "purge"
            yield Change(word, "key history", key.decode(errors="backslashreplace"))
        case RaiseIndexes():
            yield Change("raise", "indexes")
        case RestorePart():
            yield Change("restore", "backup")
        case SetAccess() | RemoveAccess() | BeginAccess() | ExpireTokens():
            yield _access(command)


def encode_line(
    writer: Writer, touched: Sequence[Change], request_id: bytes, started_ns: int, ended_ns: int, outcome: CommandOutcome
) -> bytes:
    """Returns the line for one write, including its newline. ``started_ns`` and ``ended_ns`` are nanoseconds since 1970."""
    response: dict[str, Any] = {"outcome": _outcome_name(outcome)}
    if outcome.index:
        response["index"] = outcome.index
    if reason := _reason(outcome):
        # an error can name a key that is not valid UTF-8
        response["error"] = reason[:MAX_REASON].encode(errors="backslashreplace").decode()
    request: dict[str, Any] = {"changes": touched}
    if writer.address:
        request["remote_addr"] = writer.address
    if writer.agent:
        request["agent_addr"] = writer.agent
    payload = {
        "id": audit_id(request_id),
        "version": "1",
        "type": "WriteEvent",
        "timestamp": _time(started_ns),
        "auth": {"accessor_id": writer.accessor_id, **({"name": writer.name} if writer.name else {})},
        "request": request,
        "response": response,
    }
    return json.encode({"created_at": _time(ended_ns), "event_type": "audit", "payload": payload}) + b"\n"


def without_secret_ids(line: bytes, touched: Sequence[Change], is_secret: Callable[[str], bool]) -> bytes:
    """Returns the line with any token secret hidden. A client may have given a secret instead of an accessor ID."""
    for change in touched:
        if change.kind == "token" and change.id not in ("", ANONYMOUS_SECRET) and is_secret(change.id):
            line = line.replace(json.encode(change.id)[1:-1], HIDDEN.encode())
    return line


def _operation(operation: Operation) -> Iterator[Change]:
    verb = operation.verb
    if not verb.writes:
        return
    match operation:
        case KeyOperation(_, key):
            yield Change(verb.value, "key", key.decode(errors="backslashreplace"))
        case NodeOperation(_, node):
            yield Change(verb.value, "node", node.name, node.id)
        case ServiceOperation(_, node_name, service):
            yield _service(verb.value, node_name, service)
        case CheckOperation(_, check):
            yield _check(verb.value, check)


def _service(verb: str, node: str, service: Service) -> Change:
    return Change(verb, "service", service.name, service.id, node)


def _check(verb: str, check: Check) -> Change:
    return Change(verb, "check", check.name, check.check_id, check.node)


def _access(command: SetAccess | RemoveAccess | BeginAccess | ExpireTokens) -> Change:
    match command:
        case SetAccess(record, create):
            verb, kind = "create" if create else "set", _kind(kind_of(record).name)
            match record:
                case Token():
                    return Change(
                        verb, kind if record.invitation is None else "invitation", record.name, record.accessor_id, account=record.account
                    )
                case AuthMethod():
                    return Change(verb, kind, record.name)
                case BindingRule():
                    return Change(verb, kind, id=record.id)
                case _:
                    return Change(verb, kind, record.name, record.id)
        case RemoveAccess(access_kind, record_id):
            return Change("delete", _kind(access_kind.name), id=record_id)
        case BeginAccess(token):
            return Change("bootstrap", "token", id=token.accessor_id if token is not None else "")
        case ExpireTokens():
            return Change("expire", "token")


def _kind(name: str) -> str:
    return name.lower().replace("_", " ")


def _outcome_name(outcome: CommandOutcome) -> str:
    """Returns the value of the line's "outcome" field."""
    match outcome.error:
        case None if outcome.transaction is not None and outcome.transaction.errors:
            return "failed"
        case None:
            return "applied" if outcome.index else "permitted"  # an agent performs it through gossip, so it has no log index
        case PermissionDenied():
            return "refused"
        case UnknownOutcome():
            return "unknown"
        case _:
            return "failed"


def _reason(outcome: CommandOutcome) -> str:
    if outcome.error is not None:
        return str(outcome.error)
    errors = outcome.transaction.errors if outcome.transaction is not None else ()
    return "; ".join(f"operation {error.operation}: {error.message}" for error in errors)


def _time(time_ns: int) -> datetime:
    return datetime.fromtimestamp(time_ns / 1e9, UTC)
