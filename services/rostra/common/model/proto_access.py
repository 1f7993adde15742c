"""Converts ACL records and commands to protobuf messages and back. No I/O.

A ``Link`` is a reference to a policy or role. A secure cluster also stores its invitations and the memberships of its admitted nodes as
fields of tokens. A token's "grants" are everything that determines its permissions.
"""

from collections.abc import Iterable
from typing import Any

from msgspec.structs import asdict, replace

from rostra.common.model.access import (
    AccessKind,
    AccessRecord,
    AdmitNode,
    AdmittedNode,
    AuthMethod,
    BeginAccess,
    BindingRule,
    Bootstrap,
    Expansion,
    ExpireTokens,
    Invitation,
    Link,
    Membership,
    NodeIdentity,
    NoteMember,
    Policy,
    RemoveAccess,
    Role,
    Secrets,
    ServiceIdentity,
    SetAccess,
    SetSecrets,
    TemplatedPolicy,
    Token,
    TokenGrants,
)
from rostra.common.model.admission import ClusterSecrets, SecretDates
from rostra.errors import BadRequest
from rostra.v1 import acl_pb2, command_pb2, secrets_pb2


def policy_to_proto(policy: Policy) -> acl_pb2.AclPolicy:
    return acl_pb2.AclPolicy(
        id=policy.id,
        name=policy.name,
        description=policy.description,
        rules=policy.rules,
        datacenters=policy.datacenters,
        create_index=policy.create_index,
        modify_index=policy.modify_index,
        origin=policy.origin,
    )


def policy_from_proto(message: acl_pb2.AclPolicy) -> Policy:
    return Policy(
        id=message.id,
        name=message.name,
        description=message.description,
        rules=message.rules,
        datacenters=tuple(message.datacenters),
        create_index=message.create_index,
        modify_index=message.modify_index,
        origin=message.origin,
    )


def role_to_proto(role: Role) -> acl_pb2.AclRole:
    return acl_pb2.AclRole(
        id=role.id,
        name=role.name,
        description=role.description,
        policies=links_to_proto(role.policies),
        service_identities=_services_to_proto(role.service_identities),
        node_identities=_nodes_to_proto(role.node_identities),
        templated_policies=_templated_to_proto(role.templated_policies),
        create_index=role.create_index,
        modify_index=role.modify_index,
        origin=role.origin,
    )


def role_from_proto(message: acl_pb2.AclRole) -> Role:
    return Role(
        id=message.id,
        name=message.name,
        description=message.description,
        policies=links_from_proto(message.policies),
        service_identities=_services_from_proto(message.service_identities),
        node_identities=_nodes_from_proto(message.node_identities),
        templated_policies=_templated_from_proto(message.templated_policies),
        create_index=message.create_index,
        modify_index=message.modify_index,
        origin=message.origin,
    )


def token_to_proto(token: Token) -> acl_pb2.AclToken:
    return acl_pb2.AclToken(
        accessor_id=token.accessor_id,
        secret_id=token.secret_id,
        description=token.description,
        policies=links_to_proto(token.policies),
        roles=links_to_proto(token.roles),
        service_identities=_services_to_proto(token.service_identities),
        node_identities=_nodes_to_proto(token.node_identities),
        templated_policies=_templated_to_proto(token.templated_policies),
        local=token.is_local,
        create_time_ns=token.create_time_ns,
        expiration_time_ns=token.expiration_time_ns,
        auth_method=token.auth_method,
        create_index=token.create_index,
        modify_index=token.modify_index,
        origin=token.origin,
        name=token.name,
        account=token.account,
        replaces=token.replaces,
        replaced_digests=token.replaced_digests,
        invitation=_invitation_to_proto(token.invitation) if token.invitation is not None else None,
        membership=acl_pb2.AclMembership(**asdict(token.membership)) if token.membership is not None else None,
    )


