"""Validates ACL records before they are proposed to the log, as ``rules`` does for the catalog. The error texts are those of Consul 1.8.7.

One limit is less strict than in Consul: names in identities may have capitals and dots, because registered services and nodes have such
names.
"""

import re
from collections.abc import Mapping, Set
from typing import Final

import msgspec
from msgspec.structs import replace

from rostra.common.model.access import AccessRecord, AuthMethod, BeginAccess, BindingRule, Policy, RemoveAccess, Role, SetAccess, Token
from rostra.common.model.rules import UUID_LENGTH
from rostra.common.text.durations import format_go_duration
from rostra.errors import BadRequest

MIN_TTL_S: Final = 60.0
MAX_TTL_S: Final = 24 * 3600.0
"""Limits for the time until a token expires."""
MAX_NAME_LENGTH: Final = 128
MAX_ROLE_NAME_LENGTH: Final = 256

BIND_TYPES: Final = ("service", "node", "role", "policy", "templated-policy")
CONFIG_KEYS: Final[Mapping[str, Set[str]]] = {
    "jwt": frozenset({
        "JWTValidationPubKeys", "JWKSURL", "JWKSCACert", "OIDCDiscoveryURL", "OIDCDiscoveryCACert", "JWTSupportedAlgs", "BoundIssuer",
        "BoundAudiences", "ClaimMappings", "ListClaimMappings", "ExpirationLeeway", "NotBeforeLeeway", "ClockSkewLeeway",
    }),
    "kubernetes": frozenset({"Host", "CACert", "ServiceAccountJWT"}),
    "oidc": frozenset({
        "OIDCDiscoveryURL", "OIDCDiscoveryCACert", "OIDCClientID", "OIDCClientSecret", "AllowedRedirectURIs", "OIDCScopes", "OIDCACRValues",
        "JWTSupportedAlgs", "BoundAudiences", "ClaimMappings", "ListClaimMappings", "ClockSkewLeeway", "OIDCDisableUserInfo",
    }),
}  # fmt: skip
"""The types of auth methods, and the keys of their configuration."""
NEUTRAL_VALUES: Final[Mapping[str, Mapping[str, object]]] = {
    "jwt": {
        "VerboseOIDCLogging": False, "OIDCClientID": "", "OIDCClientSecret": "", "OIDCScopes": [], "OIDCACRValues": [],
        "AllowedRedirectURIs": [],
    },
    "oidc": {
        "VerboseOIDCLogging": False, "OIDCClientUsePKCE": True, "OIDCClientAssertion": None, "JWKSURL": "", "JWKSCACert": "",
        "JWTValidationPubKeys": [], "BoundIssuer": "", "ExpirationLeeway": 0, "NotBeforeLeeway": 0,
    },
}  # fmt: skip
"""Additional configuration keys of Consul, each with the value that selects what rostra does anyway. Only that value and null are
accepted."""
LOGOUT_KEYS: Final = ("oidclogouturl", "oidcpostlogoutredirecturis")
"""Consul's keys for a logout at the OIDC provider, in lower case. rostra has no such logout, but Consul's Go client always sends them."""
REQUIRED_KEYS: Final = {
    "kubernetes": ("Host", "CACert", "ServiceAccountJWT"),
    "oidc": ("OIDCDiscoveryURL", "OIDCClientID", "OIDCClientSecret", "AllowedRedirectURIs"),
}
MAPPINGS: Final = ("ClaimMappings", "ListClaimMappings")
KEY_SOURCES: Final = ("JWTValidationPubKeys", "JWKSURL", "OIDCDiscoveryURL")

FIRST_TEMPLATES: Final = frozenset({"builtin/service", "builtin/node", "builtin/dns"})
"""The templated policies of command level 2."""

_ALLOWED: Final = "Only alphanumeric characters, '-' and '_' are allowed"
_NAME: Final = re.compile(r"[A-Za-z0-9_-]+")
_POLICY_NAME: Final = re.compile(r"[A-Za-z0-9_-]+(/[A-Za-z0-9_-]+)?")
_IDENTITY: Final = re.compile(r"[A-Za-z0-9]([A-Za-z0-9._-]*[A-Za-z0-9])?")
_VARIABLE: Final = re.compile(r"\$\{[^{}]*\}")
_UUID: Final = re.compile(r"[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}")


