"""The policies that a node's own token may get: only such about services (docs/design/admission.md#policies-of-nodes)."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final

from rostra.catalog.store.access_tables import AccessTables, member_name
from rostra.common.access.levels import Resource
from rostra.common.access.rules import Rule, read_rules
from rostra.common.model.access import Link, Policy
from rostra.common.rpc.time_slices import in_slices
from rostra.errors import BadRequest

MAX_POLICIES: Final = 16


async def checked_links(access: AccessTables, wanted: Sequence[Link]) -> tuple[Link, ...]:
    """Returns the links by ID, without repetitions. Raises ``BadRequest`` unless each names a policy that is only about services."""
    if len(wanted) > MAX_POLICIES:
        raise BadRequest(f"Policies: a node can get at most {MAX_POLICIES}", field="Policies")
    found: dict[Link, None] = {}
    for link in wanted:
        policy = access.policies.get(link.id.lower()) if link.id else access.policies.find(link.name.lower())
        if policy is None:
            named = f'ID "{link.id[:128]}"' if link.id else f'name "{link.name[:128]}"'
            raise BadRequest(f"Policies: no policy has the {named}; rostra acl policy list shows them", field="Policies")
        if (rule := await _other_rule(policy)) is not None:
            raise BadRequest(f'Policies: a node may get only rules for services, but "{policy.name}" has {rule}', field="Policies")
        found[Link(policy.id)] = None
    return tuple(found)


async def widening_warnings(access: AccessTables, changed: Policy) -> list[str]:
    """Warns if nodes have or will get this policy, and it is no longer only about services."""
    link = Link(changed.id.lower())
    async for token in in_slices(list(access.tokens) if changed.id else []):
        if link in token.offered_policies or (link in token.policies and member_name(token)):
            rule = await _other_rule(changed)
            return [] if rule is None else [f"nodes or invitations have this policy, so anyone who takes such a machine gets {rule}"]
    return []


async def _other_rule(policy: Policy) -> Rule | None:
    """The first rule that is not about services."""
    read = await asyncio.to_thread(read_rules, policy.rules)
    return next((rule for rule in read.rules if rule.resource is not Resource.SERVICE), None)
