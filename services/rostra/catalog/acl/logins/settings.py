"""Parses and validates the configuration of an auth method. Error messages match those of Consul 1.8.7. The module performs no I/O.

Durations may be strings like "10s". Numbers are nanoseconds, which is all that Consul accepts, so a plain ``10`` is almost zero.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.catalog.acl.logins.addresses import check_url, refuse_exposed
from rostra.common.text.durations import parse_duration
from rostra.errors import BadRequest

ALGORITHMS: Final = ("RS256", "RS384", "RS512", "ES256", "ES384", "ES512", "PS256", "PS384", "PS512")
"""The values allowed in ``JWTSupportedAlgs``. If it is unset, EdDSA is accepted too. Unlike in Consul 1.8.7, the setting also applies to
static keys."""
EDDSA: Final = "EdDSA"
MAX_KEYS: Final = 256
"""The most public keys that one login tries: the configured ones, or those of a fetched set that match the token's key ID."""


class JwtSettings(Struct, frozen=True, kw_only=True):
    """Settings of the type ``jwt``. Exactly one of ``public_keys``, ``keys_url`` and ``discovery_url`` is set."""

    public_keys: Sequence[str] = ()
    keys_url: str = ""
    discovery_url: str = ""
    authorities: str = ""
    """The trusted CAs for the URL, in PEM. If empty, the system's are used."""
    algorithms: Sequence[str] = (*ALGORITHMS, EDDSA)
    issuer: str = ""
    audiences: Sequence[str] = ()
    claims: Mapping[str, str] = {}
    """Maps each claim to its name in binding rules."""
    list_claims: Mapping[str, str] = {}
    expiration_leeway_s: float = 150.0
    not_before_leeway_s: float = 150.0
    clock_skew_s: float = 60.0


class KubernetesSettings(Struct, frozen=True, kw_only=True):
    """Settings of the type ``kubernetes``. ``token`` belongs to the service account with which rostra calls the API server."""

    host: str
    authorities: str
    token: str


class OidcSettings(Struct, frozen=True, kw_only=True):
    """Settings of the type ``oidc``. ``id_tokens`` names the provider, and says how its ID tokens are verified."""

    id_tokens: JwtSettings
    client_id: str
    client_secret: str
    redirect_uris: Sequence[str]
    scopes: Sequence[str]
    acr_values: Sequence[str]
    uses_user_info: bool


def read_jwt_settings(config: Mapping[str, Any]) -> JwtSettings:
    """Parses the configuration of a ``jwt`` method. ``access_rules`` has already checked which keys are present."""
    for authority, url in (("JWKSCACert", "JWKSURL"), ("OIDCDiscoveryCACert", "OIDCDiscoveryURL")):
        if config.get(authority) and not config.get(url):
            raise _invalid(authority, f"'{authority}' should not be set unless '{url}' is set")
    keys = _texts(config, "JWTValidationPubKeys")
    if len(keys) > MAX_KEYS:
        raise _invalid("JWTValidationPubKeys", f"JWTValidationPubKeys exceeds the limit of {MAX_KEYS} keys")
    algorithms = _texts(config, "JWTSupportedAlgs")
    for algorithm in algorithms:
        if algorithm not in ALGORITHMS:
            raise _invalid("JWTSupportedAlgs", f"Invalid supported algorithm: {algorithm}")
    return JwtSettings(
        public_keys=keys,
        keys_url=_url(config, "JWKSURL"),
        discovery_url=_url(config, "OIDCDiscoveryURL"),
        authorities=_text(config, "JWKSCACert") or _text(config, "OIDCDiscoveryCACert"),
        algorithms=algorithms or (*ALGORITHMS, EDDSA),
        issuer=_text(config, "BoundIssuer"),
        audiences=_texts(config, "BoundAudiences"),
        claims=_mappings(config, "ClaimMappings"),
        list_claims=_mappings(config, "ListClaimMappings"),
        expiration_leeway_s=_leeway(config, "ExpirationLeeway", 150.0),
        not_before_leeway_s=_leeway(config, "NotBeforeLeeway", 150.0),
        clock_skew_s=_leeway(config, "ClockSkewLeeway", 60.0),
    )


