"""Reads the private key that a server's processes share when they run on several hosts. Each process derives the same token and node ID
from it (HKDF, RFC 5869)."""

import uuid
from pathlib import Path
from typing import Final

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from rostra.common.private_keys import load_private_key
from rostra.common.text.text_files import decode
from rostra.errors import RostraError

MAX_BYTES: Final = 65536


def read_node_key(path: Path) -> bytes:
    """Returns the key as canonical PEM, regardless of how the file was saved. Raises ``RostraError``."""
    try:
        with path.open("rb") as file:
            key = load_private_key(decode(file.read(MAX_BYTES), errors="replace").encode())
    except OSError as error:
        raise RostraError(f"{path}: {error.strerror}") from None
    except ValueError, UnsupportedAlgorithm:
        key = None
    if not isinstance(key, ec.EllipticCurvePrivateKey) or not isinstance(key.curve, ec.SECP256R1):
        raise RostraError(f"{path} does not contain a PEM-encoded P-256 private key: generate one with rostra node key")
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


def token_of(key: bytes, node: str) -> str:
    """Derives the secret of the node's token."""
    return _derived(key, f"rostra token of {node.lower()}")


def node_id_of(key: bytes, node: str) -> str:
    """Derives the node's ID. It is public, and reveals neither the key nor the token."""
    return _derived(key, f"rostra node ID of {node.lower()}")


def _derived(key: bytes, purpose: str) -> str:
    """Derives a UUID from the key for one purpose. Every later version of rostra must derive the same values."""
    private = load_private_key(key)
    assert isinstance(private, ec.EllipticCurvePrivateKey), "read_node_key has checked it"
    secret = private.private_numbers().private_value.to_bytes(32)
    return str(uuid.UUID(bytes=HKDF(SHA256(), 16, None, purpose.encode()).derive(secret), version=4))
