"""Keeps a restore from changing who is trusted in a secure cluster, in which nodes must be admitted (docs/design/admission.md#restore).

The current members, invitations and administrators' permissions survive the restore, and revoked ones do not come back. Members and
invitations are stored as tokens. A link is a reference from a token or role to a policy or role. In this module, ``store`` and ``saved``
hold the file's records and are modified in place. A *revived* record is one that the operator has explicitly requested back from the file.

This is part of the state machine, so it must be deterministic (see ``state``). It runs when the last part of the restore is applied, and
reads only the two stores and that part. It therefore sees every admission and removal up to that entry, and needs no state in a Raft
snapshot.
"""

import copy
import enum
from collections.abc import Iterable, Mapping
from typing import Any, Final

from msgspec.structs import replace

from rostra.catalog.core.access_commands import with_ancestors
from rostra.catalog.core.link_commands import keep_links
from rostra.catalog.core.registrations import deregister
from rostra.catalog.store.access_tables import SINGLETON_KEY, AccessTable, AccessTables, member_name
from rostra.catalog.store.moment import Moment
from rostra.catalog.store.store import Store, fold
from rostra.catalog.store.undo import Journal
from rostra.common.model.access import ANONYMOUS_TOKEN, MANAGEMENT_POLICY, RESERVED, Policy, Role, Token, digest
from rostra.common.model.admission import ClusterSecrets
from rostra.common.model.catalog import SERF_HEALTH, Check, Deregistration, Node, RestoreTerms, Revived
from rostra.errors import Conflict

MAX_NAME_PREFIX: Final = 90
"""Characters kept of a name when a hyphen and an ID are appended, so that the result stays within 128 characters."""


class BackupOrigin(enum.Enum):
    """The cluster that saved a backup file."""

    THIS = enum.auto()
    """This cluster, or one that it has already been restored from."""
    LOST = enum.auto()
    """A cluster with the same CA, whose log was lost."""
    OTHER = enum.auto()
    """An unrelated cluster."""


def origin_of(terms: RestoreTerms, cluster_secrets: ClusterSecrets) -> BackupOrigin:
    """Returns the origin of the file that ``terms`` describes. ``cluster_secrets`` are those of the cluster that is restoring it."""
    if terms.cluster and terms.cluster in (terms.own_cluster, *cluster_secrets.ancestors):
        return BackupOrigin.THIS
    return BackupOrigin.LOST if terms.authority in (cluster_secrets.authority, *cluster_secrets.former_authorities) else BackupOrigin.OTHER


def is_admission(token: Token) -> bool:
    """Whether the token is a member or an invitation."""
    return token.invitation is not None or bool(member_name(token))


def is_management(token: Token, roles: Mapping[str, Role] | AccessTable[Role]) -> bool:
    """Whether the token has the management policy, directly or through one of ``roles``."""
    holders: list[Token | Role | None] = [token, *(roles.get(link.id.lower()) for link in token.roles)]
    return any(link.id == MANAGEMENT_POLICY for holder in holders if holder is not None for link in holder.policies)


def keep_trust(store: Store, current_store: Store, moment: Moment, terms: RestoreTerms) -> None:
    """Merges the current members, tokens and permissions into ``store``, which has the file's records. Raises ``Conflict``.

    The caller must invalidate the sessions of the nodes that this removes. ``terms`` names the file's cluster and CA, the token that
    started the restore, and what to revive.
    """
    secrets = current_store.access.secrets.get(SINGLETON_KEY)
    if secrets is None:
        raise Conflict("the leader has not stored the cluster secrets yet: try again")
    origin = origin_of(terms, secrets.cluster_secrets)
    if origin is BackupOrigin.LOST:
        cluster_secrets = with_ancestors(secrets.cluster_secrets, (*terms.ancestors, terms.cluster))
        store.access.secrets.set(SINGLETON_KEY, replace(secrets, cluster_secrets=cluster_secrets, modify_index=moment.index))
    # The links here are of another kind: this cluster's connections to the other clusters that it reads.
    keep_links(store, current_store, is_recovery=origin is BackupOrigin.LOST)
    names = _member_names(current_store.access, store.access)
    saved_members = _members(store.access, names)
    kept_tokens = _tokens_to_keep(store.access, current_store.access, names, origin, terms.caller)
    _filter_tokens(store.access, current_store.access, kept_tokens, moment, origin, revives=terms.revives_tokens)
    current, revived_roles = (
        _with_revived(store.access, current_store.access, terms.revived, moment) if terms.revived else (current_store.access, {})
    )
    if origin is BackupOrigin.THIS:
        _filter_grants(store.access, current, moment, revives=terms.revives_tokens)
    _keep_tokens(store.access, current, kept_tokens, moment)
    for key, role in revived_roles.items():
        if key in store.access.roles:  # including its links to deleted policies, which are restored too
            store.access.roles.set(key, role)
    if (bootstrap := current_store.access.bootstraps.get(SINGLETON_KEY)) is not None:
        store.access.bootstraps.set(SINGLETON_KEY, bootstrap)
    _keep_nodes(store, current_store, _members(store.access, names), saved_members)


