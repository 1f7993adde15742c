"""Merges the policies of a token, and decides what they allow.

1. The rules of all policies that are valid in this datacenter count.
2. A rule for the exact name decides. If there is none, the rule with the longest matching prefix does. Prefixes are plain text, not paths.
3. If several rules have the same name and form (exact or prefix), deny beats write, write beats list, and list beats read.
4. If no rule matches, the default policy decides. It never grants access to ``acl``.
5. The catalog matches nodes, services and queries case-insensitively. To write one, the rules must therefore also allow it when case is
   ignored.

Rules for services also decide about intentions, by their destination. If no rule with the name sets ``intentions``, the level of the
service counts, but grants at most read.

A ``Decision`` is the granted level together with the rule that decided. A ``Scope`` maps every name of one resource to its ``Decision``.
"""

import hashlib
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.common.access.levels import Level, Resource
from rostra.common.access.rules import Rule
from rostra.common.access.scope import Decision, Scope
from rostra.common.model.runners import RUNNER_SERVICE
from rostra.errors import BadRequest

MAX_RULES: Final = 16_384
"""The maximum number of rules in all policies of a token together."""
_STRONGEST_FIRST: Final = (Level.DENY, Level.WRITE, Level.LIST, Level.READ)
_IN_CATALOG: Final = (Resource.KEY, Resource.NODE, Resource.OPERATOR, Resource.QUERY, Resource.SERVICE, Resource.SESSION)
_CASELESS: Final = (Resource.NODE, Resource.QUERY, Resource.SERVICE, Resource.SESSION)
_WRITE: Final = Level.WRITE


class Policy(Struct, frozen=True):
    """A list of rules, with the name by which explanations refer to it. If ``datacenters`` is empty, the policy is valid in all."""

    name: str
    rules: Sequence[Rule]
    datacenters: Sequence[str] = ()


