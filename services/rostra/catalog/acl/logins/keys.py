"""Parses the public keys that verify JWT signatures, from PEM text or from a JWK Set (RFC 7517). The module performs no I/O."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

import jwt
from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePublicKey
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPublicKey
from cryptography.hazmat.primitives.serialization import load_pem_public_key
from msgspec import Struct

from rostra.errors import BadRequest

PublicKey = RSAPublicKey | EllipticCurvePublicKey | Ed25519PublicKey

_PUBLIC: Final = ("kty", "crv", "n", "e", "x", "y")
"""The members of a JWK that make up the public key (RFC 7518, section 6)."""
_KEY_TYPES: Final = ("RSA", "EC", "OKP")
"""The values of ``kty`` for a key pair."""
_REASON_LENGTH: Final = 200
"""Older versions of PyJWT quote the whole key in an error."""
_RSA_BITS_MIN: Final = 2048
"""RFC 7518, section 3.3. PyJWT can check this only since 2.11."""
_CURVES: Final = {"secp256r1": "ES256", "secp384r1": "ES384", "secp521r1": "ES512"}


class Key(Struct, frozen=True):
    """A public key with its ID, which may be empty, and the algorithms that fit it."""

    key: PublicKey
    id: str = ""

    @property
    def algorithms(self) -> Sequence[str]:
        """The signature algorithms that this key supports (RFC 7518, section 3.1; RFC 8037)."""
        match self.key:
            case RSAPublicKey():
                return ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512") if self.key.key_size >= _RSA_BITS_MIN else ()
            case EllipticCurvePublicKey():
                return tuple(_CURVES[name] for name in (self.key.curve.name,) if name in _CURVES)
            case _:
                return ("EdDSA",)


class KeySet(Struct, frozen=True):
    """The public keys for signatures that a provider publishes."""

    keys: Sequence[Key] = ()
    unreadable: Mapping[str, str] = {}
    """By key ID, the reason why PyJWT refuses the key."""


def read_public_key(text: str, setting: str) -> Key:
    """Parses a public key, or a certificate's key, from PEM text. ``setting`` names the setting in errors."""
    pem = text.encode()
    try:
        is_certificate = b"BEGIN CERTIFICATE-" in pem
        key = x509.load_pem_x509_certificate(pem).public_key() if is_certificate else load_pem_public_key(pem)
    except ValueError, UnsupportedAlgorithm:
        key = None
    if not isinstance(key, PublicKey):
        problem = "data does not contain any valid RSA, ECDSA, or ED25519 public keys"
        raise BadRequest(f"Invalid Auth Method: error parsing public key {setting}: {problem}", field=f"Config.{setting}")
    return Key(key)


def read_key_set(document: dict[str, Any]) -> KeySet:
    """Parses a JWK Set, which is slow for a large one. Secret keys are skipped, because anybody who can read the set has them."""
    entries = document.get("keys")
    found, unreadable = [], {}
    for entry in entries if isinstance(entries, list) else ():
        if not isinstance(entry, dict) or entry.get("kty") not in _KEY_TYPES or (entry.get("use") or "sig") != "sig" or "d" in entry:
            continue
        key_id = str(entry.get("kid") or "")
        try:
            key = jwt.PyJWK({name: entry[name] for name in _PUBLIC if isinstance(entry.get(name), str)}).key
        except (jwt.PyJWTError, ValueError) as error:
            unreadable[key_id] = str(error)[:_REASON_LENGTH]
            continue
        if isinstance(key, PublicKey):
            found.append(Key(key, key_id))
    return KeySet(found, unreadable)
