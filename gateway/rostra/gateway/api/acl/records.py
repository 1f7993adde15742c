"""Converts ACL records to Consul's JSON (https://developer.hashicorp.com/consul/api-docs/acl), and formats and parses their timestamps."""

import re
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from msgspec import UNSET, Raw, Struct, UnsetType, field, to_builtins

from rostra.common.model.access import (
    AccessRecord,
    AuthMethod,
    BindingRule,
    Expansion,
    Link,
    NodeIdentity,
    Policy,
    Replication,
    Role,
    ServiceIdentity,
    TemplatedPolicy,
    Token,
    change_hash,
)
from rostra.common.model.token_replacement import TokenUses
from rostra.common.text.durations import format_go_duration

SECOND_NS: Final = 10**9
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_TIME: Final = re.compile(r"(\d{4}-\d{2}-\d{2}T\d{2}:\d{2}:\d{2})(?:\.(\d+))?(Z|[+-]\d{2}:\d{2})")
NO_TIME: Final = "0001-01-01T00:00:00Z"
"""Go's zero time, which stands for an unset time."""


class LinkRecord(Struct, rename="pascal"):
    """A reference to a policy or role."""

    id: str = field(name="ID")
    name: str


class ServiceIdentityRecord(Struct, rename="pascal"):
    """A service that a token or role may act for."""

    service_name: str
    datacenters: tuple[str, ...] | UnsetType


class NodeIdentityRecord(Struct, rename="pascal"):
    """A node that a token or role may act for."""

    node_name: str
    datacenter: str


class TemplateVariablesRecord(Struct, rename="pascal"):
    """The variables of a templated policy."""

    name: str


class TemplatedPolicyRecord(Struct, rename="pascal"):
    """A templated policy that a token or role has."""

    template_name: str
    template_variables: TemplateVariablesRecord | UnsetType
    datacenters: tuple[str, ...] | UnsetType


class PolicyRecord(Struct, rename="pascal"):
    """A policy. List responses omit ``rules``."""

    id: str = field(name="ID")
    name: str
    description: str
    rules: str | UnsetType
    datacenters: tuple[str, ...] | UnsetType | None
    hash: str
    create_index: int
    modify_index: int


class RoleRecord(Struct, rename="pascal"):
    """A role."""

    id: str = field(name="ID")
    name: str
    description: str
    policies: list[LinkRecord] | UnsetType
    service_identities: list[ServiceIdentityRecord] | UnsetType
    node_identities: list[NodeIdentityRecord] | UnsetType
    templated_policies: list[TemplatedPolicyRecord] | UnsetType
    hash: str
    create_index: int
    modify_index: int


class TokenRecord(Struct, rename="pascal"):
    """A token. ``id`` is present only in the response to the bootstrap."""

    id: str | UnsetType = field(name="ID")
    name: str | UnsetType
    accessor_id: str = field(name="AccessorID")
    secret_id: str | UnsetType = field(name="SecretID")
    description: str
    policies: list[LinkRecord] | UnsetType
    roles: list[LinkRecord] | UnsetType
    service_identities: list[ServiceIdentityRecord] | UnsetType
    node_identities: list[NodeIdentityRecord] | UnsetType
    templated_policies: list[TemplatedPolicyRecord] | UnsetType
    local: bool
    auth_method: str | UnsetType
    account: str | UnsetType
    replaces: str | UnsetType
    expiration_time: str | UnsetType
    create_time: str
    hash: str
    create_index: int
    modify_index: int


class TokenUseRecord(Struct, rename="pascal"):
    """An instance or a session that depends on a token. ``kind`` is ``renewal``, ``unknown`` or ``registration``."""

    kind: str
    node: str
    service_id: str | UnsetType = field(name="ServiceID")
    session_id: str | UnsetType = field(name="SessionID")


class TokenUsesRecord(Struct, rename="pascal"):
    """What depends on a token. ``omitted`` counts the uses that are not listed. ``replaced`` says that the token has a successor.
    ``related_tokens`` are the accessor IDs of its predecessor and its successor, as far as they are valid."""

    uses: list[TokenUseRecord]
    omitted: int
    replaced: bool
    related_tokens: list[str]


class AuthMethodRecord(Struct, rename="pascal"):
    """An auth method. List responses omit ``config``."""

    max_token_ttl: str | UnsetType = field(name="MaxTokenTTL")
    name: str
    type: str
    display_name: str | UnsetType
    description: str | UnsetType
    token_locality: str | UnsetType
    token_name_format: str | UnsetType
    config: Raw | UnsetType
    create_index: int
    modify_index: int


class BindingRuleRecord(Struct, rename="pascal"):
    """A binding rule."""

    id: str = field(name="ID")
    description: str
    auth_method: str
    selector: str
    bind_type: str
    bind_name: str
    bind_vars: TemplateVariablesRecord | UnsetType
    create_index: int
    modify_index: int


def acl_record(record: AccessRecord, *, listed: bool = False) -> Struct:
    """Returns the JSON object for a record. With ``listed``, returns the shorter form for lists."""
    match record:
        case Policy():
            return _policy(record, listed)
        case Role():
            return _role(record)
        case Token():
            return token_record(record)
        case AuthMethod():
            return _auth_method(record, listed)
        case BindingRule():
            return BindingRuleRecord(
                id=record.id,
                description=record.description,
                auth_method=record.auth_method,
                selector=record.selector,
                bind_type=record.bind_type,
                bind_name=record.bind_name,
                bind_vars=TemplateVariablesRecord(record.template_variable) if record.template_variable else UNSET,
                create_index=record.create_index,
                modify_index=record.modify_index,
            )