def check_set_access(command: SetAccess) -> None:
    """Checks the record in a command. A changed token may come without its secret."""
    if isinstance(command.record, Token) and not command.create:
        _check_token(command.record)
    else:
        check_access_record(command.record)


def check_remove_access(command: RemoveAccess) -> None:
    """Checks that the record is named."""
    if not command.id:
        raise BadRequest("the record ID is required", field="ID")


def check_begin_access(command: BeginAccess) -> None:
    """Checks the management token. Its secret may be any text if it is configured."""
    if command.token is not None and not command.token.secret_id:
        raise BadRequest("the management token has no secret", field="SecretID")


def check_access_record(record: AccessRecord) -> None:
    """Checks a new or stored record."""
    match record:
        case Policy():
            check_access_name(record.name, "Policy")
        case Role():
            check_access_name(record.name, "Role", MAX_ROLE_NAME_LENGTH)
            _check_identities(record, "role")
        case Token():
            if not record.secret_id:
                raise BadRequest("Invalid Token: the SecretID is missing", field="SecretID")
            _check_token(record)
        case AuthMethod():
            _check_auth_method(record)
        case BindingRule():
            _check_binding_rule(record)


def level_of_record(record: AccessRecord) -> int:
    """Returns the command level (the version of the log format that all servers must understand) that the record's values require.

    A replicated record with a newer template requires no level, because refusing it would block the replication of all others.
    """
    match record:
        case Policy():
            is_new = "/" in record.name
        case Role() | Token():
            is_new = not record.origin and any(each.template not in FIRST_TEMPLATES for each in record.templated_policies)
        case BindingRule():
            is_new = "/" in _VARIABLE.sub("", record.bind_name) and record.bind_name not in FIRST_TEMPLATES
        case AuthMethod(type="jwt" | "oidc") if NEUTRAL_VALUES[record.type].keys() & _decode_config(record).keys():
            return 6
        case AuthMethod(type="oidc") if "OIDCDisableUserInfo" in _decode_config(record):
            return 5
        case AuthMethod(type="oidc"):
            return 4
        case AuthMethod():
            is_new = any(value and isinstance(value, list) for value in map(_decode_config(record).get, MAPPINGS))
    return 3 if is_new else 1


def check_access_name(name: str, kind: str, longest: int = MAX_NAME_LENGTH) -> None:
    """Checks the name of a record. ``kind`` names the type of record in the error."""
    if not name:
        raise BadRequest(f"Invalid {kind}: no Name is set", field="Name")
    if len(name) > longest or not (_POLICY_NAME if kind == "Policy" else _NAME).fullmatch(name):
        raise BadRequest(f"Invalid {kind}: invalid Name. {_ALLOWED}", field="Name")


def is_uuid(text: str) -> bool:
    """Whether the text is a UUID with dashes, in any case."""
    return _UUID.fullmatch(text) is not None


def check_lookup(text: str, kind: str) -> None:
    """Checks the ID in a lookup of a record, with Consul's error text."""
    if len(text) != UUID_LENGTH:
        raise BadRequest(f"failed acl {kind} lookup: index error: UUID must be {UUID_LENGTH} characters", field="ID")
    if not is_uuid(text):
        raise BadRequest(f"failed acl {kind} lookup: index error: Invalid UUID", field="ID")


def _check_token(token: Token) -> None:
    if not token.accessor_id:
        raise BadRequest("Invalid Token: the AccessorID is missing", field="AccessorID")
    if len(token.name) > MAX_ROLE_NAME_LENGTH:
        raise BadRequest(f"Invalid Token: Name exceeds the limit of {MAX_ROLE_NAME_LENGTH} characters", field="Name")
    _check_identities(token, "token")


