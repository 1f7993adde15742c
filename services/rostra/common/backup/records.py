"""The types of the records in a backup of either format, and of the report that a restore returns about skipped or changed records. No
I/O."""

from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple

from msgspec import Struct, field

from rostra.common.model.access import AccessRecord, AuthMethod, BindingRule, Bootstrap, Policy, Role, Token
from rostra.common.model.autopilot import AutopilotConfiguration
from rostra.common.model.catalog import Check, CoordinateUpdate, Node, Service
from rostra.common.model.key_history import HistoryPrefix, PastChange, key_at
from rostra.common.model.keys import KeyValue
from rostra.common.model.links import ClusterLink
from rostra.common.model.queries import PreparedQuery
from rostra.common.model.sessions import Session

MAX_SHOWN: Final = 200
"""The maximum number of characters of a name or a problem in a report."""
_CHANGE_TEXTS: Final = {
    "comes": "was added",
    "goes": "was removed, because it is not in the backup",
    "stays deleted": "is in the backup, but was not restored",
    "keeps its present rights": "keeps its current permissions",
}
"""How a report prints a ``TokenChange.change``. The values themselves are part of the API."""


class ServiceOnNode(Struct, frozen=True):
    """A service instance with the name of its node."""

    node: str
    service: Service


class DeletedKey(Struct, frozen=True):
    """A key that Consul removed recently. Its lock delay may not be over."""

    key: bytes


type Record = (
    Node | ServiceOnNode | Check | CoordinateUpdate | Session | KeyValue | DeletedKey | AccessRecord | Bootstrap | PreparedQuery
    | HistoryPrefix | PastChange | ClusterLink | AutopilotConfiguration
)  # fmt: skip
"""Only Consul's format has a ``CoordinateUpdate`` and a ``DeletedKey``."""


class Finding(Struct, frozen=True, rename="pascal"):
    """A report about a record that is skipped or, if ``is_kept`` is set, is restored but behaves differently. ``is_internal`` marks a
    record that Consul created for its own use. No field contains a secret."""

    kind: str
    name: str
    problem: str
    is_kept: bool = False
    is_internal: bool = False

    def __str__(self) -> str:
        return f"{'Changed' if self.is_kept else 'Skipped'} {self.kind}{f' {self.name}' if self.name else ''}: {self.problem}"


class RestoreProgress(Struct, frozen=True, rename="pascal"):
    """How much of a validated backup has been written to the log."""

    done_bytes: int
    total_bytes: int


class TokenChange(Struct, frozen=True, rename="pascal"):
    """What a restore did with a token. ``change`` is "comes" (added), "goes" (removed), "stays deleted" or "keeps its present rights" (its
    current permissions)."""

    accessor_id: str = field(name="AccessorID")
    description: str
    change: str
    is_management: bool = False

    def __str__(self) -> str:
        change = _CHANGE_TEXTS.get(self.change, self.change)
        return f"{'Management token' if self.is_management else 'Token'} {_described(self.accessor_id, self.description)} {change}"


class Restored(Struct, frozen=True, rename="pascal"):
    """The result of a restore, which took effect at the log index ``index``.

    ``unlisted`` counts the findings that are omitted, and ``unlisted_tokens`` the omitted tokens. ``revived`` has the kind and the name of
    each record that the caller explicitly requested to bring back (see ``REVIVABLE``).
    """

    index: int
    findings: tuple[Finding, ...] = ()
    unlisted: int = 0
    warnings: tuple[str, ...] = ()
    tokens: tuple[TokenChange, ...] = ()
    unlisted_tokens: int = 0
    revived: tuple[str, ...] = ()


class RecordKind(NamedTuple):
    """How reports refer to a type of record. ``plural`` is its name in the summary of a backup, and ``name`` returns the name of one
    record."""

    singular: str
    plural: str
    name: Callable[[Any], str]


def _key_name(record: KeyValue | DeletedKey) -> str:
    return record.key.decode(errors="backslashreplace")


KINDS: Final[Mapping[type, RecordKind]] = {
    Node: RecordKind("node", "nodes", lambda node: node.name),
    ServiceOnNode: RecordKind("service", "services", lambda record: f"{record.node}/{record.service.id}"),
    Check: RecordKind("check", "checks", lambda check: f"{check.node}/{check.check_id}"),
    CoordinateUpdate: RecordKind("coordinate", "coordinates", lambda update: update.node),
    Session: RecordKind("session", "sessions", lambda session: _described(session.id, session.name)),
    KeyValue: RecordKind("key", "keys", _key_name),
    DeletedKey: RecordKind("deleted key", "deleted keys", _key_name),
    Policy: RecordKind("policy", "policies", lambda policy: policy.name),
    Role: RecordKind("role", "roles", lambda role: role.name),
    AuthMethod: RecordKind("auth method", "auth methods", lambda method: method.name),
    BindingRule: RecordKind("binding rule", "binding rules", lambda rule: rule.id),
    Token: RecordKind("token", "tokens", lambda token: _described(token.accessor_id, token.description)),
    Bootstrap: RecordKind("bootstrap", "bootstraps", lambda bootstrap: ""),
    PreparedQuery: RecordKind("query", "queries", lambda query: _described(query.id, query.name)),
    HistoryPrefix: RecordKind("history prefix", "history prefixes", lambda prefix: prefix.prefix.decode(errors="backslashreplace")),
    PastChange: RecordKind("key version", "key versions", lambda change: key_at(change.key).decode(errors="backslashreplace")),
    ClusterLink: RecordKind("link", "links", lambda link: link.name),
    AutopilotConfiguration: RecordKind("autopilot", "autopilot", lambda configuration: ""),
}
"""The kind of each record type, in the order of a summary."""


class Revivable(NamedTuple):
    """How the caller of a restore selects ACL records of one type to bring back, which a secure cluster would otherwise keep in their
    current state. It uses a field of ``Revived``, or a flag, which is also the HTTP parameter."""

    field: str
    flag: str


REVIVABLE: Final[Mapping[type, Revivable]] = {
    Policy: Revivable("policies", "revive-policy"),
    Role: Revivable("roles", "revive-role"),
    AuthMethod: Revivable("auth_methods", "revive-auth-method"),
    BindingRule: Revivable("binding_rules", "revive-binding-rule"),
}


def identify(record: Record) -> tuple[str, str]:
    """Returns the kind and the name of a record, for reports. The name contains no secret."""
    kind = KINDS[type(record)]
    return kind.singular, shown(kind.name(record))


def finding(record: Record, problem: str, *, is_kept: bool = False) -> Finding:
    """Returns a finding about the record."""
    return Finding(*identify(record), shown(problem), is_kept)


def shown(text: str) -> str:
    """Returns text from a file as one short, printable line."""
    line = "".join(character if character.isprintable() else repr(character)[1:-1] for character in text[: MAX_SHOWN + 1])
    return line if len(line) <= MAX_SHOWN else f"{line[:MAX_SHOWN]}…"


def advised_first_index(file_index: int) -> int:
    """Returns a value for the setting ``raft_first_index``, at which a new cluster starts its log. It is so far above this file's index
    that the cluster can keep the indexes of this file, and of later files from the same Consul cluster."""
    return file_index + 10**9


def _described(record_id: str, description: str) -> str:
    return f"{record_id} ({description})".strip() if description else record_id