def _member_names(*accesses: AccessTables) -> dict[str, str]:
    """Returns the lowercase name of each member, by token key. Finding a name costs a hash, so it is done only once per token."""
    names: dict[str, str] = {}
    for access in accesses:
        names |= {key: fold(name) for key, token in access.tokens.items() if key not in names and (name := member_name(token))}
    return names


def _members(access: AccessTables, names: Mapping[str, str]) -> dict[str, str]:
    """Returns each member's token secret, by lowercase name."""
    return {names[key]: token.secret_id for key, token in access.tokens.items() if key in names}


def _tokens_to_keep(
    saved: AccessTables, current: AccessTables, members: Mapping[str, str], origin: BackupOrigin, caller: str
) -> dict[str, Token]:
    """Returns the current tokens that survive the restore unchanged.

    Every cluster has its own anonymous token, so one from another log does not count as the same token. The successor of a saved token
    does count.
    """

    def is_kept(key: str, token: Token) -> bool:
        if key in members or token.invitation is not None or key == caller.lower() or is_management(token, current.roles):
            return True
        if key == ANONYMOUS_TOKEN:
            return origin is BackupOrigin.THIS or key not in saved.tokens
        return key in saved.tokens or any(
            saved.tokens.find(each) is not None for each in (digest(token.secret_id), *token.replaced_digests)
        )

    return {key: token for key, token in current.tokens.items() if is_kept(key, token)}


def _filter_tokens(
    saved: AccessTables, current: AccessTables, kept_tokens: Mapping[str, Token], moment: Moment, origin: BackupOrigin, *, revives: bool
) -> None:
    """Removes those of the file's tokens that must not be restored."""
    taken = {token.secret_id for token in kept_tokens.values()}

    def is_restored(token: Token) -> bool:
        if token.secret_id in taken:
            return False
        if origin is BackupOrigin.THIS:
            return revives and not (is_admission(token) or is_management(token, saved.roles) or is_management(token, current.roles))
        return origin is BackupOrigin.LOST or not is_admission(token)

    for key, token in [each for each in saved.tokens.items() if each[0] not in kept_tokens]:
        if not is_restored(token):
            saved.tokens.set(key, None)
        elif token.membership is not None:  # the lost log's timestamps and version numbers of the secrets (epochs) mean nothing in this one
            saved.tokens.set(key, replace(token, membership=replace(token.membership, seen_ns=moment.time_ns, epoch=0)))


def _with_revived(saved: AccessTables, current: AccessTables, revived: Revived, moment: Moment) -> tuple[AccessTables, dict[str, Role]]:
    """Returns a copy of the current tables in which the records named in ``revived`` are as in the file. Also returns the revived roles."""
    wanted, scratch = copy.copy(current), AccessTables(Journal())
    wanted.policies, wanted.roles = _copy_into(scratch.policies, current.policies), _copy_into(scratch.roles, current.roles)
    wanted.auth_methods = _copy_into(scratch.auth_methods, current.auth_methods)
    wanted.binding_rules = _copy_into(scratch.binding_rules, current.binding_rules)
    _put_named(wanted.policies, _revived_named(saved.policies, current.policies, revived.policies, moment), moment)
    _put_named(wanted.roles, roles := _revived_named(saved.roles, current.roles, revived.roles, moment), moment)
    for key in revived.auth_methods:
        if (method := saved.auth_methods.get(key)) is not None:
            wanted.auth_methods.set(key, replace(method, modify_index=moment.index))
    for key in revived.binding_rules:
        if (rule := saved.binding_rules.get(key)) is not None and rule.auth_method.lower() in wanted.auth_methods:
            wanted.binding_rules.set(key, replace(rule, modify_index=moment.index))
    return wanted, roles


def _copy_into(empty: AccessTable[Any], source: AccessTable[Any]) -> AccessTable[Any]:
    for key, record in source.items():
        empty.set(key, record)
    return empty


def _revived_named[PolicyOrRole: (Policy, Role)](
    saved: AccessTable[PolicyOrRole], current: AccessTable[PolicyOrRole], keys: Iterable[str], moment: Moment
) -> dict[str, PolicyOrRole]:
    """Returns the file's records with these keys. One that was deleted and recreated gets the new ID, because the current links refer to
    that."""
    found = {}
    for key in keys:
        if (record := saved.get(key)) is not None:
            successor = current.get(key) or current.find(record.name.lower()) or record
            found[successor.id.lower()] = replace(record, id=successor.id, create_index=successor.create_index, modify_index=moment.index)
    return found


