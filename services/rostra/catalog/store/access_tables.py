"""The records of access control. A secret is found by its digest."""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final, TypeVar

from sortedcontainers import SortedDict, SortedList

from rostra.catalog.store.tables import Changing, Table
from rostra.catalog.store.undo import Journal
from rostra.common.model.access import (
    MANAGEMENT_POLICY,
    AccessKind,
    AccessRecord,
    AuthMethod,
    BindingRule,
    Bootstrap,
    Policy,
    Role,
    Secrets,
    Token,
    digest,
)
from rostra.common.model.admission import LINK_PREFIX, ClusterSecrets, node_accessor
from rostra.common.model.links import ClusterLink
from rostra.common.model.topics import ACCESS_TOPIC

R = TypeVar("R", bound=Changing)

ONLY: Final = ""
"""The key of the record in a table that has at most one."""


def changed_key(record: Changing) -> str:
    """The key under which ``ACCESS_TOPIC`` notes the change of a record: the digest of a token's secret, or the ID of another record."""
    return digest(record.secret_id).hex() if isinstance(record, Token) else getattr(record, "id", "")


class AccessTable(Table[str, R]):
    """Records by folded ID, and also by ``other_key``, which is unique too."""

    __slots__ = ("_by_other", "_journal", "_other_key", "write_indexes")

    def __init__(self, journal: Journal, other_key: Callable[[R], Any]) -> None:
        super().__init__()
        self._journal = journal
        self._other_key = other_key
        self._by_other: dict[Any, str] = {}
        self.write_indexes: tuple[int, ...] = ()
        """The log indexes of the last two writes that may have granted a right, also of records that are deleted since."""

    def set(self, key: str, record: R | None) -> None:
        """Stores the record under its folded ID. None removes it."""
        old = self.get(key)
        self._journal.undo_with(partial(self.set, key, old))
        for changed in (old, record):
            if changed is not None:
                self._journal.touch(ACCESS_TOPIC, changed_key(changed))
        if old is not None and self._by_other.get(self._other_key(old)) == key:  # a corrupt backup can have a name twice
            del self._by_other[self._other_key(old)]
        if record is not None:
            self._by_other[self._other_key(record)] = key
            if index := _granting_index(old, record):
                self.write_indexes = tuple(sorted({*self.write_indexes, index})[-2:])
        super().set(key, record)

    def rival(self, key: str, record: R) -> R | None:
        """Another record with the same name or secret, or None."""
        other = self._by_other.get(self._other_key(record), key)
        return None if other == key else self.get(other)

    def find(self, other: Any) -> R | None:
        """The record with that other key, or None."""
        key = self._by_other.get(other)
        return None if key is None else self.get(key)


class TokenTable(AccessTable[Token]):
    """Tokens by folded accessor ID, also by the digest of their secret and in order of expiration. ``by_auth_method`` counts those of each
    auth method; the name of other tokens is empty. ``members`` has the keys of the records of admitted nodes by the node's name in lower
    case, and ``member_changes`` counts their changes. ``credentials_digest`` changes with the members, the invitations and the management
    tokens, but not when a member reports. It leaves replicas out, and ``member_changes`` leaves out their reports."""

    __slots__ = ("_expirations", "by_auth_method", "credentials_digest", "member_changes", "members")

    def __init__(self, journal: Journal) -> None:
        super().__init__(journal, lambda token: digest(token.secret_id))
        self._expirations: SortedList[tuple[int, str]] = SortedList()
        self.by_auth_method: Counter[str] = Counter()
        self.members: SortedDict[str, str] = SortedDict()
        self.member_changes = 0
        self.credentials_digest = 0

    def set(self, key: str, record: Token | None) -> None:
        """Stores the token under its folded accessor ID. None removes it."""
        old = self.get(key)
        if old is not None and old.expiration_time_ns:
            self._expirations.remove((old.expiration_time_ns, key))
        if record is not None and record.expiration_time_ns:
            self._expirations.add((record.expiration_time_ns, key))
        is_edge_report = old is not None and record is not None and old.is_edge and record.is_edge
        for token, number in ((old, -1), (record, 1)):
            if token is not None:
                self.by_auth_method[token.auth_method] += number
                self.credentials_digest ^= _credential_digest(token)
                if token.node_identities and (name := member_name(token).lower()):
                    self.member_changes += not is_edge_report
                    if number < 0:
                        self.members.pop(name, None)
                    else:
                        self.members[name] = key
        super().set(key, record)

    @property
    def next_expiration_ns(self) -> int:
        """When the next token expires; 0 if none does."""
        return self._expirations[0][0] if self._expirations else 0

    def expired(self, time_ns: int, limit: int) -> list[str]:
        """The keys of the tokens that have expired at that time, the oldest first, at most ``limit``."""
        return [key for expiration_ns, key in self._expirations.islice(0, limit) if expiration_ns <= time_ns]