def token_from_proto(message: acl_pb2.AclToken) -> Token:
    return Token(
        accessor_id=message.accessor_id,
        secret_id=message.secret_id,
        description=message.description,
        policies=links_from_proto(message.policies),
        roles=links_from_proto(message.roles),
        service_identities=_services_from_proto(message.service_identities),
        node_identities=_nodes_from_proto(message.node_identities),
        templated_policies=_templated_from_proto(message.templated_policies),
        is_local=message.local,
        create_time_ns=message.create_time_ns,
        expiration_time_ns=message.expiration_time_ns,
        auth_method=message.auth_method,
        create_index=message.create_index,
        modify_index=message.modify_index,
        origin=message.origin,
        name=message.name,
        invitation=_invitation_from_proto(message.invitation) if message.HasField("invitation") else None,
        membership=_membership_from_proto(message.membership) if message.HasField("membership") else None,
        account=message.account,
        replaces=message.replaces,
        replaced_digests=tuple(message.replaced_digests),
    )


def admitted_node_to_proto(node: AdmittedNode) -> acl_pb2.AdmittedNode:
    return acl_pb2.AdmittedNode(**{**asdict(node), "policies": links_to_proto(node.policies)})


def admitted_node_from_proto(message: acl_pb2.AdmittedNode) -> AdmittedNode:
    fields = {name: getattr(message, name) for name in AdmittedNode.__struct_fields__}
    fields["policies"] = links_from_proto(message.policies)
    return AdmittedNode(**fields)


def _invitation_to_proto(terms: Invitation) -> acl_pb2.AclInvitation:
    return acl_pb2.AclInvitation(**{**asdict(terms), "policies": links_to_proto(terms.policies)})


def _invitation_from_proto(message: acl_pb2.AclInvitation) -> Invitation:
    policies = links_from_proto(message.policies)
    return Invitation(message.for_servers, message.max_uses, message.uses, policies, message.for_edges, message.link)


def _membership_from_proto(message: acl_pb2.AclMembership) -> Membership:
    return Membership(*(getattr(message, name) for name in Membership.__struct_fields__))


def auth_method_to_proto(method: AuthMethod) -> acl_pb2.AclAuthMethod:
    return acl_pb2.AclAuthMethod(
        name=method.name,
        type=method.type,
        display_name=method.display_name,
        description=method.description,
        max_token_ttl_ns=method.max_token_ttl_ns,
        token_locality=method.token_locality,
        token_name_format=method.token_name_format,
        config=method.config,
        create_index=method.create_index,
        modify_index=method.modify_index,
    )


def auth_method_from_proto(message: acl_pb2.AclAuthMethod) -> AuthMethod:
    return AuthMethod(
        name=message.name,
        type=message.type,
        display_name=message.display_name,
        description=message.description,
        max_token_ttl_ns=message.max_token_ttl_ns,
        token_locality=message.token_locality,
        token_name_format=message.token_name_format,
        config=message.config or "{}",
        create_index=message.create_index,
        modify_index=message.modify_index,
    )


def binding_rule_to_proto(rule: BindingRule) -> acl_pb2.AclBindingRule:
    return acl_pb2.AclBindingRule(
        id=rule.id,
        description=rule.description,
        auth_method=rule.auth_method,
        selector=rule.selector,
        bind_type=rule.bind_type,
        bind_name=rule.bind_name,
        template_variable=rule.template_variable,
        create_index=rule.create_index,
        modify_index=rule.modify_index,
    )


def binding_rule_from_proto(message: acl_pb2.AclBindingRule) -> BindingRule:
    return BindingRule(
        id=message.id,
        description=message.description,
        auth_method=message.auth_method,
        selector=message.selector,
        bind_type=message.bind_type,
        bind_name=message.bind_name,
        template_variable=message.template_variable,
        create_index=message.create_index,
        modify_index=message.modify_index,
    )


def bootstrap_to_proto(bootstrap: Bootstrap) -> command_pb2.AccessBootstrap:
    return command_pb2.AccessBootstrap(
        accessor_id=bootstrap.accessor_id, create_index=bootstrap.create_index, modify_index=bootstrap.modify_index
    )


def bootstrap_from_proto(message: command_pb2.AccessBootstrap) -> Bootstrap:
    return Bootstrap(message.accessor_id, message.create_index, message.modify_index)


def access_record_to_proto(record: AccessRecord) -> acl_pb2.AclRecord:
    match record:
        case Policy():
            return acl_pb2.AclRecord(policy=policy_to_proto(record))
        case Role():
            return acl_pb2.AclRecord(role=role_to_proto(record))
        case Token():
            return acl_pb2.AclRecord(token=token_to_proto(record))
        case AuthMethod():
            return acl_pb2.AclRecord(auth_method=auth_method_to_proto(record))
        case BindingRule():
            return acl_pb2.AclRecord(binding_rule=binding_rule_to_proto(record))


