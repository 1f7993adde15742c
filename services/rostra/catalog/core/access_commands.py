"""Applies the commands that change ACL records, node admissions and the cluster secrets.

This is part of the state machine, so it must be deterministic (see ``state``). ``moment`` is the index and time of the log entry.

Only conditions that depend on the state are checked here: names and secrets are unique, links refer to existing policies and roles, and
some fields are immutable. The error texts are those of Consul 1.8.7. The caller's permissions are checked before the command enters the
log. A *link* is a reference from a token or role to a policy or role. A record's ``origin`` is set if it was replicated from the primary
datacenter.
"""

from collections.abc import Iterable
from typing import Final

from msgspec.structs import replace

from rostra.catalog.store.access_tables import SINGLETON_KEY, access_key, kind_of, member_name
from rostra.catalog.store.moment import Moment
from rostra.catalog.store.store import Store
from rostra.common.model.access import (
    ANONYMOUS_SECRET,
    ANONYMOUS_TOKEN,
    MANAGEMENT_POLICY,
    AccessKind,
    AdmitNode,
    AuthMethod,
    BeginAccess,
    BindingRule,
    Bootstrap,
    Copied,
    Link,
    NoteMember,
    Policy,
    Role,
    Secrets,
    SetAccess,
    SetSecrets,
    Token,
    digest,
)
from rostra.common.model.admission import ClusterSecrets, SecretDates
from rostra.common.model.token_replacement import MAX_REPLACED
from rostra.errors import BadRequest, Conflict, NotFound, PermissionDenied, UnknownToken

MAX_EXPIRED: Final = 1024
"""Maximum number of expired tokens that one command removes. That takes a few milliseconds."""

MANAGEMENT_RULES: Final = """\
acl = "write"
keyring = "write"
operator = "write"
agent_prefix "" { policy = "write" }
event_prefix "" { policy = "write" }
key_prefix "" { policy = "write" }
node_prefix "" { policy = "write" }
query_prefix "" { policy = "write" }
service_prefix "" {
  policy = "write"
  intentions = "write"
}
session_prefix "" { policy = "write" }
"""


def set_access(store: Store, moment: Moment, command: SetAccess) -> None:
    """Creates or replaces a record."""
    create_built_in(store, moment)
    record, key = command.record, access_key(command.record)
    match record:
        case Policy(origin=origin) | Role(origin=origin) | Token(origin=origin) if origin:
            _set_replicated(store, moment, record, key)
        case Policy():
            old = store.access.policies.get(key)
            _check_named(record, old, store.access.policies.find(record.name.lower()), command.create, "policy")
            _check_management(record, old)
            store.access.policies.set(key, _with_indexes(moment, record, old))
        case Role():
            old_role = store.access.roles.get(key)
            _check_named(record, old_role, store.access.roles.find(record.name.lower()), command.create, "role")
            _check_links(store, record)
            store.access.roles.set(key, _with_indexes(moment, record, old_role))
        case Token():
            old_token = store.access.tokens.get(key)
            token = _new_token(store, record) if command.create else _changed_token(store, record, old_token)
            _check_links(store, token)
            store.access.tokens.set(key, _with_indexes(moment, token, old_token))
        case AuthMethod():
            old_method = store.access.auth_methods.get(key)
            if old_method is not None and old_method.type != record.type:
                raise BadRequest("the Type field of an Auth Method is immutable", field="Type")
            store.access.auth_methods.set(key, _with_indexes(moment, record, old_method))
        case BindingRule():
            old_rule = store.access.binding_rules.get(key)
            _check_binding_rule(store, record, old_rule, command.create)
            store.access.binding_rules.set(key, _with_indexes(moment, record, old_rule))


def _set_replicated(store: Store, moment: Moment, copy: Copied, key: str) -> None:
    """Stores a record replicated from the primary datacenter, which has validated it. A local record with the same name or secret is
    deleted."""
    table = store.access.by_kind[kind_of(copy)]
    conflicting = table.conflicting(key, copy)
    if conflicting is not None and not conflicting.origin:
        table.set(access_key(conflicting), None)
    old = table.get(key)
    table.set(key, replace(copy, create_index=moment.index if old is None else old.create_index, modify_index=moment.index))


