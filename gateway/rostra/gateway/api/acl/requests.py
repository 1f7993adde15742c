"""Parses the request bodies of ``/v1/acl`` into ACL records. Error statuses and texts are Consul's."""

from typing import Any, ClassVar, Final

from msgspec import field

from rostra.common.model.access import AuthMethod, BindingRule, Link, NodeIdentity, Policy, Role, ServiceIdentity, TemplatedPolicy, Token
from rostra.common.text.durations import parse_duration
from rostra.gateway.api.acl.records import NO_TIME, SECOND_NS, parse_time
from rostra.gateway.api.discovery.registrations import duration_problem
from rostra.gateway.http.bodies import Body, decode_body
from rostra.gateway.http.encoding import encode_json
from rostra.gateway.http.response import HttpError

READ_ONLY_FIELDS: Final = frozenset({"hash", "createtime", "createindex", "modifyindex"})
"""Fields of responses that a client may send back. They are ignored."""
MAX_NS: Final = 2**63 - 1
_NO_TIME_NS: Final = -62_135_596_800 * SECOND_NS
"""Go's zero time (``NO_TIME``) in nanoseconds. It recognizes that time in another spelling, such as with an offset."""


class LinkBody(Body):
    """A reference to a policy or role, by ID or name."""

    id: str = field(name="ID", default="")
    name: str = ""


class ServiceIdentityBody(Body):
    """A service that a token or role may act for."""

    service_name: str = ""
    datacenters: list[str] = []


class NodeIdentityBody(Body):
    """A node that a token or role may act for."""

    node_name: str = ""
    datacenter: str = ""


class TemplateVariablesBody(Body):
    """The variables of a templated policy."""

    name: str = ""


class TemplatedPolicyBody(Body):
    """A templated policy that a token or role gets."""

    ignored: ClassVar = frozenset({"templateid"})

    template_name: str = ""
    template_variables: TemplateVariablesBody = field(default_factory=TemplateVariablesBody)
    datacenters: list[str] = []


class BootstrapBody(Body):
    """``PUT /v1/acl/bootstrap``. ``BootstrapSecret`` is a UUID; without it, the token gets a random secret."""

    is_optional: ClassVar = True

    bootstrap_secret: str = ""


class PolicyBody(Body):
    """``PUT /v1/acl/policy``."""

    ignored: ClassVar = READ_ONLY_FIELDS

    id: str = field(name="ID", default="")
    name: str = ""
    description: str = ""
    rules: str = ""
    datacenters: list[str] = []


class RoleBody(Body):
    """``PUT /v1/acl/role``."""

    ignored: ClassVar = READ_ONLY_FIELDS

    id: str = field(name="ID", default="")
    name: str = ""
    description: str = ""
    policies: list[LinkBody] = []
    service_identities: list[ServiceIdentityBody] = []
    node_identities: list[NodeIdentityBody] = []
    templated_policies: list[TemplatedPolicyBody] = []


class TokenBody(Body):
    """``PUT /v1/acl/token``. ``ExpirationTTL`` is text with a unit, or nanoseconds. ``Replaces`` is the accessor ID of its predecessor."""

    ignored: ClassVar = READ_ONLY_FIELDS | {"account"}

    name: str = ""
    accessor_id: str = field(name="AccessorID", default="")
    secret_id: str = field(name="SecretID", default="")
    description: str = ""
    policies: list[LinkBody] = []
    roles: list[LinkBody] = []
    service_identities: list[ServiceIdentityBody] = []
    node_identities: list[NodeIdentityBody] = []
    templated_policies: list[TemplatedPolicyBody] = []
    local: bool = False
    expiration_ttl: str | int = field(name="ExpirationTTL", default=0)
    expiration_time: str = ""
    auth_method: str = ""
    replaces: str = ""
    rules: str = ""


class AuthMethodBody(Body):
    """``PUT /v1/acl/auth-method``."""

    ignored: ClassVar = READ_ONLY_FIELDS

    name: str = ""
    type: str = ""
    display_name: str = ""
    description: str = ""
    max_token_ttl: str | int = field(name="MaxTokenTTL", default=0)
    token_locality: str = ""
    token_name_format: str = ""
    config: dict[str, Any] = {}


class BindingRuleBody(Body):
    """``PUT /v1/acl/binding-rule``."""

    ignored: ClassVar = READ_ONLY_FIELDS

    id: str = field(name="ID", default="")
    description: str = ""
    auth_method: str = ""
    selector: str = ""
    bind_type: str = ""
    bind_name: str = ""
    bind_vars: TemplateVariablesBody = field(default_factory=TemplateVariablesBody)


def policy_from_body(body: bytes, policy_id: str) -> Policy:
    """Parses a policy. ``policy_id`` is the ID in the path, which is empty for a new policy."""
    parsed = decode_body(body, PolicyBody, _error_prefix("Policy"))
    if not policy_id and parsed.id:
        raise HttpError(400, "Bad request: Cannot specify the ID when creating a new policy")
    _check_id(parsed.id, policy_id, "Policy ID")
    return Policy(policy_id, parsed.name, parsed.description, parsed.rules, tuple(parsed.datacenters))


