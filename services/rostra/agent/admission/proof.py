"""A node signs its report with its private key, which never leaves it. Its token is not enough: every server and backup has all tokens, so
a thief of these would fetch the next secrets under an honest node's name.

The signature names the key of the server that is asked, so that server cannot repeat it at another.
"""

from __future__ import annotations

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from msgspec.structs import replace

from rostra.agent.admission.exchange import Renew
from rostra.agent.tls.authority import read_public_key
from rostra.common.private_keys import load_private_key


def signed(report: Renew, private_key: bytes, servers_certificate: bytes) -> Renew:
    """The key is in PEM, and the certificate in DER."""
    key = load_private_key(private_key)
    assert isinstance(key, ec.EllipticCurvePrivateKey), "the node has made it"
    server = x509.load_der_x509_certificate(servers_certificate).public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
    return replace(report, signature=key.sign(_statement(report, server), ec.ECDSA(SHA256())))


def is_signed(report: Renew, servers_key: bytes) -> bool:
    """Whether the holder of the report's key has signed it for the server with this public key, in PEM."""
    try:
        read_public_key(report.key.encode()).verify(report.signature, _statement(report, servers_key), ec.ECDSA(SHA256()))
    except InvalidSignature:
        return False
    return True


def _statement(report: Renew, servers_key: bytes) -> bytes:
    return f"rostra report of {report.node} to\n".encode() + servers_key