def access_record_from_proto(message: acl_pb2.AclRecord) -> AccessRecord:
    """Converts a record. Raises ``BadRequest`` if there is none, or one of an unknown kind."""
    match message.WhichOneof("record"):
        case "policy":
            return policy_from_proto(message.policy)
        case "role":
            return role_from_proto(message.role)
        case "token":
            return token_from_proto(message.token)
        case "auth_method":
            return auth_method_from_proto(message.auth_method)
        case "binding_rule":
            return binding_rule_from_proto(message.binding_rule)
        case _:
            raise BadRequest("the record is missing, or its kind is not supported by this version", field="record")


def access_kind_from_proto(kind: int) -> AccessKind:
    """Converts a kind of record. Raises ``BadRequest`` for an unknown one."""
    try:
        return AccessKind(kind)
    except ValueError:
        raise BadRequest(f"record kind {kind} is not supported by this version", field="kind") from None


def set_access_to_proto(command: SetAccess) -> command_pb2.SetAccess:
    return command_pb2.SetAccess(record=access_record_to_proto(command.record), create=command.create)


def set_access_from_proto(message: command_pb2.SetAccess) -> SetAccess:
    return SetAccess(access_record_from_proto(message.record), message.create)


def remove_access_to_proto(command: RemoveAccess) -> command_pb2.RemoveAccess:
    return command_pb2.RemoveAccess(kind=acl_pb2.AclKind.ValueType(command.kind.value), id=command.id)


def remove_access_from_proto(message: command_pb2.RemoveAccess) -> RemoveAccess:
    return RemoveAccess(access_kind_from_proto(message.kind), message.id)


def begin_access_to_proto(command: BeginAccess) -> command_pb2.BeginAccess:
    token = None if command.token is None else token_to_proto(command.token)
    return command_pb2.BeginAccess(token=token, configured=command.configured, reset_index=command.reset_index)


def begin_access_from_proto(message: command_pb2.BeginAccess) -> BeginAccess:
    token = token_from_proto(message.token) if message.HasField("token") else None
    return BeginAccess(token, message.configured, message.reset_index)


def expire_tokens_to_proto(command: ExpireTokens) -> command_pb2.ExpireTokens:
    return command_pb2.ExpireTokens()


def expire_tokens_from_proto(message: command_pb2.ExpireTokens) -> ExpireTokens:
    return ExpireTokens()


def admit_node_to_proto(command: AdmitNode) -> command_pb2.AdmitNode:
    token = token_to_proto(command.token)
    return command_pb2.AdmitNode(
        token=token, invitation_id=command.invitation_id, replaced_index=command.replaced_index, date_ns=command.date_ns
    )


def admit_node_from_proto(message: command_pb2.AdmitNode) -> AdmitNode:
    return AdmitNode(token_from_proto(message.token), message.invitation_id, message.replaced_index, message.date_ns)


def note_member_to_proto(command: NoteMember) -> command_pb2.NoteMember:
    membership = acl_pb2.AclMembership(**asdict(command.membership))
    return command_pb2.NoteMember(accessor_id=command.accessor_id, create_index=command.create_index, membership=membership)


def note_member_from_proto(message: command_pb2.NoteMember) -> NoteMember:
    return NoteMember(message.accessor_id, message.create_index, _membership_from_proto(message.membership))


def set_secrets_to_proto(command: SetSecrets) -> command_pb2.ClusterSecrets:
    return command_pb2.ClusterSecrets(**asdict(command.cluster_secrets))


def set_secrets_from_proto(message: command_pb2.ClusterSecrets) -> SetSecrets:
    values: list[Any] = [getattr(message, name) for name in ClusterSecrets.__struct_fields__]
    values = [each if isinstance(each, str | bytes | int) else tuple(each) for each in values]
    return SetSecrets(ClusterSecrets(*values))


def secrets_to_proto(record: Secrets) -> command_pb2.AccessSecrets:
    secrets = set_secrets_to_proto(SetSecrets(record.cluster_secrets))
    return command_pb2.AccessSecrets(
        secrets=secrets,
        create_index=record.create_index,
        modify_index=record.modify_index,
        since_ns=record.since_ns,
        dates=secrets_pb2.SecretDates(**asdict(record.dates)),
    )


