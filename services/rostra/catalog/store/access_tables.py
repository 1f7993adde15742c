"""The catalog's tables of ACL records: policies, roles, tokens, auth methods and binding rules, plus cluster secrets and links.

IDs are stored in lower case ("folded"), and a token's secret is looked up by its digest. The ``Journal`` records how to undo each change,
and which topics it touches.

The token table also holds the *members* of a secure cluster, as tokens with further fields. A member is an admitted node, a *replica* (a
DNS or gateway process without a node), or an inbound *link* (another cluster that may read this one). The last two do not gossip
(``is_edge``). A member updates its token by periodic *reports*. An *invitation* is a token with which a new member can join. Unrelated to
links between clusters, ``Token.links`` holds a token's references to policies, roles and identities.
"""

import hashlib
from collections import Counter, deque
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final

from sortedcontainers import SortedDict, SortedList

from rostra.catalog.store.tables import Table, VersionedRecord
from rostra.catalog.store.undo import Journal
from rostra.catalog.store.untracked import untracked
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

SINGLETON_KEY: Final = ""
"""The key of the record in a table that has at most one."""
MAX_REMOVED: Final = 256


def changed_key(record: VersionedRecord) -> str:
    """Returns the key under which ``ACCESS_TOPIC`` records a change: the digest of a token's secret, or the ID of any other record."""
    return digest(record.secret_id).hex() if isinstance(record, Token) else getattr(record, "id", "")


class AccessTable[R: VersionedRecord](Table[str, R]):
    """A table of records by lowercase ID, with a second unique index on ``other_key`` (a name, or the digest of a secret)."""

    __slots__ = ("_by_other", "_journal", "_other_key", "write_indexes")

    def __init__(self, journal: Journal, other_key: Callable[[R], Any]) -> None:
        super().__init__()
        self._journal = journal
        self._other_key = other_key
        self._by_other: dict[Any, str] = untracked({})
        self.write_indexes: tuple[int, ...] = ()
        """The log indexes of the last two writes that may have granted a permission, even if their records have been deleted since."""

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

    def conflicting(self, key: str, record: R) -> R | None:
        """Returns a different record with the same name or secret, or None."""
        other = self._by_other.get(self._other_key(record), key)
        return None if other == key else self.get(other)

    def find(self, other: Any) -> R | None:
        """Returns the record with this value in the second index, or None."""
        key = self._by_other.get(other)
        return None if key is None else self.get(key)


class TokenTable(AccessTable[Token]):
    """Tokens by lowercase accessor ID, also indexed by the digest of their secret and by expiration time."""

    __slots__ = ("_expirations", "_successors", "by_auth_method", "credentials_digest", "member_changes", "members", "removed")

    def __init__(self, journal: Journal) -> None:
        super().__init__(journal, lambda token: digest(token.secret_id))
        self._expirations: SortedList[tuple[int, str]] = SortedList()
        self._successors: dict[bytes, frozenset[str]] = {}
        """The table keys of the tokens that have replaced a secret, by its digest."""
        self.removed: deque[Token] = deque(maxlen=MAX_REMOVED)
        """The tokens that were removed last, so that their uses can still be listed. This is not part of the replicated state."""
        self.by_auth_method: Counter[str] = Counter()
        """The number of tokens of each auth method. Tokens without one are counted under the empty name."""
        self.members: SortedDict[str, str] = SortedDict()
        """The table keys of the tokens of admitted nodes, by lowercase node name."""
        self.member_changes = 0
        """Counts the changes of ``members`` and their tokens, except the reports of members without gossip (replicas and links)."""
        self.credentials_digest = 0
        """Changes with the members, the invitations and the management tokens, but not when a member reports. It excludes replicas."""

    def set(self, key: str, record: Token | None) -> None:
        """Stores the token under its folded accessor ID. None removes it."""
        old = self.get(key)
        if old is not None and old.expiration_time_ns:
            self._expirations.remove((old.expiration_time_ns, key))
        if record is not None and record.expiration_time_ns:
            self._expirations.add((record.expiration_time_ns, key))
        if old is not None and record is None and not old.auth_method:
            self.removed.append(old)
        self._index_successor(key, old, record)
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

    def _index_successor(self, key: str, old: Token | None, new: Token | None) -> None:
        for each in old.replaced_digests if old is not None else ():
            if others := self._successors.pop(each, frozenset()) - {key}:
                self._successors[each] = others
        for each in new.replaced_digests if new is not None else ():
            self._successors[each] = self._successors.get(each, frozenset()) | {key}

    def successor(self, secret_digest: bytes) -> Token | None:
        """Returns the newest token that has replaced the secret with this digest, directly or through others."""
        return max(self.all_of(self._successors.get(secret_digest, ())), key=lambda token: token.create_index, default=None)

    @property
    def next_expiration_ns(self) -> int:
        """Returns the time at which the next token expires, or 0 if none does."""
        return self._expirations[0][0] if self._expirations else 0

    def expired(self, time_ns: int, limit: int) -> list[str]:
        """Returns the keys of at most ``limit`` tokens that have expired at that time, the oldest first."""
        return [key for expiration_ns, key in self._expirations.islice(0, limit) if expiration_ns <= time_ns]