def role_from_body(body: bytes, role_id: str) -> Role:
    """Parses a role. ``role_id`` is the ID in the path."""
    parsed = decode_body(body, RoleBody, _error_prefix("Role"))
    _check_id(parsed.id, role_id, "Role ID")
    return Role(
        id=role_id,
        name=parsed.name,
        description=parsed.description,
        policies=_links(parsed.policies),
        service_identities=_services(parsed.service_identities),
        node_identities=_nodes(parsed.node_identities),
        templated_policies=_templated(parsed.templated_policies),
    )


def token_from_body(body: bytes, accessor_id: str) -> tuple[Token, int]:
    """Parses a token, and returns it with its TTL in nanoseconds. ``accessor_id`` is the ID in the path."""
    parsed = decode_body(body, TokenBody, _error_prefix("Token"))
    if accessor_id:
        _check_id(parsed.accessor_id, accessor_id, "Token Accessor ID")
    if parsed.rules:
        raise HttpError(500, "Rules cannot be specified for this token")
    token = Token(
        accessor_id=accessor_id or parsed.accessor_id,
        secret_id=parsed.secret_id,
        description=parsed.description,
        policies=_links(parsed.policies),
        roles=_links(parsed.roles),
        service_identities=_services(parsed.service_identities),
        node_identities=_nodes(parsed.node_identities),
        templated_policies=_templated(parsed.templated_policies),
        is_local=parsed.local,
        expiration_time_ns=_time(parsed.expiration_time),
        auth_method=parsed.auth_method,
        name=parsed.name,
        replaces=parsed.replaces,
    )
    return token, _duration_ns(parsed.expiration_ttl, "Token")


def auth_method_from_body(body: bytes, name: str) -> AuthMethod:
    """Parses an auth method. ``name`` is the name in the path."""
    parsed = decode_body(body, AuthMethodBody, _error_prefix("AuthMethod"))
    if name:
        _check_id(parsed.name, name, "AuthMethod Name")
    return AuthMethod(
        name=name or parsed.name,
        type=parsed.type,
        display_name=parsed.display_name,
        description=parsed.description,
        max_token_ttl_ns=_duration_ns(parsed.max_token_ttl, "AuthMethod"),
        token_locality=parsed.token_locality,
        token_name_format=parsed.token_name_format,
        config=encode_json(parsed.config).decode(),
    )


def binding_rule_from_body(body: bytes, rule_id: str) -> BindingRule:
    """Parses a binding rule. ``rule_id`` is the ID in the path."""
    parsed = decode_body(body, BindingRuleBody, _error_prefix("BindingRule"))
    _check_id(parsed.id, rule_id, "BindingRule ID")
    return BindingRule(
        id=rule_id,
        auth_method=parsed.auth_method,
        bind_type=parsed.bind_type,
        bind_name=parsed.bind_name,
        selector=parsed.selector,
        description=parsed.description,
        template_variable=parsed.bind_vars.name,
    )


def bootstrap_secret(body: bytes) -> str:
    """Returns the requested secret of the first token, or an empty string for a random one."""
    return decode_body(body, BootstrapBody, _error_prefix("Bootstrap")).bootstrap_secret if body.strip() else ""


def clone_description(body: bytes) -> str:
    """Returns the description for a cloned token, or an empty string to keep the original's. The rest of the body is ignored, but must be
    valid."""
    return decode_body(body, TokenBody, _error_prefix("Token")).description


def _error_prefix(kind: str) -> str:
    return f"Bad request: {kind} decoding failed: "


def _check_id(in_body: str, in_path: str, what: str) -> None:
    if in_body and in_body.lower() != in_path.lower():
        raise HttpError(400, f"Bad request: {what} in URL and payload do not match")


def _time(text: str) -> int:
    """Parses an expiration time to nanoseconds within 64 bits. Returns 0, which means "never", only for an empty text or Go's zero time."""
    if text in ("", NO_TIME):
        return 0
    try:
        time_ns = parse_time(text)
    except ValueError, OverflowError:
        raise HttpError(400, f'{_error_prefix("Token")}parsing time "{text}": must be in RFC 3339 format') from None
    return 0 if time_ns == _NO_TIME_NS else max(1, min(time_ns, MAX_NS))


def _duration_ns(given: str | int, kind: str) -> int:
    """Converts a duration with a unit, or a number of nanoseconds, to nanoseconds within 64 bits."""
    if isinstance(given, int):
        return max(-MAX_NS, min(given, MAX_NS))
    try:
        duration_s = parse_duration(given) if given else 0
    except ValueError:
        raise HttpError(400, f"{_error_prefix(kind)}time: {duration_problem(given)}") from None
    return _duration_ns(round(duration_s * SECOND_NS), kind)


def _links(links: list[LinkBody]) -> tuple[Link, ...]:
    return tuple(Link(link.id, link.name) for link in links)


def _services(identities: list[ServiceIdentityBody]) -> tuple[ServiceIdentity, ...]:
    return tuple(ServiceIdentity(each.service_name, tuple(each.datacenters)) for each in identities)


def _nodes(identities: list[NodeIdentityBody]) -> tuple[NodeIdentity, ...]:
    return tuple(NodeIdentity(each.node_name, each.datacenter) for each in identities)


def _templated(policies: list[TemplatedPolicyBody]) -> tuple[TemplatedPolicy, ...]:
    return tuple(TemplatedPolicy(each.template_name, each.template_variables.name, tuple(each.datacenters)) for each in policies)