def remove_access(store: Store, kind: AccessKind, record_id: str) -> None:
    """Removes a record, if it exists. Links to it remain, but have no effect."""
    access, key = store.access, record_id.lower()
    if kind is AccessKind.POLICY and key == MANAGEMENT_POLICY:
        raise BadRequest("Delete operation not permitted on the builtin global-management policy", field="ID")
    if kind is AccessKind.TOKEN and key == ANONYMOUS_TOKEN:
        raise BadRequest("Delete operation not permitted on the anonymous token", field="AccessorID")
    if key not in access.by_kind[kind]:
        return
    access.by_kind[kind].set(key, None)
    if kind is AccessKind.AUTH_METHOD:
        for rule in [each for each in access.binding_rules if each.auth_method.lower() == key]:
            access.binding_rules.set(access_key(rule), None)
        for token in [each for each in access.tokens if each.auth_method.lower() == key and not each.origin]:
            access.tokens.set(access_key(token), None)


def bootstrap_access(store: Store, moment: Moment, command: BeginAccess) -> None:
    """Bootstraps ACLs: creates the built-in records, and the command's management token if that is permitted. A ``configured`` token comes
    from the server's settings, and is created even after an earlier bootstrap."""
    access, token = store.access, command.token
    bootstrap = access.bootstraps.get(SINGLETON_KEY)
    if token is not None and not command.configured:
        check_bootstrap(store, command.reset_index)
    create_built_in(store, moment)
    if token is None or (command.configured and access.tokens.find(digest(token.secret_id)) is not None):
        return
    token = replace(_new_token(store, token), policies=(Link(MANAGEMENT_POLICY),), create_time_ns=moment.time_ns)
    access.tokens.set(access_key(token), _with_indexes(moment, token, None))
    access.bootstraps.set(SINGLETON_KEY, _with_indexes(moment, Bootstrap(token.accessor_id), bootstrap))


def check_bootstrap(store: Store, reset_index: int) -> None:
    """Raises an error if ACLs have already been bootstrapped, unless ``reset_index`` permits another bootstrap."""
    bootstrap = store.access.bootstraps.get(SINGLETON_KEY)
    if bootstrap is None or reset_index == bootstrap.modify_index:
        return
    if reset_index:
        wrong = f"specified {reset_index}, reset index: {bootstrap.modify_index}"
        raise BadRequest(f"Invalid bootstrap reset index ({wrong})", field="reset_index")
    raise PermissionDenied(f"Permission denied: ACL bootstrap no longer allowed (reset index: {bootstrap.modify_index})")


def create_built_in(store: Store, moment: Moment) -> None:
    """Creates the management policy and the anonymous token if they are missing. They precede all other records, so their names cannot be
    taken."""
    access = store.access
    if MANAGEMENT_POLICY not in access.policies:
        policy = Policy(MANAGEMENT_POLICY, "global-management", "Grants every right", MANAGEMENT_RULES)
        access.policies.set(MANAGEMENT_POLICY, _with_indexes(moment, policy, None))
    if ANONYMOUS_TOKEN not in access.tokens:
        anonymous = Token(ANONYMOUS_TOKEN, ANONYMOUS_SECRET, "Anonymous Token", create_time_ns=moment.time_ns)
        access.tokens.set(ANONYMOUS_TOKEN, _with_indexes(moment, anonymous, None))


def expire_tokens(store: Store, moment: Moment) -> None:
    """Removes the tokens that have expired, at most ``MAX_EXPIRED``. Only stored logs have this command."""
    for key in store.access.tokens.expired(moment.time_ns, MAX_EXPIRED):
        store.access.tokens.set(key, None)


