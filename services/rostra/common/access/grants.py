"""Computes and caches the permissions of tokens from their policies, roles and identities. Tokens with the same sources share one result.

A token has no permissions at all, regardless of the default policy, if one of its policies cannot be parsed or if it has too many rules.
Without some of its rules, the others could grant more than was intended.
"""

from __future__ import annotations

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
_KEPT_MAX: Final = 200_000
"""The maximum number of rules in the cache. The least recently used entries are evicted first."""
_OVERHEAD: Final = 16
"""The size that each cache entry counts for in addition to its rules, in rules."""


class _Links(NamedTuple):
    """The inputs of a token's permissions, and their cache key. Policies are compared by content, so a changed policy gives a new key."""

    policies: tuple[StoredPolicy, ...]
    services: frozenset[ServiceIdentity]
    nodes: frozenset[NodeIdentity]
    templated: frozenset[TemplatedPolicy]


class _Read(Struct, frozen=True, weakref=True):
    policy: StoredPolicy
    rules: Sequence[Rule]


class _Made(NamedTuple):
    """Merged permissions with the parsed policies behind them. ``users`` has the keys of the tokens that were last seen with these
    permissions."""

    permissions: Permissions
    read: list[_Read]
    problem: str
    users: set[str]

    @property
    def size(self) -> int:
        return _OVERHEAD + _count(self.read)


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
        self.tokens: dict[str, _Links] = {}
        """The tokens whose permissions are cached, by key."""
        self.policies: WeakValueDictionary[str, _Read] = WeakValueDictionary()
        """The parsed policies in the cache, by ID."""
        self._made: OrderedDict[_Links, _Made] = OrderedDict()
        self._size = 0

    def permissions(self, token: Token, policies: Iterable[StoredPolicy], roles: Sequence[Role]) -> Permissions | None:
        """Returns the token's permissions. ``policies`` are those of the token and of its roles. Returns None if computing them would take
        more than a few milliseconds; the caller then awaits ``prepare``."""
        links = self._links(token, policies, roles)
        if (made := self._made.get(links)) is None:
            known = self._known(links)
            unread = sum(len(policy.rules) for policy in links.policies if policy.id not in known)
            if unread > MAX_TEXT or _count(known.values()) > MAX_MERGED:
                return None
            made = self._make(links, known)
        return self._keep(token, links, made)

    async def prepare(
        self, token: Token, policies: Iterable[StoredPolicy], roles: Sequence[Role], in_thread: Callable[..., Awaitable[Any]]
    ) -> Permissions:
        """Computes the permissions in a thread, however long it takes, and returns them. ``in_thread`` is ``asyncio.to_thread``."""
        links = self._links(token, policies, roles)
        return self._keep(token, links, await in_thread(self._make, links, self._known(links)))

    def forget_token(self, key: str) -> None:
        """Removes the token from the cache, and its permissions if no other token has them."""
        if (links := self.tokens.pop(key, None)) is not None:
            self._made[links].users.remove(key)
            if not self._made[links].users:
                self._drop(links)

    def forget_policy(self, policy_id: str) -> None:
        """Removes all cached permissions that depend on this policy."""
        for links in [each for each in self._made for policy in each.policies if policy.id == policy_id]:
            self._drop(links)

    def _links(self, token: Token, policies: Iterable[StoredPolicy], roles: Sequence[Role]) -> _Links:
        holders: Sequence[Token | Role] = (token, *roles)
        valid = {policy.id: policy for policy in policies if not policy.datacenters or self._datacenter in policy.datacenters}
        return _Links(
            tuple(valid[key] for key in sorted(valid)),
            frozenset(identity for holder in holders for identity in holder.service_identities),
            frozenset(identity for holder in holders for identity in holder.node_identities),
            frozenset(policy for holder in holders for policy in holder.templated_policies),
        )

    def _known(self, links: _Links) -> dict[str, _Read]:
        return {policy.id: read for policy in links.policies if (read := self.policies.get(policy.id)) and read.policy == policy}

    def _make(self, links: _Links, known: dict[str, _Read]) -> _Made:
        """Parses the policies that are not cached yet, and merges all of them. May run in any thread, so it modifies no state."""
        read: list[_Read] = []
        try:
            for policy in links.policies:
                read.append(known.get(policy.id) or _read(policy))
                if _count(read) > MAX_RULES:
                    break  # Permissions refuses them, so the others need not be parsed
            merged = [Policy(each.policy.name, each.rules) for each in read]
            merged += [service_identity(identity.service, identity.datacenters) for identity in links.services]
            merged += [node_identity(identity.node, identity.datacenter) for identity in links.nodes]
            merged += [templated_policy(policy.template, policy.name, policy.datacenters) for policy in links.templated]
            return _Made(Permissions(merged, datacenter=self._datacenter, default=self._default), read, "", set())
        except BadRequest as refused:
            return _Made(Permissions((), datacenter=self._datacenter, default=Level.DENY), read, str(refused), set())

    def _keep(self, token: Token, links: _Links, made: _Made) -> Permissions:
        if links not in self._made:
            self._made[links] = made
            self._size += made.size
            self.policies.update((each.policy.id, each) for each in made.read)
            if made.problem:
                self._report(f"token {token.accessor_id} has no rights: {made.problem}")
        self._made.move_to_end(links)
        made, key = self._made[links], self._key_of(token)
        if key not in made.users:
            self.forget_token(key)
            made.users.add(key)
            self.tokens[key] = links
        while self._size > _KEPT_MAX:
            self._drop(next(iter(self._made)))
        return made.permissions

    def _drop(self, links: _Links) -> None:
        made = self._made.pop(links)
        self._size -= made.size
        for key in made.users:
            del self.tokens[key]


def _read(policy: StoredPolicy) -> _Read:
    try:
        return _Read(policy, read_rules(policy.rules).rules)
    except BadRequest as refused:
        raise BadRequest(f"policy {policy.name}: {refused}", field="Rules") from None


def _count(read: Iterable[_Read]) -> int:
    return sum(len(each.rules) for each in read)
