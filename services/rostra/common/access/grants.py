"""Computes and caches the permissions of tokens from their policies, roles and identities. Tokens with the same sources share one result.

A token has no permissions at all, regardless of the default policy, if one of its policies cannot be parsed or if it has too many rules.
Without some of its rules, the others could grant more than was intended.
"""

from collections import OrderedDict
from collections.abc import Awaitable, Callable, Iterable, Sequence
from operator import attrgetter
from typing import Any, Final, NamedTuple
from weakref import WeakValueDictionary

from msgspec import Struct

from rostra.common.access.identities import node_identity, service_identity, templated_policy
from rostra.common.access.levels import Level
from rostra.common.access.permissions import MAX_RULES, Permissions, Policy
from rostra.common.access.rules import Rule, read_rules
from rostra.common.model.access import NodeIdentity, Role, ServiceIdentity, TemplatedPolicy, Token
from rostra.common.model.access import Policy as StoredPolicy
from rostra.errors import BadRequest

MAX_TEXT: Final = 4096
"""The maximum policy text, in characters, that is parsed synchronously. This takes 5 ms."""
MAX_MERGED: Final = 1000
"""The maximum number of rules that are merged synchronously. This takes 3 ms."""
_CACHE_SIZE_MAX: Final = 200_000
"""The maximum number of rules in the cache. The least recently used entries are evicted first."""
_OVERHEAD: Final = 16
"""The size that each cache entry counts for in addition to its rules, in rules."""


class _Sources(NamedTuple):
    """The inputs of a token's permissions, and their cache key. Policies are compared by content, so a changed policy gives a new key."""

    policies: tuple[StoredPolicy, ...]
    services: frozenset[ServiceIdentity]
    nodes: frozenset[NodeIdentity]
    templated: frozenset[TemplatedPolicy]


class _ParsedPolicy(Struct, frozen=True, weakref=True):
    policy: StoredPolicy
    rules: Sequence[Rule]


class _CacheEntry(NamedTuple):
    """Merged permissions with the parsed policies behind them. ``users`` has the keys of the tokens that were last seen with these
    permissions."""

    permissions: Permissions
    parsed: list[_ParsedPolicy]
    problem: str
    users: set[str]

    @property
    def size(self) -> int:
        return _OVERHEAD + _rule_count(self.parsed)


