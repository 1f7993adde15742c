"""Finds everything that could obtain a new cluster secret, for ``rostra rotate all`` (docs/design/admission.md#compromised-servers).

These *holders* are the members and invitations, and the tokens and auth methods whose permissions reveal secrets. A member's *record* is
its token. An *edge* is a DNS or gateway process without a node. ``is_link`` marks another cluster that reads this one; elsewhere, a *link*
is a reference from a token or role to a policy or role.
"""

import asyncio
import time
from collections.abc import Iterator, Sequence, Set
from typing import Final

from rostra.catalog.admission.invitations import changes_left
from rostra.catalog.cluster.admitted import matches_records, membership_of
from rostra.catalog.cluster.member_tracker import MemberTracker
from rostra.catalog.store.access_tables import AccessTables, member_name
from rostra.catalog.store.store import Store, fold
from rostra.common.access.identities import TEMPLATES
from rostra.common.access.levels import Level, Resource
from rostra.common.access.rules import read_rules
from rostra.common.loop.time_slices import in_slices
from rostra.common.model.access import ANONYMOUS_TOKEN, BindingRule, Role, Token
from rostra.common.model.members import MemberStatus
from rostra.common.role_clients.consensus import RaftMember
from rostra.common.role_clients.secrets import Holder
from rostra.errors import BadRequest

_REVEALING: Final = {(Resource.ACL, Level.WRITE), (Resource.KEYRING, Level.READ), (Resource.KEYRING, Level.WRITE)}


def member_holders(store: Store, tracker: MemberTracker, peers: Sequence[RaftMember]) -> Iterator[Holder]:
    """Yields the admitted nodes, and the Raft members that are not admitted as servers."""
    servers = set()
    for key in sorted(store.access.tokens.members):
        record, node = store.access.member(key), store.nodes.get(key)
        assert record is not None
        name, known = member_name(record), membership_of(store, record)
        member = tracker.members.get(name)
        has_name_conflict = any(fold(each.node_name) == key and (node is None or fold(each.node_id) != fold(node.id)) for each in peers)
        is_alive = member is not None and member.status is MemberStatus.ALIVE and matches_records(store, member) and not has_name_conflict
        if known.is_server:
            servers.add(key)
        address = known.address if node is None else node.address
        kind = "server" if known.is_server else "client"
        yield Holder(kind, name, address, record.create_index, is_alive, is_edge=known.is_edge, is_link=known.is_link)
    yield from (Holder("server", each.node_name, "in Raft, but not admitted") for each in peers if fold(each.node_name) not in servers)


async def access_holders(access: AccessTables, caller: str) -> list[Holder]:
    """Returns the invitations, and the tokens and auth methods with acl:write or keyring:read, except the caller's own token.

    One policy with such a permission is enough, because another policy that denies it can be deleted. The kind "rights" stands for the
    permissions of the anonymous token or of a node's token, which cannot be deleted. ``changes_left`` is the number of further CA rotations
    that an invitation survives.
    """
    texts = {**TEMPLATES, **{key: each.rules for key, each in access.policies.items()}}
    privileged = await asyncio.to_thread(lambda: {key for key, text in texts.items() if _reveals(text)})
    privileged |= {key for key, role in access.roles.items() if _links_to(role, privileged)}
    secrets, now_ns, found = access.cluster_secrets, time.time_ns(), []
    assert secrets is not None
    async for token in in_slices(list(access.tokens)):
        if token.accessor_id == caller or token.is_expired(now_ns):
            continue
        is_built_in = token.accessor_id == ANONYMOUS_TOKEN or (
            bool(token.node_identities) and bool(member_name(token)) and not token.is_link
        )
        if token.invitation is not None and not is_built_in:
            remaining = changes_left(token, secrets)
            found.append(
                Holder("invitation", token.accessor_id, token.description, changes_left=remaining, is_edge=token.invitation.for_edges)
            )
        elif token.invitation is not None or _links_to(token, privileged):
            found.append(Holder("rights" if is_built_in else "token", token.accessor_id, token.name or token.description))
    for key, method in access.auth_methods.items():
        if rules := [each for each in access.binding_rules if each.auth_method.lower() == key and _binds_to(each, access, privileged)]:
            index = max(method.modify_index, *(each.modify_index for each in rules))
            found.append(Holder("auth method", method.name, method.type, index))
    return found


def _reveals(rules: str) -> bool:
    try:
        return any((rule.resource, rule.level) in _REVEALING for rule in read_rules(rules).rules)
    except BadRequest:  # such a policy grants nothing
        return False


def _links_to(holder: Token | Role, privileged: Set[str]) -> bool:
    links = (*holder.policies, *(holder.roles if isinstance(holder, Token) else ()))
    return any(link.id.lower() in privileged for link in links) or any(each.template in privileged for each in holder.templated_policies)


def _binds_to(rule: BindingRule, access: AccessTables, privileged: Set[str]) -> bool:
    """Whether the binding rule can grant a privileged policy or role. A name with a variable can match any name."""
    if rule.bind_type not in ("role", "policy"):
        return rule.bind_type == "templated-policy" and rule.bind_name in privileged
    name = rule.bind_name.lower()
    record = access.roles.find(name) if rule.bind_type == "role" else access.policies.find(name)
    return "${" in name or (record is not None and record.id.lower() in privileged)
