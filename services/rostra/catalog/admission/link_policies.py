"""Restricts the token of a link to reading nodes and services (docs/design/admission.md#the-providers-record).

A link is another cluster that may read this one, and its *record* is a token. The type ``Link`` is unrelated: it refers to a policy.
"""

import asyncio
from collections.abc import Sequence
from typing import Final

from rostra.catalog.admission.node_policies import Scope, first_forbidden
from rostra.catalog.store.access_tables import AccessTables, access_key, link_name, member_name
from rostra.common.access.levels import Level, Resource
from rostra.common.access.rules import Rule, read_rules
from rostra.common.loop.time_slices import in_slices
from rostra.common.model.access import AccessRecord, Link, Policy, Token
from rostra.errors import BadRequest


def _is_read_only(rule: Rule) -> bool:
    return rule.resource in (Resource.NODE, Resource.SERVICE) and rule.level <= Level.READ and rule.intentions is not Level.WRITE


LINK_SCOPE: Final = Scope("a link", "rules that read or deny nodes and services", _is_read_only)


async def link_tokens(access: AccessTables) -> list[Token]:
    """Returns the records and the invitations of all inbound links."""
    return [token async for token in in_slices(list(access.tokens)) if token.is_link or token.invited_link]


def is_pending(token: Token, now_ns: int) -> bool:
    """Whether the token is an invitation that is unused and has not expired."""
    return token.invitation is not None and not token.invitation.uses and not token.is_expired(now_ns)


async def refuse_widening(access: AccessTables, changed: AccessRecord, now_ns: int) -> None:
    """Raises ``BadRequest`` if writing this record could give a link permissions outside ``LINK_SCOPE``."""
    if isinstance(changed, Token):
        old = access.tokens.get(access_key(changed))
        if changed.invited_link or (old is not None and old.invited_link):
            raise BadRequest("AccessorID: a link invitation cannot be edited; replace it with rostra link invite", field="AccessorID")
        if old is not None and old.is_link:
            advice = f"change its policies with rostra node grant {member_name(old)}"
            raise BadRequest(f"AccessorID: the token of a link cannot be edited; {advice}", field="AccessorID")
    elif isinstance(changed, Policy) and changed.id:
        policy = Link(access_key(changed))
        active = (token for token in await link_tokens(access) if token.is_link or is_pending(token, now_ns))
        name = next((link_name(token) for token in active if policy in (*token.policies, *token.offered_policies)), "")
        if name and (rule := await first_forbidden(changed, LINK_SCOPE)) is not None:
            raise BadRequest(
                f"Rules: the link {name} uses this policy, so it may contain only {LINK_SCOPE.rules}, not {rule}", field="Rules"
            )


async def visibility_warnings(policies: Sequence[Policy], datacenter: str) -> tuple[str, ...]:
    """Returns warnings if the policies reveal no instance. Seeing one requires read access to both its node and its service."""
    valid = [policy for policy in policies if not policy.datacenters or datacenter in policy.datacenters]
    rules = await asyncio.to_thread(lambda: [rule for policy in valid for rule in read_rules(policy.rules).rules])
    denied = {(rule.resource, rule.name, rule.is_prefix) for rule in rules if rule.level is Level.DENY}
    readable = {rule.resource for rule in rules if (rule.resource, rule.name, rule.is_prefix) not in denied}
    examples = {Resource.NODE: 'node_prefix ""', Resource.SERVICE: 'service "web"'}
    return tuple(
        f"the policies do not allow reading any {resource}, so the link will show no instances: "
        f'add a rule such as {example} {{ policy = "read" }}'
        for resource, example in examples.items()
        if resource not in readable
    )
