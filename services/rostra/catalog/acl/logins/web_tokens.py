"""Verifies JSON Web Tokens (RFC 7519), and extracts the claims that binding rules use. The module performs no I/O.

A token's validity period is computed as in Consul 1.8.7, also when claims are missing. Every refusal is a ``PermissionDenied``. Any other
error is a bug in rostra or a library, and says nothing about the token.
"""

import re
from collections.abc import Callable, Generator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any, Final

import jwt
from msgspec import DecodeError, Struct, json

from rostra.catalog.acl.logins.keys import Key
from rostra.catalog.acl.logins.settings import ALGORITHMS, EDDSA, JwtSettings
from rostra.common.filters.logins import Identity, MappedClaims
from rostra.common.filters.selectors import UnknownValue
from rostra.errors import PermissionDenied

MAX_LENGTH: Final = 262_144
"""The maximum length of a token: enough for 1,000 groups with names of 190 characters."""
MAX_TIMESTAMP_S: Final = 2**53
"""Larger values are not valid times."""
NO_KEY: Final = "no known key successfully validated the token signature"
_INDEX: Final = re.compile(r"0|[1-9][0-9]{0,17}")
_KNOWN_ALGORITHMS: Final = (*ALGORITHMS, EDDSA, "HS256", "HS384", "HS512")
_SIGNATURES: Final = jwt.PyJWS()

type Claims = dict[str, Any]


class Unreadable(Struct, frozen=True):
    """The value of a claim that could not be read. For binding rules, it counts neither as present nor as absent."""

    reason: str


def key_id_of(token: str) -> str:
    """Returns the key ID in the token's unverified header, or an empty string. Raises ``PermissionDenied`` for a malformed token."""
    if not token:
        raise PermissionDenied("missing jwt")
    if len(token) > MAX_LENGTH:
        raise PermissionDenied(f"error parsing token: it is longer than {MAX_LENGTH} characters")
    with _parsing():
        return str(jwt.get_unverified_header(token).get("kid") or "")


def read_claims(token: str, keys: Sequence[Key], algorithms: Sequence[str], unreadable: str = "") -> Claims:
    """Returns the claims if one of the keys signed them. ``unreadable`` is the error to report if the token's key could not be loaded."""
    with _parsing():
        used = jwt.get_unverified_header(token).get("alg", "")
    if used not in algorithms:
        reason = f": it is signed with {used}, and the auth method accepts {', '.join(algorithms)}" if used in _KNOWN_ALGORITHMS else ""
        raise PermissionDenied(NO_KEY + reason)
    for key in keys:
        if used in key.algorithms and (payload := _verified_payload(token, key, used)) is not None:
            return _decode(payload)
    raise PermissionDenied(unreadable or NO_KEY)


def check_claims(claims: Claims, settings: JwtSettings, now_s: float, *, needs_expiration: bool = False) -> None:
    """Checks the time, the issuer and the audience."""
    _check_times(claims, settings, now_s, needs_expiration)
    if settings.issuer and claims.get("iss") != settings.issuer:
        raise _refuse("invalid issuer claim (iss)")
    audiences = audiences_in(claims)
    if not settings.audiences and audiences:
        raise _refuse("audience claim found in JWT but no audiences are bound")
    if settings.audiences and not any(bound in audiences for bound in settings.audiences):
        raise _refuse("aud claim does not match any bound audience")


def identity_from_claims(claims: Claims, settings: JwtSettings) -> Identity:
    """Returns the identity that binding rules see: the claims of ``ClaimMappings`` under "value", and those of ``ListClaimMappings`` under
    "list" (``rostra.common.filters.logins``)."""
    return {"value": _mapped(claims, settings.claims, _text), "list": _mapped(claims, settings.list_claims, _texts)}


def missing_claims(claims: Claims, settings: JwtSettings) -> list[str]:
    """Returns the names of the top-level claims that a mapping refers to, but that are absent."""
    return sorted({name for path in (*settings.claims, *settings.list_claims) if claims.get(name := _parts(path)[0]) is None})


@contextmanager
def _parsing() -> Generator[None]:
    """Converts the errors that PyJWT raises for a malformed token to ``PermissionDenied``."""
    try:
        yield
    except (jwt.InvalidTokenError, UnicodeError, RecursionError) as error:
        raise PermissionDenied(f"error parsing token: {error}") from None


def _verified_payload(token: str, key: Key, algorithm: str) -> bytes | None:
    """Returns None if the signature is not that of this key."""
    # PyJWT 2.16 introduces ``Key``, and deprecates the plain keys that older versions need.
    verifying_key = jwt.Key.load(key.key, algorithm) if hasattr(jwt, "Key") else key.key
    with _parsing():
        try:
            payload: bytes = _SIGNATURES.decode_complete(token, verifying_key, [algorithm])["payload"]
        except jwt.InvalidSignatureError:
            return None
    return payload