class Grants:
    """The cache of token permissions in one datacenter. Permissions stay cached while a token has them, and a parsed policy while cached
    permissions need it.

    ``default`` is the default policy: ``Level.DENY``, or ``Level.WRITE`` for "allow". ``report`` is called with a line for each token whose
    policies are unusable. ``key_of`` returns the key by which ``forget_token`` identifies a token.
    """

    def __init__(
        self,
        datacenter: str,
        default: Level,
        report: Callable[[str], None] = lambda line: None,
        key_of: Callable[[Token], str] = attrgetter("accessor_id"),
    ) -> None:
        self._datacenter = datacenter
        self._default = default
        self._report = report
        self._key_of = key_of
        self.tokens: dict[str, _Sources] = {}
        """The tokens whose permissions are cached, by key."""
        self.policies: WeakValueDictionary[str, _ParsedPolicy] = WeakValueDictionary()
        """The parsed policies in the cache, by ID."""
        self._entries: OrderedDict[_Sources, _CacheEntry] = OrderedDict()
        self._size = 0

    def permissions(self, token: Token, policies: Iterable[StoredPolicy], roles: Sequence[Role]) -> Permissions | None:
        """Returns the token's permissions. ``policies`` are those of the token and of its roles. Returns None if computing them would take
        more than a few milliseconds; the caller then awaits ``prepare``."""
        sources = self._sources(token, policies, roles)
        if (entry := self._entries.get(sources)) is None:
            already_parsed = self._already_parsed(sources)
            unparsed_size = sum(len(policy.rules) for policy in sources.policies if policy.id not in already_parsed)
            if unparsed_size > MAX_TEXT or _rule_count(already_parsed.values()) > MAX_MERGED:
                return None
            entry = self._build_entry(sources, already_parsed)
        return self._store(token, sources, entry)

    async def prepare(
        self, token: Token, policies: Iterable[StoredPolicy], roles: Sequence[Role], in_thread: Callable[..., Awaitable[Any]]
    ) -> Permissions:
        """Computes the permissions in a thread, however long it takes, and returns them. ``in_thread`` is ``asyncio.to_thread``."""
        sources = self._sources(token, policies, roles)
        return self._store(token, sources, await in_thread(self._build_entry, sources, self._already_parsed(sources)))

    def forget_token(self, key: str) -> None:
        """Removes the token from the cache, and its permissions if no other token has them."""
        if (sources := self.tokens.pop(key, None)) is not None:
            self._entries[sources].users.remove(key)
            if not self._entries[sources].users:
                self._drop(sources)

    def forget_policy(self, policy_id: str) -> None:
        """Removes all cached permissions that depend on this policy."""
        for sources in [each for each in self._entries for policy in each.policies if policy.id == policy_id]:
            self._drop(sources)

    def _sources(self, token: Token, policies: Iterable[StoredPolicy], roles: Sequence[Role]) -> _Sources:
        holders: Sequence[Token | Role] = (token, *roles)
        valid = {policy.id: policy for policy in policies if not policy.datacenters or self._datacenter in policy.datacenters}
        return _Sources(
            tuple(valid[key] for key in sorted(valid)),
            frozenset(identity for holder in holders for identity in holder.service_identities),
            frozenset(identity for holder in holders for identity in holder.node_identities),
            frozenset(policy for holder in holders for policy in holder.templated_policies),
        )

    def _already_parsed(self, sources: _Sources) -> dict[str, _ParsedPolicy]:
        return {policy.id: parsed for policy in sources.policies if (parsed := self.policies.get(policy.id)) and parsed.policy == policy}

    def _build_entry(self, sources: _Sources, already_parsed: dict[str, _ParsedPolicy]) -> _CacheEntry:
        """Parses the policies that are not cached yet, and merges all of them. May run in any thread, so it modifies no state."""
        parsed: list[_ParsedPolicy] = []
        try:
            for policy in sources.policies:
                parsed.append(already_parsed.get(policy.id) or _parse(policy))
                if _rule_count(parsed) > MAX_RULES:
                    break  # Permissions refuses them, so the others need not be parsed
            merged = [Policy(each.policy.name, each.rules) for each in parsed]
            merged += [service_identity(identity.service, identity.datacenters) for identity in sources.services]
            merged += [node_identity(identity.node, identity.datacenter) for identity in sources.nodes]
            merged += [templated_policy(policy.template, policy.name, policy.datacenters) for policy in sources.templated]
            return _CacheEntry(Permissions(merged, datacenter=self._datacenter, default=self._default), parsed, "", set())
        except BadRequest as refused:
            return _CacheEntry(Permissions((), datacenter=self._datacenter, default=Level.DENY), parsed, str(refused), set())

    def _store(self, token: Token, sources: _Sources, entry: _CacheEntry) -> Permissions:
        if sources not in self._entries:
            self._entries[sources] = entry
            self._size += entry.size
            self.policies.update((each.policy.id, each) for each in entry.parsed)
            if entry.problem:
                self._report(f"token {token.accessor_id} has no permissions: {entry.problem}")
        self._entries.move_to_end(sources)
        entry, key = self._entries[sources], self._key_of(token)
        if key not in entry.users:
            self.forget_token(key)
            entry.users.add(key)
            self.tokens[key] = sources
        while self._size > _CACHE_SIZE_MAX:
            self._drop(next(iter(self._entries)))
        return entry.permissions

    def _drop(self, sources: _Sources) -> None:
        entry = self._entries.pop(sources)
        self._size -= entry.size
        for key in entry.users:
            del self.tokens[key]


def _parse(policy: StoredPolicy) -> _ParsedPolicy:
    try:
        return _ParsedPolicy(policy, read_rules(policy.rules).rules)
    except BadRequest as refused:
        raise BadRequest(f"policy {policy.name}: {refused}", field="Rules") from None


def _rule_count(parsed: Iterable[_ParsedPolicy]) -> int:
    return sum(len(each.rules) for each in parsed)