def _check_identities(record: Role | Token, owner: str) -> None:
    for service in record.service_identities:
        if not service.service:
            raise BadRequest(f"Service identity is missing the service name field on this {owner}", field="ServiceIdentities")
        if not is_identity(service.service):
            raise BadRequest(f'Service identity "{service.service}" has an invalid name. {_ALLOWED}', field="ServiceIdentities")
        if service.datacenters and isinstance(record, Token) and record.is_local:
            problem = f'Service identity "{service.service}" cannot specify a list of datacenters on a local token'
            raise BadRequest(problem, field="ServiceIdentities")
    for node in record.node_identities:
        if not node.node:
            raise BadRequest(f"Node identity is missing the node name field on this {owner}", field="NodeIdentities")
        if not node.datacenter:
            raise BadRequest(f"Node identity is missing the datacenter field on this {owner}", field="NodeIdentities")
        if not is_identity(node.node):
            raise BadRequest(f"Node identity has an invalid name. {_ALLOWED}", field="NodeIdentities")
    for templated in record.templated_policies:
        if not templated.template:
            raise BadRequest(f"templated policy is missing the template name field on this {owner}", field="TemplatedPolicies")
        if templated.name and not is_identity(templated.name):
            raise BadRequest(f'templated policy "{templated.template}" has an invalid name. {_ALLOWED}', field="TemplatedPolicies")


def is_identity(name: str) -> bool:
    """Whether a service or node identity may have this name."""
    return len(name) <= MAX_ROLE_NAME_LENGTH and _IDENTITY.fullmatch(name) is not None


def _check_auth_method(method: AuthMethod) -> None:
    check_access_name(method.name, "Auth Method")
    if method.type not in CONFIG_KEYS:
        raise BadRequest(f"Invalid Auth Method: Type should be one of: [{' '.join(CONFIG_KEYS)}]", field="Type")
    ttl_s = method.max_token_ttl_ns / 1e9
    if ttl_s and ttl_s < MIN_TTL_S:
        raise BadRequest(
            f"MaxTokenTTL {format_go_duration(ttl_s)} cannot be less than {format_go_duration(MIN_TTL_S)}", field="MaxTokenTTL"
        )
    if ttl_s > MAX_TTL_S:
        raise BadRequest(
            f"MaxTokenTTL {format_go_duration(ttl_s)} cannot be more than {format_go_duration(MAX_TTL_S)}", field="MaxTokenTTL"
        )
    if method.token_locality not in ("", "local", "global"):
        raise BadRequest("Invalid Auth Method: TokenLocality should be one of 'local' or 'global'", field="TokenLocality")
    _check_config(method.type, config_of(method))
    if len(method.token_name_format) > MAX_ROLE_NAME_LENGTH:
        raise BadRequest(
            f"Invalid Auth Method: TokenNameFormat exceeds the limit of {MAX_ROLE_NAME_LENGTH} characters", field="TokenNameFormat"
        )


def config_of(method: AuthMethod) -> Mapping[str, object]:
    """Returns the normalized settings of an auth method.

    As in Consul, keys may be written in any letter case; the result has them as in ``CONFIG_KEYS``. Claim mappings may be a list of maps,
    which is how tools convert an HCL block; the result merges them into one map.
    """
    config = _decode_config(method)
    for name in MAPPINGS:
        maps = config.get(name)
        if isinstance(maps, list) and all(isinstance(each, dict) for each in maps):
            config[name] = {claim: target for each in maps for claim, target in each.items()}
    return config


def without_empty_logout(method: AuthMethod) -> AuthMethod:
    """Returns the method without those of ``LOGOUT_KEYS`` that are empty. They are not stored, so they need no level."""
    if method.type != "oidc":
        return method
    config = _decode_config(method)
    kept = {name: value for name, value in config.items() if name.lower() not in LOGOUT_KEYS or value not in (None, "", [])}
    return method if len(kept) == len(config) else replace(method, config=msgspec.json.encode(kept).decode())


def _decode_config(method: AuthMethod) -> dict[str, object]:
    try:
        config = msgspec.json.decode(method.config, type=dict[str, object])
    except msgspec.DecodeError as error:
        raise BadRequest(f"Invalid Auth Method: error decoding config: {error}", field="Config") from None
    names = {name.lower(): name for name in (*CONFIG_KEYS.get(method.type, ()), *NEUTRAL_VALUES.get(method.type, ()))}
    return {names.get(name.lower(), name): value for name, value in config.items()}