def token_record(token: Token, *, is_bootstrap: bool = False) -> TokenRecord:
    """Returns the JSON object for a token."""
    return TokenRecord(
        id=token.secret_id if is_bootstrap else UNSET,
        name=token.name or UNSET,
        accessor_id=token.accessor_id,
        secret_id=token.secret_id or UNSET,
        description=token.description,
        policies=_links(token.policies),
        roles=_links(token.roles),
        service_identities=_services(token.service_identities),
        node_identities=_nodes(token.node_identities),
        templated_policies=_templated(token.templated_policies),
        local=token.is_local,
        auth_method=token.auth_method or UNSET,
        account=token.account or UNSET,
        replaces=token.replaces or UNSET,
        expiration_time=format_time(token.expiration_time_ns) if token.expiration_time_ns else UNSET,
        create_time=format_time(token.create_time_ns),
        hash=change_hash(token),
        create_index=token.create_index,
        modify_index=token.modify_index,
    )


def token_uses_record(found: TokenUses) -> TokenUsesRecord:
    uses = [TokenUseRecord(use.kind.value, use.node, use.service_id or UNSET, use.session_id or UNSET) for use in found.uses]
    return TokenUsesRecord(uses, found.omitted, found.is_replaced, list(found.related_tokens))


def expanded_record(token: Token, expansion: Expansion) -> dict[str, Any]:
    """Returns the JSON object for a token with ``?expanded``."""
    return {
        **to_builtins(token_record(token)),
        "ExpandedPolicies": [acl_record(policy) for policy in expansion.policies] or None,
        "ExpandedRoles": [acl_record(role) for role in expansion.roles] or None,
        "AgentACLDefaultPolicy": "deny" if expansion.denies_by_default else "allow",
        "AgentACLDownPolicy": expansion.down_policy,
        "ResolvedByAgent": expansion.server,
    }


def replication_record(replication: Replication) -> dict[str, Any]:
    """Returns the status of ACL replication from the primary datacenter. Consul has an index for each kind of record; rostra has only
    one."""

    def seconds(time_ns: int) -> str:
        return format_time(time_ns - time_ns % SECOND_NS) if time_ns else NO_TIME

    record = {
        "Enabled": bool(replication.primary),
        "Running": replication.is_running,
        "SourceDatacenter": replication.primary,
        "ReplicationType": "" if not replication.primary else "tokens" if replication.has_tokens else "policies",
        "ReplicatedIndex": replication.index,
        "ReplicatedRoleIndex": replication.index,
        "ReplicatedTokenIndex": replication.index if replication.has_tokens else 0,
        "LastSuccess": seconds(replication.last_success_ns),
        "LastError": seconds(replication.last_error_ns),
    }
    return {**record, "LastErrorMessage": replication.error} if replication.error else record


def format_time(time_ns: int) -> str:
    """Formats a time as RFC 3339 in UTC, to the nanosecond, without trailing zeros."""
    seconds, rest_ns = divmod(time_ns, SECOND_NS)
    fraction = f".{rest_ns:09}".rstrip("0") if rest_ns else ""
    return f"{_EPOCH + timedelta(seconds=seconds):%Y-%m-%dT%H:%M:%S}{fraction}Z"


def parse_time(text: str) -> int:
    """Parses an RFC 3339 time to nanoseconds since 1970. Returns 0 for Go's zero time. Raises ``ValueError``."""
    found = _TIME.fullmatch(text)
    if found is None:
        raise ValueError(text)
    if text == NO_TIME:
        return 0
    moment = datetime.fromisoformat(found[1] + found[3])
    return (moment - _EPOCH) // timedelta(seconds=1) * SECOND_NS + int((found[2] or "0")[:9].ljust(9, "0"))


def _policy(policy: Policy, listed: bool) -> PolicyRecord:
    return PolicyRecord(
        id=policy.id,
        name=policy.name,
        description=policy.description,
        rules=UNSET if listed else policy.rules,
        datacenters=policy.datacenters or (None if listed else UNSET),
        hash=change_hash(policy),
        create_index=policy.create_index,
        modify_index=policy.modify_index,
    )


def _role(role: Role) -> RoleRecord:
    return RoleRecord(
        id=role.id,
        name=role.name,
        description=role.description,
        policies=_links(role.policies),
        service_identities=_services(role.service_identities),
        node_identities=_nodes(role.node_identities),
        templated_policies=_templated(role.templated_policies),
        hash=change_hash(role),
        create_index=role.create_index,
        modify_index=role.modify_index,
    )


def _auth_method(method: AuthMethod, listed: bool) -> AuthMethodRecord:
    return AuthMethodRecord(
        max_token_ttl=format_go_duration(method.max_token_ttl_ns / SECOND_NS) if method.max_token_ttl_ns else UNSET,
        name=method.name,
        type=method.type,
        display_name=method.display_name or UNSET,
        description=method.description or UNSET,
        token_locality=method.token_locality or UNSET,
        token_name_format=method.token_name_format or UNSET,
        config=UNSET if listed else Raw(method.config.encode()),
        create_index=method.create_index,
        modify_index=method.modify_index,
    )


def _links(links: Sequence[Link]) -> Any:
    return [LinkRecord(link.id, link.name) for link in links] or UNSET


def _services(identities: Sequence[ServiceIdentity]) -> Any:
    return [ServiceIdentityRecord(each.service, each.datacenters or UNSET) for each in identities] or UNSET


def _nodes(identities: Sequence[NodeIdentity]) -> Any:
    return [NodeIdentityRecord(each.node, each.datacenter) for each in identities] or UNSET


def _templated(policies: Sequence[TemplatedPolicy]) -> Any:
    return [
        TemplatedPolicyRecord(each.template, TemplateVariablesRecord(each.name) if each.name else UNSET, each.datacenters or UNSET)
        for each in policies
    ] or UNSET
