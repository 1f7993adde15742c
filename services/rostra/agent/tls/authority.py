"""Creates certificate authorities (CAs) and certificates, for ``rostra tls`` and for admission.

They have P-256 keys and Consul's names and key usages, so that both rostra and Consul agents accept them.
"""

import ipaddress
from collections.abc import Sequence
from datetime import datetime, timedelta
from hashlib import sha256
from typing import Final, get_args

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.types import CertificateIssuerPublicKeyTypes
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat, load_pem_public_key
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID
from msgspec import Struct

from rostra.agent.tls.lifetimes import BACKDATED
from rostra.common.private_keys import load_private_key
from rostra.errors import BadRequest

DAYS_MAX: Final = 365 * 200
USES: Final = {
    "server": (ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH),
    "client": (ExtendedKeyUsageOID.CLIENT_AUTH, ExtendedKeyUsageOID.SERVER_AUTH),
    "cli": (ExtendedKeyUsageOID.CLIENT_AUTH,),
}
"""The extended key usages by kind of certificate. An agent is both a server and a client."""


class KeyPair(Struct, frozen=True):
    """A certificate and its private key, in PEM."""

    certificate: bytes
    key: bytes


def make_authority(
    now: datetime, days: int, allowed_names: Sequence[str] = (), *, common_name: str = "", uri: str = "", since: datetime | None = None
) -> KeyPair:
    """Creates a root CA. Raises ``BadRequest``.

    With ``allowed_names``, its certificates are valid only for names in these domains. ``uri`` is its alternative name. ``since`` is the
    start of its validity, if that is not now.
    """
    key = ec.generate_private_key(ec.SECP256R1())
    serial = x509.random_serial_number()
    try:
        own_name = x509.NameAttribute(NameOID.COMMON_NAME, common_name or f"Agent CA {serial}")
        alternatives = [x509.UniformResourceIdentifier(uri)] if uri else []
    except ValueError as error:
        raise BadRequest(f"{error} (-common-name, -cluster-id, -domain)") from None
    name = x509.Name([x509.NameAttribute(NameOID.ORGANIZATION_NAME, "rostra"), own_name])
    builder = _builder(since or now - BACKDATED, now + _days(days), name, name, key.public_key(), serial, is_authority=True)
    builder = builder.add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(key.public_key()), critical=False)
    if alternatives:
        builder = builder.add_extension(x509.SubjectAlternativeName(alternatives), critical=False)
    if allowed_names:
        try:
            permitted = [x509.DNSName(each) for each in allowed_names]
        except ValueError as error:
            raise BadRequest(f"-additional-name-constraint: {error}", field="additional-name-constraint") from None
        builder = builder.add_extension(x509.NameConstraints(permitted, None), critical=True)
    return KeyPair(builder.sign(key, SHA256()).public_bytes(Encoding.PEM), _pem(key))


def make_certificate(
    authority: KeyPair, kind: str, now: datetime, days: int, names: Sequence[str], addresses: Sequence[str] = ()
) -> KeyPair:
    """Creates a certificate of ``kind`` (``USES``) for these names. The first name is its subject. Raises ``BadRequest``."""
    key = ec.generate_private_key(ec.SECP256R1())
    return KeyPair(certify(authority, kind, key.public_key(), now, _days(days), names, addresses), _pem(key))


def make_key() -> bytes:
    """Creates a private key, in PEM."""
    return _pem(ec.generate_private_key(ec.SECP256R1()))


def has_issued(authority: x509.Certificate, certificate: x509.Certificate) -> bool:
    """Whether the CA has signed the certificate directly. Raises ``UnsupportedAlgorithm`` if that cannot be verified."""
    try:
        certificate.verify_directly_issued_by(authority)
    except ValueError, InvalidSignature:
        return False
    except TypeError:
        if isinstance(authority.public_key(), get_args(CertificateIssuerPublicKeyTypes)):
            raise  # only a key that cannot sign explains this error
        return False
    return True


def public_part(key: bytes) -> bytes:
    """Returns the public key of a private key, both in PEM."""
    return load_private_key(key).public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)


def read_public_key(pem: bytes) -> ec.EllipticCurvePublicKey:
    """Parses a public key in PEM. Raises ``BadRequest`` for anything but a P-256 key."""
    try:
        key = load_pem_public_key(pem)
    except ValueError, UnsupportedAlgorithm:
        key = None
    if not isinstance(key, ec.EllipticCurvePublicKey) or not isinstance(key.curve, ec.SECP256R1):
        raise BadRequest("the key must be a PEM-encoded P-256 public key", field="key")
    return key


def fingerprint(certificate: bytes) -> bytes:
    """Returns the SHA-256 of the first certificate in the PEM data. Raises ``ValueError`` if there is none."""
    return x509.load_pem_x509_certificate(certificate).fingerprint(SHA256())


def key_digest(key: ec.EllipticCurvePublicKey) -> bytes:
    """Returns the SHA-256 of the key in DER, by which the servers identify an admitted node."""
    return sha256(key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)).digest()


def first_certificate(pem: bytes) -> bytes:
    """Returns only the first certificate of the PEM data. Raises ``ValueError`` if there is none."""
    return x509.load_pem_x509_certificate(pem).public_bytes(Encoding.PEM)