def _check_config(kind: str, config: Mapping[str, object]) -> None:
    neutral = NEUTRAL_VALUES.get(kind, {})
    accepted = {name for name, value in neutral.items() if config.get(name) in (None, value)}
    unknown = sorted(config.keys() - CONFIG_KEYS[kind] - accepted)
    if unknown:
        problem = f"error decoding config: 1 error(s) decoding:\n\n* '' has invalid keys: {', '.join(unknown)}"
        problem += "".join(f"\n* {name} can only be {msgspec.json.encode(neutral[name]).decode()}" for name in unknown if name in neutral)
        raise BadRequest(f"Invalid Auth Method: {problem}", field="Config")
    if kind == "jwt" and sum(bool(config.get(source)) for source in KEY_SOURCES) != 1:
        sources = "'JWTValidationPubKeys', 'JWKSURL', or 'OIDCDiscoveryURL'"
        raise BadRequest(f'Invalid Auth Method: exactly one of {sources} must be set for type "jwt"', field="Config")
    for required in REQUIRED_KEYS.get(kind, ()):
        if not config.get(required):
            raise BadRequest(f"Invalid Auth Method: Config.{required} is required", field=f"Config.{required}")


def _check_binding_rule(rule: BindingRule) -> None:
    if not rule.auth_method:
        raise BadRequest("Invalid Binding Rule: no AuthMethod is set", field="AuthMethod")
    if not rule.bind_type:
        raise BadRequest("Invalid Binding Rule: no BindType is set", field="BindType")
    if not rule.bind_name:
        raise BadRequest("Invalid Binding Rule: no BindName is set", field="BindName")
    if rule.bind_type not in BIND_TYPES:
        raise BadRequest(f'Invalid Binding Rule: unknown BindType "{rule.bind_type}"', field="BindType")
    name, field = (rule.template_variable or "x", "BindVars") if rule.bind_type == "templated-policy" else (rule.bind_name, "BindName")
    example = _VARIABLE.sub("x", name)
    if not is_identity(example.replace("/", "-", 1) if rule.bind_type == "policy" else example):
        raise BadRequest(f"Invalid Binding Rule: invalid {field}", field=field)
    if rule.template_variable and rule.bind_type != "templated-policy":
        raise BadRequest("Invalid Binding Rule: BindVars is only for templated policies", field="BindVars")


def variables_in(name: str) -> list[str]:
    """Returns the variables in a binding rule's name, such as ``value.user``."""
    return [found[2:-1].strip() for found in _VARIABLE.findall(name)]


def fill_variables(name: str, identity: Mapping[str, Mapping[str, object]], *, lower: bool = False) -> str:
    """Replaces the variables with their values in a verified identity, in lower case if ``lower`` is set. Missing values are empty."""

    def value(found: re.Match[str]) -> str:
        group, _, key = found[0][2:-1].strip().partition(".")
        text = str(identity.get(group, {}).get(key, ""))
        return text.lower() if lower else text

    return _VARIABLE.sub(value, name)


def token_name(method: AuthMethod, identity: Mapping[str, Mapping[str, object]]) -> str:
    """Returns the name of the token for a login."""
    own = method_variables(method)
    name = _VARIABLE.sub(lambda found: own.get(found[0][2:-1].strip()) or fill_variables(found[0], identity), method.token_name_format)
    return as_token_name(name)


def as_token_name(text: str) -> str:
    """Converts a claim to one printable line. A token name is only a label, so a long one is truncated."""
    return "".join(each if each.isprintable() else "\N{REPLACEMENT CHARACTER}" for each in text[:MAX_ROLE_NAME_LENGTH])


def method_variables(method: AuthMethod) -> Mapping[str, str]:
    """Returns the variables that are available only in a token name."""
    return {"auth_method_type": method.type, "auth_method_name": method.name}


def known_variables(method: AuthMethod) -> Set[str]:
    """Returns the variables that a login through the auth method sets."""
    if method.type == "kubernetes":
        return frozenset({"serviceaccount.namespace", "serviceaccount.name", "serviceaccount.uid"})
    mappings = config_of(method).get("ClaimMappings")
    return frozenset(f"value.{name}" for name in mappings.values()) if isinstance(mappings, dict) else frozenset()
