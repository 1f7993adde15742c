"""Signs and verifies a node's requests to the admission port. The node's private key never leaves the node.

A token is not enough, because every server and every backup contains all tokens. An attacker with these tokens could otherwise fetch the
next cluster secrets in the name of an honest node.

The signature covers the public key of the receiving server, so that server cannot replay the request to another one.
"""

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from msgspec.structs import replace

from rostra.agent.admission.exchange import Admit, Renew
from rostra.agent.tls.authority import read_public_key
from rostra.common.private_keys import load_private_key
from rostra.version import VERSION


def signed[Signable: (Admit, Renew)](request: Signable, private_key: bytes, server_certificate: bytes) -> Signable:
    """Returns the request with this node's version, and a signature for the server that has this certificate. The key is in PEM, and the
    certificate in DER."""
    key = load_private_key(private_key)
    assert isinstance(key, ec.EllipticCurvePrivateKey), "the node has made it"
    server = x509.load_der_x509_certificate(server_certificate).public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
    return replace(request, version=VERSION, signature=key.sign(_bytes_to_sign(request, server), ec.ECDSA(SHA256())))


def is_signed(request: Admit | Renew, server_key: bytes) -> bool:
    """Whether the holder of the request's key has signed it for the server with this public key, in PEM."""
    try:
        read_public_key(request.key.encode()).verify(request.signature, _bytes_to_sign(request, server_key), ec.ECDSA(SHA256()))
    except InvalidSignature:
        return False
    return True


def _bytes_to_sign(request: Admit | Renew, server_key: bytes) -> bytes:
    """Returns the bytes that the signature covers. Their format must never change, because other versions verify it."""
    purpose = "admission" if isinstance(request, Admit) else "report"
    return f"rostra {purpose} of {request.node} to\n".encode() + server_key
