"""Contexts of clients judge certificates alike on every version of Python."""

import ssl
from datetime import timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import NameOID

from rostra.agent.tls.contexts import load_certificate
from rostra.agent.tls.material import Material, utc_now
from rostra.common.net.client_tls import VERIFY_FLAGS, client_context


def plain_authority() -> Material:
    """A root with a server's certificate, without key usage and key identifiers: as ``openssl req -x509`` and old tools make them."""
    keys = ec.generate_private_key(ec.SECP256R1()), ec.generate_private_key(ec.SECP256R1())
    root, name = (x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)]) for text in ("root", "db.example"))
    now = utc_now()

    def builder(subject: x509.Name, key: ec.EllipticCurvePrivateKey) -> x509.CertificateBuilder:
        return x509.CertificateBuilder(root, subject, key.public_key(), x509.random_serial_number(), now - timedelta(1), now + timedelta(1))

    authority = builder(root, keys[0]).add_extension(x509.BasicConstraints(True, None), True).sign(keys[0], SHA256())
    names = x509.SubjectAlternativeName([x509.DNSName("db.example")])
    leaf = builder(name, keys[1]).add_extension(names, False).sign(keys[0], SHA256())
    key = keys[1].private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    return Material(authority.public_bytes(Encoding.PEM), leaf.public_bytes(Encoding.PEM), key, now)


def shake_hands(client: ssl.SSLContext, material: Material, name: str) -> None:
    """In memory. Raises what the client says of the certificate."""
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    load_certificate(server, material)
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    ours = client.wrap_bio(down, up, server_hostname=name)
    theirs = server.wrap_bio(up, down, server_side=True)
    waiting = [ours, theirs]
    while waiting:
        for side in tuple(waiting):
            try:
                side.do_handshake()
            except ssl.SSLWantReadError:
                continue
            waiting.remove(side)


def test_an_authority_without_key_usage_is_one() -> None:
    material = plain_authority()
    context = client_context(authorities=material.authorities.decode())
    shake_hands(context, material, "db.example")
    with pytest.raises(ssl.SSLCertVerificationError, match="Hostname mismatch"):
        shake_hands(context, material, "other.example")
    with pytest.raises(ssl.SSLCertVerificationError):
        shake_hands(client_context(), material, "db.example")


def test_any_certificate_passes_where_none_is_verified() -> None:
    shake_hands(client_context(is_verified=False), plain_authority(), "other.example")


def test_the_flags_are_ours_and_not_those_of_this_python() -> None:
    for context in (client_context(), client_context(is_verified=False)):
        assert context.verify_flags == VERIFY_FLAGS
        assert context.minimum_version is ssl.TLSVersion.TLSv1_2