def _decode(payload: bytes) -> Claims:
    try:
        return json.decode(payload, type=dict[str, Any])
    except DecodeError, UnicodeDecodeError, RecursionError:
        raise PermissionDenied("error parsing token: the claims are not a JSON object") from None


def _refuse(problem: str) -> PermissionDenied:
    return PermissionDenied(f"error validating claims: {problem}")


def _check_times(claims: Claims, settings: JwtSettings, now_s: float, needs_expiration: bool) -> None:
    """Checks the validity period. A missing ``exp`` or ``nbf`` is estimated from the other times, with a leeway."""
    expires, not_before, issued = (_time(claims, name) for name in ("exp", "nbf", "iat"))
    if not (expires or not_before or issued):
        raise PermissionDenied("no issue time, notbefore, or expiration time encoded in token")
    if needs_expiration and not expires:
        raise _refuse("the token has no expiration time (exp)")
    valid_until = expires or max(not_before, issued) + settings.expiration_leeway_s
    valid_from = not_before or issued or expires - settings.not_before_leeway_s
    skew_s = settings.clock_skew_s
    if now_s + skew_s < valid_from:
        raise _refuse("validation failed, token not valid yet (nbf)")
    if now_s - skew_s > valid_until:
        raise _refuse("validation failed, token is expired (exp)")
    if now_s + skew_s < issued:
        raise _refuse("validation failed, token issued in the future (iat)")


def _time(claims: Claims, name: str) -> float:
    value = claims.get(name)
    if value is None:
        return 0.0
    if isinstance(value, bool) or not isinstance(value, int | float) or not abs(value) < MAX_TIMESTAMP_S:
        raise _refuse(f"{name} is not a valid timestamp")
    return float(value)


def audiences_in(claims: Claims) -> Sequence[str]:
    value = claims.get("aud")
    if value is None or value == "":
        return ()
    values = value if isinstance(value, list) else [value]
    if not all(isinstance(each, str) for each in values):
        raise _refuse("aud must be a string or a list of strings")
    return values


def _mapped(claims: Claims, names: Mapping[str, str], convert: Callable[[Any, str], object]) -> MappedClaims:
    known, unknown = {}, {}
    for path, name in names.items():
        try:
            if (found := _find(claims, path)) is not None:
                known[name] = convert(found, path)
        except UnknownValue as error:
            unknown[name] = f'claim "{path}" cannot be read: {error}'
    return MappedClaims(known, unknown)


def _find(claims: Claims, path: str) -> Any:
    """Returns a claim by name, or by a pointer like ``/a/0/b`` (RFC 6901). Returns None if it is absent or null.

    Raises ``UnknownValue`` if the claims have another shape than the pointer expects. Consul treats such a claim as absent, so that its
    selector ``value.first != guest`` for ``/groups/0`` would admit a token with ``"groups": "guest"``.
    """
    parts = _parts(path)
    if isinstance(top := claims.get(parts[0]), Unreadable):
        raise UnknownValue(top.reason)
    elsewhere = claims.get("_claim_names")  # OpenID Connect Core 1.0, section 5.6.2; Entra ID uses it for long lists of groups
    if claims.get(parts[0]) is None and isinstance(elsewhere, dict) and parts[0] in elsewhere:
        raise UnknownValue("the token contains only a reference to an external claim source")
    found: Any = claims
    for part in parts:
        match found:
            case None:
                break
            case dict():
                found = found.get(part)
            case list() if _INDEX.fullmatch(part):
                found = found[int(part)] if int(part) < len(found) else None
            case list():
                raise UnknownValue(f'"{part}" is not a list index')
            case _:
                raise UnknownValue(f'cannot look up "{part}" in a value that is not an object or a list')
    return found


def _parts(path: str) -> list[str]:
    return [part.replace("~1", "/").replace("~0", "~") for part in path[1:].split("/")] if path.startswith("/") else [path]


def _text(value: Any, claim: str) -> str:
    """Converts a claim to a string. Numbers lose their fraction, as in Consul."""
    match value:
        case str():
            return value
        case bool():
            return "true" if value else "false"
        case int() | float():
            return str(int(value))
        case _:
            kind = "map" if isinstance(value, dict) else "list"
            raise PermissionDenied(f"error converting claim '{claim}' to string from unknown type {kind}")


def _texts(value: Any, claim: str) -> tuple[str, ...]:
    """Converts a claim to a list of strings. A single value counts as a list of one. Empty strings are omitted, as in Consul."""
    if isinstance(value, dict):
        raise PermissionDenied(f'"{claim}" list claim could not be converted to string list')
    values = value if isinstance(value, list) else [value]
    if any(isinstance(each, dict | list) or each is None for each in values):
        raise PermissionDenied(f'a value in "{claim}" list claim could not be parsed as string')
    return tuple(_text(each, claim) for each in values if each != "")