class AccessTables:
    """All records of access control."""

    def __init__(self, journal: Journal) -> None:
        self.policies: AccessTable[Policy] = AccessTable(journal, lambda policy: policy.name.lower())
        self.roles: AccessTable[Role] = AccessTable(journal, lambda role: role.name.lower())
        self.tokens = TokenTable(journal)
        self.auth_methods: AccessTable[AuthMethod] = AccessTable(journal, lambda method: method.name.lower())
        self.binding_rules: AccessTable[BindingRule] = AccessTable(journal, lambda rule: rule.id.lower())
        self.bootstraps: AccessTable[Bootstrap] = AccessTable(journal, lambda bootstrap: ONLY)
        self.secrets: AccessTable[Secrets] = AccessTable(journal, lambda secrets: ONLY)
        """Not among the ``RECORDS``: no restore replaces them."""
        self.links: AccessTable[ClusterLink] = AccessTable(journal, lambda link: link.name)
        """The links through which this cluster reads others, by name."""
        self.by_kind: Mapping[AccessKind, AccessTable[Any]] = {
            AccessKind.POLICY: self.policies,
            AccessKind.ROLE: self.roles,
            AccessKind.TOKEN: self.tokens,
            AccessKind.AUTH_METHOD: self.auth_methods,
            AccessKind.BINDING_RULE: self.binding_rules,
        }

    @property
    def cluster_secrets(self) -> ClusterSecrets | None:
        """The secrets of the cluster. None unless it admits its nodes, and all servers have version 0.4."""
        secrets = self.secrets.get(ONLY)
        return None if secrets is None else secrets.cluster_secrets

    @property
    def write_indexes(self) -> list[int]:
        """The last two of all tables. Only for comparisons: a server that loads a snapshot does not know those of deleted records."""
        return sorted({index for table in self.by_kind.values() for index in table.write_indexes})[-2:]

    def member(self, node: str) -> Token | None:
        """The token of the admitted node with this name. It has no ``membership`` until the node reports to a cluster with a
        ``cluster_secrets``."""
        return self.tokens.get(node_accessor(node))

    def find(self, kind: AccessKind, record_id: str) -> AccessRecord | None:
        """The record of that kind with that ID, or name of an auth method."""
        found: AccessRecord | None = self.by_kind[kind].get(record_id.lower())
        return found


def _granting_index(old: Changing | None, new: Changing) -> int:
    """The index of the write; 0 for a login, and for the report of a node."""
    if isinstance(new, Token) and isinstance(old, Token):
        return new.modify_index if (old.links, old.invitation) != (new.links, new.invitation) else 0
    if isinstance(new, Token):
        return 0 if new.auth_method else new.create_index
    return int(getattr(new, "modify_index", 0))


def member_name(token: Token) -> str:
    """The node whose credential the token is; empty for any other token."""
    return next((each.node for each in token.node_identities if node_accessor(each.node) == token.accessor_id.lower()), "")


def link_name(token: Token) -> str:
    """Returns the link's name for its record or its invitation, and an empty string for any other token."""
    return member_name(token).removeprefix(LINK_PREFIX) if token.is_link else token.invited_link


def _credential_digest(token: Token) -> int:
    """The part of the token in ``credentials_digest``; 0 for an ordinary token, and for that of a login or a replica."""
    manages = not token.auth_method and any(link.id == MANAGEMENT_POLICY for link in token.policies)
    if not (manages or token.invitation is not None or (token.node_identities and not token.is_replica and member_name(token))):
        return 0
    member = token.membership and (token.membership.is_server, token.membership.key, *(link.id for link in token.policies))
    return int.from_bytes(hashlib.sha256(repr((token.accessor_id, token.secret_id, manages, member)).encode()).digest())


def access_key(record: AccessRecord) -> str:
    """The folded ID of a record."""
    match record:
        case Token():
            return record.accessor_id.lower()
        case AuthMethod():
            return record.name.lower()
        case _:
            return record.id.lower()


def kind_of(record: AccessRecord) -> AccessKind:
    """The kind of a record."""
    return _KINDS[type(record)]


_KINDS: Final[Mapping[type[AccessRecord], AccessKind]] = {
    Policy: AccessKind.POLICY,
    Role: AccessKind.ROLE,
    Token: AccessKind.TOKEN,
    AuthMethod: AccessKind.AUTH_METHOD,
    BindingRule: AccessKind.BINDING_RULE,
}
