"""Keys, and JSON Web Tokens signed with them."""

import json
import time
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from typing import Any

import jwt
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from cryptography.x509.oid import NameOID

CURVE = ec.generate_private_key(ec.SECP256R1())
RSA = rsa.generate_private_key(65537, 2048)
ED25519 = ed25519.Ed25519PrivateKey.generate()
STRANGER = ec.generate_private_key(ec.SECP256R1())
"""Signs tokens that nobody trusts."""


def pem(key: Any) -> str:
    """The public key as PEM text."""
    text: bytes = key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
    return text.decode()


def signed(claims: dict[str, Any] | None = None, key: Any = CURVE, algorithm: str = "ES256", headers: dict[str, Any] | None = None) -> str:
    """A token with these claims, issued now if they have no times."""
    payload = json.dumps(claims or {"iat": int(time.time())}).encode()
    return jwt.PyJWS().encode(payload, None if algorithm == "none" else jwt.Key.load(key, algorithm), algorithm, headers=headers)


def certificate(address: str = "127.45.1.1", key: Any = CURVE) -> str:
    """A certificate for an address that is its own authority, as PEM text."""
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "provider")])
    now = datetime.now(UTC)
    built = x509.CertificateBuilder(name, name, key.public_key(), 1, now - timedelta(hours=1), now + timedelta(days=1))
    built = built.add_extension(x509.SubjectAlternativeName([x509.IPAddress(ip_address(address))]), critical=False)
    built = built.add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
    return built.sign(key, SHA256()).public_bytes(Encoding.PEM).decode()