def read_oidc_settings(config: Mapping[str, Any]) -> OidcSettings:
    """Parses the configuration of an ``oidc`` method."""
    id_tokens, client_id, redirect_uris = read_jwt_settings(config), _text(config, "OIDCClientID"), _texts(config, "AllowedRedirectURIs")
    _check(id_tokens.discovery_url, "OIDCDiscoveryURL", has_secrets=True)
    # A method restored from a backup was never validated. Without a secret, anybody could sign the OIDC ``state`` parameter.
    if not config.get("OIDCClientSecret"):
        raise _invalid("OIDCClientSecret", "Config.OIDCClientSecret is required")
    for uri in redirect_uris:
        _check(uri, "AllowedRedirectURIs")
    return OidcSettings(
        id_tokens=replace(id_tokens, audiences=id_tokens.audiences or (client_id,)),
        client_id=client_id,
        client_secret=_text(config, "OIDCClientSecret"),
        redirect_uris=redirect_uris,
        scopes=tuple(dict.fromkeys(("openid", *_texts(config, "OIDCScopes")))),
        acr_values=_texts(config, "OIDCACRValues"),
        uses_user_info=not _flag(config, "OIDCDisableUserInfo"),
    )


def read_kubernetes_settings(config: Mapping[str, Any]) -> KubernetesSettings:
    """Parses the configuration of a ``kubernetes`` method. A host without a scheme uses HTTPS."""
    host = _text(config, "Host")
    host = (host if "://" in host else f"https://{host}").rstrip("/")
    _check(host, "Host", has_secrets=True)
    token = "".join(_text(config, "ServiceAccountJWT").split())
    return KubernetesSettings(host=host, authorities=_text(config, "CACert"), token=token)


def _invalid(name: str, problem: str) -> BadRequest:
    return BadRequest(f"Invalid Auth Method: {problem}", field=f"Config.{name}")


def _mistyped(name: str, expected: str, value: object) -> BadRequest:
    problem = f"error decoding config: 1 error(s) decoding:\n\n* '{name}' expected {expected}, got '{_KINDS.get(type(value), 'null')}'"
    return _invalid(name, problem)


_KINDS: Final = {str: "string", int: "float64", float: "float64", bool: "bool", list: "slice", dict: "map"}
"""The types of JSON as Consul names them."""


def _text(config: Mapping[str, Any], name: str) -> str:
    value = config.get(name) or ""
    if not isinstance(value, str):
        raise _mistyped(name, "type 'string'", value)
    return value


def _flag(config: Mapping[str, Any], name: str) -> bool:
    value = config.get(name) or False
    if not isinstance(value, bool):
        raise _mistyped(name, "type 'bool'", value)
    return value


def _texts(config: Mapping[str, Any], name: str) -> Sequence[str]:
    """Returns a list of strings. A single string counts as a list of one."""
    value = config.get(name) or []
    values = [value] if isinstance(value, str) else value
    if not isinstance(values, list) or not all(isinstance(each, str) for each in values):
        raise _mistyped(name, "a list of strings", value)
    return tuple(values)


def _mappings(config: Mapping[str, Any], name: str) -> Mapping[str, str]:
    value = config.get(name) or {}
    if not isinstance(value, dict) or not all(isinstance(each, str) for each in value.values()):
        raise _mistyped(name, "a map", value)
    seen: set[str] = set()
    for target in value.values():
        if target in seen:
            raise _invalid(name, f'{name} contains multiple mappings for key "{target}"')
        seen.add(target)
    return value


def _leeway(config: Mapping[str, Any], name: str, default_s: float) -> float:
    """Returns a leeway in seconds, given as a duration or in nanoseconds. Zero means the default, and a negative value no leeway."""
    value = config.get(name) or 0
    if isinstance(value, str):
        try:
            value = parse_duration(value) * 1e9
        except ValueError:
            raise _invalid(name, f'{name} must be a duration such as "10s", got: {value}') from None
    if isinstance(value, bool) or not isinstance(value, int | float):
        raise _mistyped(name, "a duration", value)
    return max(0.0, value / 1e9) if value else default_s


def _url(config: Mapping[str, Any], name: str) -> str:
    url = _text(config, name)
    if url:
        _check(url, name)
    return url


def _check(url: str, name: str, *, has_secrets: bool = False) -> None:
    """Validates a URL. With ``has_secrets``, also refuses plain HTTP to another machine."""
    try:
        target = check_url(url)
        if has_secrets:
            refuse_exposed(target)
    except BadRequest as error:
        raise _invalid(name, f"error checking {name}: {error}") from None
