"""Makes the permissions of a token from its record, policies and roles. Tokens with the same links share them.

A token has no rights at all, whatever the default policy is, if one of its policies cannot be read or if it has too many rules: without
some of its rules, the others could grant more than was meant.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Any, Final, Generic, NamedTuple, TypeVar

from rostra.common.access.identities import node_identity, service_identity, templated_policy
from rostra.common.access.levels import Level
from rostra.common.access.permissions import MAX_RULES, Permissions, Policy
from rostra.common.access.rules import Rule, read_rules
from rostra.common.model.access import NodeIdentity, Role, ServiceIdentity, TemplatedPolicy, Token
from rostra.common.model.access import Policy as StoredPolicy
from rostra.errors import BadRequest

K = TypeVar("K")
V = TypeVar("V")

MAX_TEXT: Final = 4096
"""Most characters of policies that are read at once: 5 ms."""
MAX_MERGED: Final = 1000
"""Most rules that are merged at once: 3 ms."""
_KEPT_MAX: Final = 200_000
"""Most rules in each cache. One takes about 150 bytes."""
_OVERHEAD: Final = 16
"""The size of an entry without rules, in rules."""


class _Links(NamedTuple):
    """What permissions are made of. Policies are compared as a whole, so a changed one makes new permissions."""

    policies: tuple[StoredPolicy, ...]
    services: frozenset[ServiceIdentity]
    nodes: frozenset[NodeIdentity]
    templated: frozenset[TemplatedPolicy]


class _Made(NamedTuple):
    permissions: Permissions
    rules: dict[StoredPolicy, Sequence[Rule]]
    problem: str


class Grants:
    """The permissions of tokens in one datacenter. ``default`` is the default policy: ``Level.DENY``, or ``Level.WRITE`` for "allow".
    ``report`` gets a line for each token without rights because of its policies."""

    def __init__(self, datacenter: str, default: Level, report: Callable[[str], None] = lambda line: None) -> None:
        self._datacenter = datacenter
        self._default = default
        self._report = report
        self._rules: _Recent[StoredPolicy, Sequence[Rule]] = _Recent()
        self._permissions: _Recent[_Links, Permissions] = _Recent()

    def permissions(self, token: Token, policies: Iterable[StoredPolicy], roles: Sequence[Role]) -> Permissions | None:
        """What the token may do. ``policies`` are those of the token and of its roles. Returns None if this would take more than a few
        milliseconds: await ``prepare`` then."""
        links = self._links(token, policies, roles)
        found = self._permissions.get(links)
        if found is not None:
            return found
        known = self._known(links)
        unread = sum(len(policy.rules) for policy in links.policies if policy not in known)
        if unread > MAX_TEXT or sum(map(len, known.values())) > MAX_MERGED:
            return None
        return self._keep(token, links, self._make(links, known))

    async def prepare(
        self, token: Token, policies: Iterable[StoredPolicy], roles: Sequence[Role], in_thread: Callable[..., Awaitable[Any]]
    ) -> Permissions:
        """Returns the permissions in any case. ``in_thread`` is ``asyncio.to_thread``."""
        links = self._links(token, policies, roles)
        made: _Made = await in_thread(self._make, links, self._known(links))
        return self._keep(token, links, made)

    def _links(self, token: Token, policies: Iterable[StoredPolicy], roles: Sequence[Role]) -> _Links:
        holders: Sequence[Token | Role] = (token, *roles)
        valid = {policy.id: policy for policy in policies if not policy.datacenters or self._datacenter in policy.datacenters}
        return _Links(
            tuple(valid[key] for key in sorted(valid)),
            frozenset(identity for holder in holders for identity in holder.service_identities),
            frozenset(identity for holder in holders for identity in holder.node_identities),
            frozenset(policy for holder in holders for policy in holder.templated_policies),
        )

    def _known(self, links: _Links) -> dict[StoredPolicy, Sequence[Rule]]:
        return {policy: rules for policy in links.policies if (rules := self._rules.get(policy)) is not None}

    def _make(self, links: _Links, known: dict[StoredPolicy, Sequence[Rule]]) -> _Made:
        """Reads what is not known yet, and merges it. Runs in any thread, so it changes nothing."""
        rules: dict[StoredPolicy, Sequence[Rule]] = {}
        try:
            for policy in links.policies:
                rules[policy] = known[policy] if policy in known else _read(policy)
                if sum(map(len, rules.values())) > MAX_RULES:
                    break  # Permissions refuses them, so the others need not be read
            merged = [Policy(policy.name, read) for policy, read in rules.items()]
            merged += [service_identity(identity.service, identity.datacenters) for identity in links.services]
            merged += [node_identity(identity.node, identity.datacenter) for identity in links.nodes]
            merged += [templated_policy(policy.template, policy.name, policy.datacenters) for policy in links.templated]
            return _Made(Permissions(merged, datacenter=self._datacenter, default=self._default), rules, "")
        except BadRequest as refused:
            return _Made(Permissions((), datacenter=self._datacenter, default=Level.DENY), rules, str(refused))

    def _keep(self, token: Token, links: _Links, made: _Made) -> Permissions:
        for policy, rules in made.rules.items():
            self._rules.set(policy, rules, len(rules))
        self._permissions.set(links, made.permissions, sum(map(len, made.rules.values())))
        if made.problem:
            self._report(f"token {token.accessor_id} has no rights: {made.problem}")
        return made.permissions


def _read(policy: StoredPolicy) -> Sequence[Rule]:
    try:
        return read_rules(policy.rules).rules
    except BadRequest as refused:
        raise BadRequest(f"policy {policy.name}: {refused}", field="Rules") from None


class _Recent(Generic[K, V]):
    """The values used last, as long as their rules are not too many together."""

    def __init__(self) -> None:
        self._entries: OrderedDict[K, tuple[V, int]] = OrderedDict()
        self._size = 0

    def get(self, key: K) -> V | None:
        entry = self._entries.get(key)
        if entry is None:
            return None
        self._entries.move_to_end(key)
        return entry[0]

    def set(self, key: K, value: V, rules: int) -> None:
        if (old := self._entries.pop(key, None)) is not None:
            self._size -= old[1]
        size = rules + _OVERHEAD
        self._entries[key] = (value, size)
        self._size += size
        while self._size > _KEPT_MAX:
            _, (_, oldest) = self._entries.popitem(last=False)
            self._size -= oldest