def admit_node(store: Store, moment: Moment, command: AdmitNode) -> None:
    """Admits a node to a secure cluster: atomically stores its token and counts the use of its invitation."""
    create_built_in(store, moment)
    tokens, key, date_ns = store.access.tokens, access_key(command.token), command.date_ns or moment.time_ns
    old = tokens.get(key)
    if (old.modify_index if old is not None else 0) != command.replaced_index:
        raise Conflict("another machine was concurrently admitted with this node name")
    if command.invitation_id:
        invited = tokens.get(command.invitation_id)
        if invited is None or (terms := invited.invitation) is None or invited.is_expired(date_ns):
            raise PermissionDenied("the invitation has just expired or been revoked")
        if 0 < terms.max_uses <= terms.uses:
            raise PermissionDenied(f"the invitation is used up: it has admitted {terms.uses} of {terms.max_uses} machines")
        tokens.set(command.invitation_id, _with_indexes(moment, replace(invited, invitation=replace(terms, uses=terms.uses + 1)), invited))
    tokens.set(key, None)
    token = replace(_new_token(store, command.token), create_time_ns=date_ns)
    if token.membership is not None:
        token = replace(token, membership=replace(token.membership, seen_ns=moment.time_ns))
    tokens.set(key, _with_indexes(moment, token, None))


def note_member(store: Store, moment: Moment, command: NoteMember) -> None:
    """Records an admitted node's periodic report in its token. Raises ``UnknownToken`` if the node has been removed in the meantime."""
    token = store.access.tokens.get(command.accessor_id)
    if token is None or token.create_index != command.create_index:
        raise UnknownToken()
    noted = replace(token, membership=replace(command.membership, seen_ns=moment.time_ns))
    store.access.tokens.set(command.accessor_id, _with_indexes(moment, noted, token))


def set_secrets(store: Store, moment: Moment, command: SetSecrets) -> None:
    """Stores the cluster secrets (``command.cluster_secrets``: the CA and the gossip keys), whose epoch (version number) must be one above
    the current one.

    The first secrets may have any epoch, because they can come from a backup. The stored ancestors (clusters whose backups were restored
    here) are always preserved: a restore adds them without a new epoch, so the command may lack them.
    """
    old = store.access.secrets.get(SINGLETON_KEY)
    if old is not None and command.cluster_secrets.epoch != old.cluster_secrets.epoch + 1:
        raise Conflict("the cluster secrets were changed by another request")
    cluster_secrets = command.cluster_secrets if old is None else with_ancestors(command.cluster_secrets, old.cluster_secrets.ancestors)
    dates = (
        SecretDates(first_ns=moment.date_ns)
        if old is None
        else old.dates.after_change(old.cluster_secrets, cluster_secrets, moment.date_ns)
    )
    store.access.secrets.set(
        SINGLETON_KEY, _with_indexes(moment, Secrets(cluster_secrets, since_ns=old.since_ns if old else moment.time_ns, dates=dates), old)
    )


def with_ancestors(cluster_secrets: ClusterSecrets, clusters: Iterable[str]) -> ClusterSecrets:
    """Returns the secrets with these clusters added to their ancestors."""
    return replace(cluster_secrets, ancestors=tuple(dict.fromkeys(filter(None, (*cluster_secrets.ancestors, *clusters)))))


def _with_indexes[R: (Policy, Role, Token, AuthMethod, BindingRule, Bootstrap, Secrets)](moment: Moment, record: R, old: R | None) -> R:
    """Returns the record with the create and modify indexes of a write at ``moment``."""
    return replace(record, create_index=moment.index if old is None else old.create_index, modify_index=moment.index)


def _check_named(record: Policy | Role, old: Policy | Role | None, same_name: Policy | Role | None, create: bool, kind: str) -> None:
    """Checks that a record to create does not exist, that one to update does, and that no other record has its name."""
    if old is None and not create:
        raise NotFound(f"cannot find {kind} {record.id}")
    if old is not None and create:
        raise Conflict(f"Invalid {kind.title()}: the ID is already in use")
    if same_name is not None and same_name is not old:
        problem = f'A {kind.title()} with Name "{record.name}"' if create else f'A {kind} with name "{record.name}"'
        raise Conflict(f"Invalid {kind.title()}: {problem} already exists")


def _check_management(policy: Policy, old: Policy | None) -> None:
    """Checks that only the name and description of the built-in management policy change."""
    if old is None or access_key(old) != MANAGEMENT_POLICY:
        return
    if policy.rules != old.rules:
        raise BadRequest("Changing the Rules for the builtin global-management policy is not permitted", field="Rules")
    if policy.datacenters != old.datacenters:
        raise BadRequest("Changing the Datacenters of the builtin global-management policy is not permitted", field="Datacenters")