def _filter_grants(saved: AccessTables, current: AccessTables, moment: Moment, *, revives: bool) -> None:
    """For a backup of this cluster, replaces the file's roles, auth methods, binding rules and policies by their current versions.

    Those that have been deleted since stay deleted, unless ``revives`` is set. A deleted policy is always restored, because it grants
    nothing until something links to it.
    """
    tables: tuple[tuple[AccessTable[Any], AccessTable[Any]], ...] = (
        (saved.roles, current.roles),
        (saved.auth_methods, current.auth_methods),
        (saved.binding_rules, current.binding_rules),
    )
    for table, current_table in tables:
        for key, _ in list(table.items()):
            if key in current_table or not revives:
                table.set(key, current_table.get(key))
    roles = {key: _without_dead_links(role, current, moment) for key, role in current.roles.items() if key in saved.roles}
    _put_named(saved.roles, roles, moment)
    linked = {link.id.lower() for role in roles.values() for link in role.policies}
    _put_named(saved.policies, {key: policy for key, policy in current.policies.items() if key in saved.policies or key in linked}, moment)


def _keep_tokens(saved: AccessTables, current: AccessTables, kept_tokens: Mapping[str, Token], moment: Moment) -> None:
    """Stores the surviving tokens with their current roles and policies, and the built-in policies."""
    for key, token in kept_tokens.items():
        if _needs_update(saved.tokens.get(key), kept := _without_dead_links(token, current, moment)):
            saved.tokens.set(key, kept)
    linked = {link.id.lower() for token in kept_tokens.values() for link in token.roles}
    roles = {key: _without_dead_links(role, current, moment) for key, role in current.roles.items() if key in linked}
    _put_named(saved.roles, roles, moment)
    holders: list[Token | Role] = [*kept_tokens.values(), *roles.values()]
    linked = {link.id.lower() for holder in holders for link in holder.policies}
    linked |= {link.id.lower() for token in kept_tokens.values() for link in token.offered_policies}
    _put_named(
        saved.policies, {key: policy for key, policy in current.policies.items() if key in linked or key.startswith(RESERVED)}, moment
    )


def _without_dead_links[TokenOrRole: (Token, Role)](record: TokenOrRole, current: AccessTables, moment: Moment) -> TokenOrRole:
    """Returns the record without its links to deleted policies and roles. They would grant permissions again if the file restored their
    targets."""
    cleaned = replace(record, policies=tuple(link for link in record.policies if link.id.lower() in current.policies))
    if isinstance(cleaned, Token):
        cleaned = replace(cleaned, roles=tuple(link for link in cleaned.roles if link.id.lower() in current.roles))
        if cleaned.invitation is not None:
            offered = tuple(link for link in cleaned.offered_policies if link.id.lower() in current.policies)
            cleaned = replace(cleaned, invitation=replace(cleaned.invitation, policies=offered))
    return record if cleaned == record else replace(cleaned, modify_index=moment.index)


def _put_named[PolicyOrRole: (Policy, Role)](table: AccessTable[PolicyOrRole], kept: Mapping[str, PolicyOrRole], moment: Moment) -> None:
    """Stores current policies or roles in the table. Any other record with one of their names gets its ID appended to its name."""
    names = {record.name.lower() for record in kept.values()}
    for key, record in [each for each in table.items() if each[0] not in kept and each[1].name.lower() in names]:
        table.set(key, replace(record, name=f"{record.name[:MAX_NAME_PREFIX]}-{key}", modify_index=moment.index))
    for key, record in kept.items():
        table.set(key, record)


def _keep_nodes(store: Store, current_store: Store, members: Mapping[str, str], saved_members: Mapping[str, str]) -> None:
    """Removes the file's agent nodes that are no longer members, or whose name now belongs to another machine.

    A member keeps its current node and ``serfHealth``; its agent registers the rest again. ``saved_members`` are the members in the file.
    """
    serf = fold(SERF_HEALTH)
    known = {name: node for name, node in current_store.nodes.items() if name in members}
    taken_ids = {fold(node.id) for node in known.values() if node.id}

    def is_restored(name: str, node_id: str) -> bool:
        if name in known:
            return fold(known[name].id) == node_id
        if name in saved_members or (name, serf) in store.checks:
            return name in members and members[name] == saved_members.get(name) and node_id not in taken_ids
        return node_id not in taken_ids

    for name in [name for name, node in store.nodes.items() if not is_restored(name, fold(node.id))]:
        deregister(store, Deregistration(name))
    for name, node in known.items():
        if _needs_update(store.nodes.get(name), node):
            store.set_node(name, node)
        if (health := current_store.checks.get((name, serf))) is not None and _needs_update(store.checks.get((name, serf)), health):
            store.set_check((name, serf), health)


def _needs_update[KeptRecord: (Token, Node, Check)](staged: KeptRecord | None, kept: KeptRecord) -> bool:
    """Whether ``kept`` must replace the staged record. Most are the same as in the file, and comparing is much faster than storing."""
    return staged is None or staged.modify_index < kept.modify_index or replace(staged, modify_index=kept.modify_index) != kept
