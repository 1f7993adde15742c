"""A node signs its requests with its private key, which never leaves it. Its token is not enough: every server and backup has all tokens,
so a thief of these would fetch the next secrets under an honest node's name.

The signature names the key of the server that is asked, so that server cannot repeat it at another.
"""

from __future__ import annotations

from typing import TypeVar

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from msgspec.structs import replace

from rostra.agent.admission.exchange import Admit, Renew
from rostra.agent.tls.authority import read_public_key
from rostra.common.private_keys import load_private_key

Signable = TypeVar("Signable", Admit, Renew)


def signed(request: Signable, private_key: bytes, servers_certificate: bytes) -> Signable:
    """The key is in PEM, and the certificate in DER."""
    key = load_private_key(private_key)
    assert isinstance(key, ec.EllipticCurvePrivateKey), "the node has made it"
    server = x509.load_der_x509_certificate(servers_certificate).public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
    return replace(request, signature=key.sign(_statement(request, server), ec.ECDSA(SHA256())))


def is_signed(request: Admit | Renew, servers_key: bytes) -> bool:
    """Whether the holder of the request's key has signed it for the server with this public key, in PEM."""
    try:
        read_public_key(request.key.encode()).verify(request.signature, _statement(request, servers_key), ec.ECDSA(SHA256()))
    except InvalidSignature:
        return False
    return True


def _statement(request: Admit | Renew, servers_key: bytes) -> bytes:
    """Returns the signed bytes. Every later version must sign the same ones."""
    purpose = "admission" if isinstance(request, Admit) else "report"
    return f"rostra {purpose} of {request.node} to\n".encode() + servers_key
