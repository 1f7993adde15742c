"""Restricts the policies on an admitted node's own token to rules about services.

That token is stored on the node's disk, so anyone who takes the machine gets its permissions.

A service defined in a file needs ``service:write``, and a token in that file is another secret to distribute. All services on a machine
share the permissions of the node's token.
"""

import asyncio
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from rostra.catalog.store.access_tables import AccessTables, member_name
from rostra.common.access.levels import Resource
from rostra.common.access.rules import Rule, read_rules
from rostra.common.loop.time_slices import in_slices
from rostra.common.model.access import Link, Policy
from rostra.errors import BadRequest

MAX_POLICIES: Final = 16


class Scope(NamedTuple):
    """The rules that a kind of member may get. ``holder`` and ``rules`` describe it in errors."""

    holder: str
    rules: str
    allows: Callable[[Rule], bool]


NODE_SCOPE: Final = Scope("a node", "rules for services", lambda rule: rule.resource is Resource.SERVICE)


async def checked_links(access: AccessTables, wanted: Sequence[Link], scope: Scope = NODE_SCOPE) -> tuple[Link, ...]:
    """Resolves policy references to IDs, without duplicates. Raises ``BadRequest`` unless each names a policy within the scope."""
    if len(wanted) > MAX_POLICIES:
        raise BadRequest(f"Policies: {scope.holder} can have at most {MAX_POLICIES} policies", field="Policies")
    found: dict[Link, None] = {}
    for link in wanted:
        policy = access.policies.get(link.id.lower()) if link.id else access.policies.find(link.name.lower())
        if policy is None:
            named = f'ID "{link.id[:128]}"' if link.id else f'name "{link.name[:128]}"'
            raise BadRequest(f"Policies: no policy has the {named}; rostra acl policy list shows them", field="Policies")
        if (rule := await first_forbidden(policy, scope)) is not None:
            raise BadRequest(
                f'Policies: {scope.holder} may be granted only {scope.rules}, but "{policy.name}" contains {rule}', field="Policies"
            )
        found[Link(policy.id)] = None
    return tuple(found)


async def widening_warnings(access: AccessTables, changed: Policy) -> list[str]:
    """Returns a warning if nodes have or will get this policy, and it now has rules about more than services."""
    link = Link(changed.id.lower())
    async for token in in_slices(list(access.tokens) if changed.id else []):
        if token.is_link or token.invited_link:
            continue
        if link in token.offered_policies or (link in token.policies and member_name(token)):
            rule = await first_forbidden(changed, NODE_SCOPE)
            return [] if rule is None else [f"nodes or invitations use this policy, so anyone who compromises such a machine gains {rule}"]
    return []


async def first_forbidden(policy: Policy, scope: Scope) -> Rule | None:
    """Returns the first rule outside the scope."""
    read = await asyncio.to_thread(read_rules, policy.rules)
    return next((rule for rule in read.rules if not scope.allows(rule)), None)