def _check_links(store: Store, record: Role | Token) -> None:
    for link in record.policies:
        if link.id.lower() not in store.access.policies:
            raise BadRequest(f'No such ACL policy with ID "{link.id}"', field="Policies")
    for link in record.roles if isinstance(record, Token) else ():
        if link.id.lower() not in store.access.roles:
            raise BadRequest(f'No such ACL role with ID "{link.id}"', field="Roles")


def _new_token(store: Store, token: Token) -> Token:
    """Validates a new token and returns it.

    Its accessor ID and its secret must each differ from every existing accessor ID and secret, because people confuse the two.
    """
    tokens = store.access.tokens
    for name, value in (("AccessorID", token.accessor_id), ("SecretID", token.secret_id)):
        if value.lower() in tokens or tokens.find(digest(value)) is not None:
            raise Conflict(f"Invalid Token: {name} is already in use")
    if token.auth_method and token.auth_method.lower() not in store.access.auth_methods:
        raise UnknownToken()
    return _as_successor(store, token) if token.replaces else token


def _as_successor(store: Store, token: Token) -> Token:
    """Returns a new token with the digests of the secrets that it replaces."""
    old = store.access.tokens.get(token.replaces)
    if old is None:
        raise BadRequest("Replaces: no token has this AccessorID", field="Replaces")
    if old.auth_method or old.invitation is not None or member_name(old) or old.accessor_id == ANONYMOUS_TOKEN:
        raise BadRequest("Replaces: cannot replace the anonymous token, an invitation, or the token of a login or a node", field="Replaces")
    if old.is_local != token.is_local:
        raise BadRequest("Replaces: both tokens must be local, or both global", field="Local")
    if (successor := store.access.tokens.successor(digest(old.secret_id))) is not None:
        raise Conflict(f"Replaces: the token has already been replaced by {successor.accessor_id}")
    return replace(token, replaced_digests=(*old.replaced_digests, digest(old.secret_id))[-MAX_REPLACED:])


def _changed_token(store: Store, token: Token, old: Token | None) -> Token:
    """Returns the updated token. Immutable fields are copied from the old one, and must match it if they are given.

    A replaced token may get an earlier expiration time. That needs no level, because its successor has required one.
    """
    if old is None:
        raise NotFound(f'Cannot find token "{token.accessor_id}"')
    if token.secret_id not in ("", old.secret_id):
        raise BadRequest("Changing a tokens SecretID is not permitted", field="SecretID")
    if token.is_local != old.is_local:
        raise BadRequest(f"cannot toggle local mode of {old.accessor_id}", field="Local")
    if token.auth_method not in ("", old.auth_method):
        raise BadRequest(f"Cannot change AuthMethod of {old.accessor_id}", field="AuthMethod")
    if token.expiration_time_ns not in (0, old.expiration_time_ns):
        if store.access.tokens.successor(digest(old.secret_id)) is None:
            raise BadRequest(f"Cannot change expiration time of {old.accessor_id}", field="ExpirationTime")
        if token.expiration_time_ns < 0 or old.is_expired(token.expiration_time_ns):
            raise BadRequest(f"Cannot postpone the expiration time of {old.accessor_id}", field="ExpirationTime")
    return replace(
        token,
        accessor_id=old.accessor_id,
        secret_id=old.secret_id,
        create_time_ns=old.create_time_ns,
        expiration_time_ns=token.expiration_time_ns or old.expiration_time_ns,
        auth_method=old.auth_method,
        membership=old.membership,
        account=old.account,
        replaces=old.replaces,
        replaced_digests=old.replaced_digests,
    )


def _check_binding_rule(store: Store, rule: BindingRule, old: BindingRule | None, create: bool) -> None:
    if old is None and not create:
        raise NotFound(f"cannot find binding rule {rule.id}")
    if old is not None and old.auth_method.lower() != rule.auth_method.lower():
        raise BadRequest("the AuthMethod field of an Binding Rule is immutable", field="AuthMethod")
    if rule.auth_method.lower() not in store.access.auth_methods:
        raise BadRequest(f'cannot find auth method with name "{rule.auth_method}"', field="AuthMethod")