def secrets_from_proto(message: command_pb2.AccessSecrets) -> Secrets:
    cluster_secrets = set_secrets_from_proto(message.secrets).cluster_secrets
    return Secrets(cluster_secrets, message.create_index, message.modify_index, message.since_ns, dates_from_proto(message.dates))


def dates_from_proto(message: secrets_pb2.SecretDates) -> SecretDates:
    return SecretDates(message.first_ns, message.gossip_key_ns, message.authority_ns, message.backup_key_ns)


def links_to_proto(links: Iterable[Link]) -> list[acl_pb2.AclLink]:
    return [acl_pb2.AclLink(id=link.id, name=link.name) for link in links]


def links_from_proto(messages: Iterable[Any]) -> tuple[Link, ...]:
    return tuple(Link(message.id, message.name) for message in messages)


def _services_to_proto(services: Iterable[ServiceIdentity]) -> list[acl_pb2.AclServiceIdentity]:
    return [acl_pb2.AclServiceIdentity(service=each.service, datacenters=each.datacenters) for each in services]


def _services_from_proto(messages: Iterable[Any]) -> tuple[ServiceIdentity, ...]:
    return tuple(ServiceIdentity(message.service, tuple(message.datacenters)) for message in messages)


def _nodes_to_proto(nodes: Iterable[NodeIdentity]) -> list[acl_pb2.AclNodeIdentity]:
    return [acl_pb2.AclNodeIdentity(node=each.node, datacenter=each.datacenter) for each in nodes]


def _nodes_from_proto(messages: Iterable[Any]) -> tuple[NodeIdentity, ...]:
    return tuple(NodeIdentity(message.node, message.datacenter) for message in messages)


def token_grants_to_proto(grants: TokenGrants) -> acl_pb2.AclGrants:
    return acl_pb2.AclGrants(
        token=token_to_proto(grants.token),
        policies=map(policy_to_proto, grants.policies),
        roles=map(role_to_proto, grants.roles),
        denies_by_default=grants.denies_by_default,
        report_only=grants.report_only,
        visible_catalog=grants.visible_catalog,
        visible_sessions=grants.visible_sessions,
        visible_keys=grants.visible_keys,
    )


def shared_grants(grants: TokenGrants) -> bytes:
    """Encodes the grants with only those fields of the token that determine its permissions, so that tokens with the same policies, roles
    and identities give the same bytes."""
    token = grants.token
    links = Token(
        "",
        policies=token.policies,
        roles=token.roles,
        service_identities=token.service_identities,
        node_identities=token.node_identities,
        templated_policies=token.templated_policies,
    )
    return token_grants_to_proto(replace(grants, token=links)).SerializeToString()


def token_grants_from_proto(message: acl_pb2.AclGrants) -> TokenGrants:
    return TokenGrants(
        token=token_from_proto(message.token),
        policies=tuple(map(policy_from_proto, message.policies)),
        roles=tuple(map(role_from_proto, message.roles)),
        denies_by_default=message.denies_by_default,
        report_only=message.report_only,
        visible_catalog=message.visible_catalog,
        visible_sessions=message.visible_sessions,
        visible_keys=message.visible_keys,
    )


def expansion_to_proto(expansion: Expansion) -> acl_pb2.AclExpansion:
    return acl_pb2.AclExpansion(
        policies=map(policy_to_proto, expansion.policies),
        roles=map(role_to_proto, expansion.roles),
        denies_by_default=expansion.denies_by_default,
        down_policy=expansion.down_policy,
        server=expansion.server,
    )


def expansion_from_proto(message: acl_pb2.AclExpansion) -> Expansion:
    policies, roles = tuple(map(policy_from_proto, message.policies)), tuple(map(role_from_proto, message.roles))
    return Expansion(policies, roles, message.denies_by_default, message.down_policy, message.server)


def _templated_to_proto(policies: Iterable[TemplatedPolicy]) -> list[acl_pb2.AclTemplatedPolicy]:
    return [acl_pb2.AclTemplatedPolicy(template=each.template, name=each.name, datacenters=each.datacenters) for each in policies]


def _templated_from_proto(messages: Iterable[Any]) -> tuple[TemplatedPolicy, ...]:
    return tuple(TemplatedPolicy(message.template, message.name, tuple(message.datacenters)) for message in messages)