def certify(
    authority: KeyPair,
    kind: str,
    key: ec.EllipticCurvePublicKey,
    now: datetime,
    lifetime: timedelta,
    names: Sequence[str],
    addresses: Sequence[str] = (),
    *,
    uri: str = "",
) -> bytes:
    """Like ``make_certificate``, but for an existing key. ``uri`` is an additional alternative name. Returns the certificate in PEM."""
    issuer, issuer_key = _load_authority(authority)
    if issuer.not_valid_after_utc <= now:
        raise BadRequest(f"the CA certificate expired on {issuer.not_valid_after_utc:%Y-%m-%d %H:%M} UTC", field="ca")
    try:
        subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, names[0])])
        alternatives = [*(x509.DNSName(each) for each in names), *(x509.IPAddress(ipaddress.ip_address(each)) for each in addresses)]
        alternatives += [x509.UniformResourceIdentifier(uri)] if uri else []
    except ValueError as error:
        raise BadRequest(f"{error} (-additional-dnsname, -additional-ipaddress, -dc, -domain)") from None
    builder = _builder(now - BACKDATED, now + lifetime, subject, issuer.subject, key, x509.random_serial_number(), is_authority=False)
    builder = builder.add_extension(_key_identifier(issuer, issuer_key), critical=False)
    builder = builder.add_extension(x509.ExtendedKeyUsage(USES[kind]), critical=False)
    builder = builder.add_extension(x509.SubjectAlternativeName(alternatives), critical=False)
    return builder.sign(issuer_key, SHA256()).public_bytes(Encoding.PEM)


def bridge(old: KeyPair, new: bytes) -> bytes:
    """Returns a cross-certificate in which the CA ``old`` signs the name and key of the CA ``new`` (RFC 5280, section 3.2).

    When it is appended to a certificate from the new CA, a peer that trusts only the old CA can verify that certificate.
    """
    (issuer, issuer_key), subject = _load_authority(old), x509.load_pem_x509_certificate(new)
    key, serial = subject.public_key(), x509.random_serial_number()
    assert isinstance(key, ec.EllipticCurvePublicKey)
    builder = _builder(
        subject.not_valid_before_utc, subject.not_valid_after_utc, subject.subject, issuer.subject, key, serial, is_authority=True
    )
    builder = builder.add_extension(_key_identifier(issuer, issuer_key), critical=False)
    return builder.sign(issuer_key, SHA256()).public_bytes(Encoding.PEM)


def is_equivalent_chain(chain: bytes, other: bytes) -> bool:
    """Whether two PEM chains are the same except for dates: the leaves have the same issuer, key and names, and the rest is equal."""
    try:
        (one, *rest), (two, *other_rest) = x509.load_pem_x509_certificates(chain), x509.load_pem_x509_certificates(other)
    except ValueError:
        return False
    return (one.issuer, list(one.extensions), rest) == (two.issuer, list(two.extensions), other_rest)


def _days(days: int) -> timedelta:
    if not 1 <= days <= DAYS_MAX:
        raise BadRequest(f"-days={days}: must be between 1 and {DAYS_MAX}", field="days")
    return timedelta(days=days)


def _builder(
    not_before: datetime,
    not_after: datetime,
    subject: x509.Name,
    issuer: x509.Name,
    key: ec.EllipticCurvePublicKey,
    serial: int,
    *,
    is_authority: bool,
) -> x509.CertificateBuilder:
    usage = x509.KeyUsage(
        digital_signature=True,
        content_commitment=False,
        key_encipherment=not is_authority,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=is_authority,
        crl_sign=is_authority,
        encipher_only=False,
        decipher_only=False,
    )
    return (
        x509.CertificateBuilder(issuer, subject, key, serial, not_before, not_after)
        .add_extension(usage, critical=True)
        .add_extension(x509.BasicConstraints(ca=is_authority, path_length=None), critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key), critical=False)
    )


def _load_authority(authority: KeyPair) -> tuple[x509.Certificate, ec.EllipticCurvePrivateKey]:
    try:
        certificate = x509.load_pem_x509_certificate(authority.certificate)
    except ValueError:
        raise BadRequest("the CA file contains no PEM-encoded certificate", field="ca") from None
    try:
        key = load_private_key(authority.key)
    except ValueError:
        raise BadRequest("the CA key file contains no unencrypted PEM-encoded private key", field="key") from None
    if not isinstance(key, ec.EllipticCurvePrivateKey):
        raise BadRequest("the CA key is not an ECDSA key", field="key")
    if key.public_key() != certificate.public_key():
        raise BadRequest("the CA key does not match the CA certificate", field="key")
    return certificate, key


def _key_identifier(issuer: x509.Certificate, key: ec.EllipticCurvePrivateKey) -> x509.AuthorityKeyIdentifier:
    """Returns the key identifier from the CA's own certificate, which may differ from the usual digest of the key."""
    try:
        own = issuer.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value
    except x509.ExtensionNotFound:
        return x509.AuthorityKeyIdentifier.from_issuer_public_key(key.public_key())
    return x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(own)


def _pem(key: ec.EllipticCurvePrivateKey) -> bytes:
    return key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption())