class Permissions:
    """The immutable permissions of a token in one datacenter. ``writes_catalog`` is true if it may write everything in the catalog."""

    __slots__ = ("_caseless", "_listable_set", "_managed_nodes", "_scopes", "_visible_sets", "writes_catalog")

    def __init__(self, policies: Iterable[Policy], *, datacenter: str, default: Level) -> None:
        """``default`` is the default policy: ``Level.DENY``, or ``Level.WRITE`` for "allow". Raises ``BadRequest`` if the policies have
        more than ``MAX_RULES`` rules."""
        self._visible_sets: dict[tuple[Resource, ...], str] = {}
        self._listable_set: str | None = None
        self._managed_nodes: str | None = None
        valid = [policy for policy in policies if not policy.datacenters or datacenter in policy.datacenters]
        if (count := sum(len(policy.rules) for policy in valid)) > MAX_RULES:
            raise BadRequest(
                f"the policies of the token contain {count} rules in total, which exceeds the limit of {MAX_RULES}", field="Policies"
            )
        # For each resource, the decisions of all rules with the same name and form (``is_prefix``).
        rules: dict[Resource, dict[tuple[str, bool], list[Decision]]] = {resource: {} for resource in Resource}
        for policy in valid:
            for rule in policy.rules:
                same = rules[rule.resource].setdefault((rule.name, rule.is_prefix), [])
                same.append(Decision(rule.level, policy.name, rule))
        merged = {resource: {key: _strongest(same) for key, same in named.items()} for resource, named in rules.items()}
        merged[Resource.INTENTION] = {key: _intention_decision(same) for key, same in rules[Resource.SERVICE].items()}
        for newer in (Resource.MESH, Resource.PEERING):  # a policy without rules for these newer resources grants them with "operator"
            merged[newer] = merged[newer] or merged[Resource.OPERATOR]
        merged[Resource.INTENTION]["*", False] = _wildcard_intention_decision(Scope(merged[Resource.INTENTION], Decision(default)))
        self._scopes = {
            resource: Scope(named, Decision(Level.DENY if resource is Resource.ACL else default)) for resource, named in merged.items()
        }
        self._caseless = {
            resource: _caseless_scope(merged[resource])
            for resource in _CASELESS
            if any(name and decision.level < _WRITE for (name, _), decision in merged[resource].items())
        }
        """The decisions for case-folded names, for each resource that has a rule which a different letter case could evade."""
        self.writes_catalog = all(self._scopes[resource].allows_all("", Level.WRITE) for resource in _IN_CATALOG)

    def __getitem__(self, resource: Resource) -> Scope:
        """Returns the decisions about the names of a resource. To filter many names, get them once."""
        return self._scopes[resource]

    def allows(self, resource: Resource, level: Level, name: str = "") -> bool:
        """Whether ``level`` is granted on this name. A whole resource, such as ``operator``, has no names."""
        if level is _WRITE and resource in self._caseless:
            return self.decide_write(resource, name).level is _WRITE
        return self._scopes[resource].allows(name, level)

    def decide_write(self, resource: Resource, name: str) -> Decision:
        """Returns the decision on writing this name. A rule that differs only in letter case can forbid the write, but grants nothing."""
        decision = self._scopes[resource].decide(name)
        if (caseless := self._caseless.get(resource)) is not None:
            other = caseless.decide(name.casefold())
            if other.level < decision.level or (other.level is Level.DENY and decision.rule is None):
                return other
        return decision

    def denial_below(self, resource: Resource, prefix: str) -> Rule | None:
        """Returns a deny rule whose name starts with ``prefix`` in any letter case, if there is one."""
        caseless, prefix = self._caseless.get(resource), prefix.casefold()
        rules = () if caseless is None else caseless.rules_below(prefix)
        return next((rule for rule in rules if rule.level is Level.DENY and rule.name.casefold().startswith(prefix)), None)

    def digest(self) -> str:
        """Returns a hash of everything that is granted. Two digests are equal if and only if the permissions decide every check alike,
        whatever their rules are, apart from the letter case of names. It is computed on each call, so the caller should cache it."""
        return self._digest(Resource, Level.WRITE)

    def visible_set(self, *resources: Resource) -> str:
        """Returns a hash of what may be read of these resources. Tokens that differ only in what they may write have the same hash."""
        known = self._visible_sets.get(resources)
        if known is None:
            known = self._visible_sets[resources] = self._digest(resources, Level.READ)
        return known

    def listable_set(self) -> str:
        """Returns a hash of which keys may be listed, or an empty string if every readable key may be listed."""
        if self._listable_set is None:
            levels = (level for _, level in self._scopes[Resource.KEY].summary(Level.LIST))
            self._listable_set = self._digest((Resource.KEY,), Level.LIST) if Level.READ in levels else ""
        return self._listable_set

    def managed_nodes(self) -> str:
        """Returns a hash of the nodes whose check credentials may be read, or an empty string if there are none.

        These are the nodes that may be written. A single node counts only for a runner. Every agent may write its own node, which has no
        such checks, and the tokens of all agents could otherwise not share their views.
        """
        if self._managed_nodes is None:
            summary = self._scopes[Resource.NODE].summary(_WRITE)
            ends = (*(start for start, _ in summary[1:]), None)
            ranges = [(start, end) for (start, level), end in zip(summary, ends, strict=True) if level == _WRITE]
            is_one_node = len(ranges) == 1 and ranges[0][1] == ranges[0][0] + "\0"
            is_agent = is_one_node and not self._scopes[Resource.SERVICE].allows(RUNNER_SERVICE, _WRITE)
            self._managed_nodes = hashlib.blake2b(ascii(ranges).encode(), digest_size=16).hexdigest() if ranges and not is_agent else ""
        return self._managed_nodes

    def _digest(self, resources: Iterable[Resource], highest: Level) -> str:
        """Hashes what is granted on these resources. Levels above ``highest`` count as ``highest``."""
        summaries = [(resource.value, self._scopes[resource].summary(highest)) for resource in sorted(set(resources))]
        # ascii() can represent every string, even one that cannot be encoded, and gives the same result in all versions of Python.
        return hashlib.blake2b(ascii(summaries).encode(), digest_size=16).hexdigest()


def _strongest(same: Iterable[Decision]) -> Decision:
    """Returns the decision that wins among rules with the same name and form."""
    return min(same, key=lambda decision: _STRONGEST_FIRST.index(decision.level))


def _caseless_scope(rules: Mapping[tuple[str, bool], Decision]) -> Scope:
    """Returns the scope for case-folded names, in which a name without a rule is allowed. Unlike ``lower``, ``casefold`` maps a prefix to a
    prefix."""
    folded: dict[tuple[str, bool], list[Decision]] = {}
    for (name, is_prefix), decision in rules.items():
        folded.setdefault((name.casefold(), is_prefix), []).append(decision)
    return Scope({key: _strongest(same) for key, same in folded.items()}, Decision(_WRITE))


def _intention_decision(same: Sequence[Decision]) -> Decision:
    """Derives the decision on intentions from the rules for a service. A rule that sets ``intentions`` beats those that do not, even if
    they deny the service."""
    explicit = [replace(one, level=one.rule.intentions) for one in same if one.rule is not None and one.rule.intentions is not None]
    if explicit:
        return _strongest(explicit)
    service = _strongest(same)
    return replace(service, level=min(service.level, Level.READ))


def _wildcard_intention_decision(intentions: Scope) -> Decision:
    """Decides about an intention for all destinations, "*": writing it needs write on each of them, reading it read on any."""
    lowest, highest = intentions.lowest(""), intentions.highest()
    return lowest if lowest.level is Level.WRITE else replace(highest, level=min(highest.level, Level.READ))