class AccessTables:
    """All records of access control."""

    def __init__(self, journal: Journal) -> None:
        self.policies: AccessTable[Policy] = AccessTable(journal, lambda policy: policy.name.lower())
        self.roles: AccessTable[Role] = AccessTable(journal, lambda role: role.name.lower())
        self.tokens = TokenTable(journal)
        self.auth_methods: AccessTable[AuthMethod] = AccessTable(journal, lambda method: method.name.lower())
        self.binding_rules: AccessTable[BindingRule] = AccessTable(journal, lambda rule: rule.id.lower())
        self.bootstraps: AccessTable[Bootstrap] = AccessTable(journal, lambda bootstrap: SINGLETON_KEY)
        self.secrets: AccessTable[Secrets] = AccessTable(journal, lambda secrets: SINGLETON_KEY)
        """The cluster secrets. They are not listed in ``RECORDS``, so a restore never replaces them."""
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
        """Returns the CA and the gossip keys. None unless the cluster admits its nodes, and its leader has stored them."""
        secrets = self.secrets.get(SINGLETON_KEY)
        return None if secrets is None else secrets.cluster_secrets

    @property
    def write_indexes(self) -> list[int]:
        """Returns the indexes of the last two writes to any table that may have granted a permission.

        Use them only for comparisons: a server that has loaded a snapshot does not know the indexes of deleted records.
        """
        return sorted({index for table in self.by_kind.values() for index in table.write_indexes})[-2:]

    def member(self, node: str) -> Token | None:
        """Returns the token of the admitted node with this name. It has no ``membership`` until the node reports to a cluster that has
        ``cluster_secrets``."""
        return self.tokens.get(node_accessor(node))

    def find(self, kind: AccessKind, record_id: str) -> AccessRecord | None:
        """Returns the record of that kind with that ID. For an auth method, the ID is its name."""
        found: AccessRecord | None = self.by_kind[kind].get(record_id.lower())
        return found


def _granting_index(old: VersionedRecord | None, new: VersionedRecord) -> int:
    """Returns the log index of a write that may grant a permission. Returns 0 for a token that a login created, and for an update that
    changes neither a token's permissions nor its invitation, such as a member's report."""
    if isinstance(new, Token) and isinstance(old, Token):
        return new.modify_index if (old.links, old.invitation) != (new.links, new.invitation) else 0
    if isinstance(new, Token):
        return 0 if new.auth_method else new.create_index
    return int(getattr(new, "modify_index", 0))


def member_name(token: Token) -> str:
    """Returns the name of the node whose credential the token is, or an empty string for any other token."""
    return next((each.node for each in token.node_identities if node_accessor(each.node) == token.accessor_id.lower()), "")


def link_name(token: Token) -> str:
    """Returns the link's name for its record or its invitation, and an empty string for any other token."""
    return member_name(token).removeprefix(LINK_PREFIX) if token.is_link else token.invited_link


def _credential_digest(token: Token) -> int:
    """Returns the token's contribution to ``credentials_digest``: 0 for an ordinary token, a login token or the token of a replica."""
    manages = not token.auth_method and any(link.id == MANAGEMENT_POLICY for link in token.policies)
    if not (manages or token.invitation is not None or (token.node_identities and not token.is_replica and member_name(token))):
        return 0
    member = token.membership and (token.membership.is_server, token.membership.key, *(link.id for link in token.policies))
    return int.from_bytes(hashlib.sha256(repr((token.accessor_id, token.secret_id, manages, member)).encode()).digest())


def access_key(record: AccessRecord) -> str:
    """Returns the table key of a record: its lowercase ID."""
    match record:
        case Token():
            return record.accessor_id.lower()
        case AuthMethod():
            return record.name.lower()
        case _:
            return record.id.lower()


def kind_of(record: AccessRecord) -> AccessKind:
    return _KINDS[type(record)]


_KINDS: Final[Mapping[type[AccessRecord], AccessKind]] = {
    Policy: AccessKind.POLICY,
    Role: AccessKind.ROLE,
    Token: AccessKind.TOKEN,
    AuthMethod: AccessKind.AUTH_METHOD,
    BindingRule: AccessKind.BINDING_RULE,
}
