"""Authorities and certificates for tests, as files in a directory."""

import datetime
from collections.abc import Sequence
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID

from rostra.agent.tls.authority import KeyPair, make_authority, make_certificate
from rostra.agent.tls.material import utc_now
from rostra.config.settings import Tls, TlsSettings

NOTHING = TlsSettings(ca_file="", ca_path="", cert_file="", key_file="", tls_min_version="tlsv1_2", verify_incoming=False)


class Pki:
    """One authority and what it has signed. Files are named after what they hold."""

    def __init__(self, directory: Path) -> None:
        directory.mkdir(exist_ok=True)
        self.directory = directory
        self.authority = make_authority(utc_now(), 10)
        self.ca_file = directory / "ca.pem"
        self.ca_file.write_bytes(self.authority.certificate)

    def make(
        self,
        name: str = "server",
        kind: str = "server",
        names: Sequence[str] = ("server.dc1.consul", "localhost"),
        *,
        days: int = 5,
        ago_days: int = 0,
    ) -> KeyPair:
        """Writes ``NAME.pem`` and ``NAME-key.pem``; an older pair of that name is replaced."""
        made = make_certificate(self.authority, kind, utc_now() - datetime.timedelta(days=ago_days), days, names, ["127.0.0.1"])
        self.write(name, made)
        return made

    def write(self, name: str, pair: KeyPair) -> None:
        (self.directory / f"{name}.pem").write_bytes(pair.certificate)
        key = self.directory / f"{name}-key.pem"
        key.touch(0o600)
        key.write_bytes(pair.key)

    def settings(
        self,
        name: str = "server",
        *,
        ca_file: Path | str | None = None,
        verify_incoming: bool = True,
        verify_server_hostname: bool = False,
        tls_min_version: str = "tlsv1_2",
    ) -> TlsSettings:
        """For a listener that shows ``NAME`` and trusts this authority, or the one in ``ca_file``."""
        return TlsSettings(
            ca_file=str(self.ca_file if ca_file is None else ca_file),
            ca_path="",
            cert_file=str(self.directory / f"{name}.pem"),
            key_file=str(self.directory / f"{name}-key.pem"),
            tls_min_version=tls_min_version,
            verify_incoming=verify_incoming,
            verify_server_hostname=verify_server_hostname,
        )


def for_servers_only(file: Path, authority_key: Path) -> None:
    """Replaces a certificate by one whose only usage is serverAuth. No command makes that."""
    old = x509.load_pem_x509_certificate(file.read_bytes())
    key = serialization.load_pem_private_key(authority_key.read_bytes(), None)
    assert isinstance(key, ec.EllipticCurvePrivateKey)
    new = x509.CertificateBuilder(old.issuer, old.subject, old.public_key(), 1)
    new = new.not_valid_before(old.not_valid_before_utc).not_valid_after(old.not_valid_after_utc)
    for each in old.extensions:
        is_usage = isinstance(each.value, x509.ExtendedKeyUsage)
        new = new.add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]) if is_usage else each.value, each.critical)
    file.write_bytes(new.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM))


def only(section: str, settings: TlsSettings) -> Tls:
    """A process with certificates for one section."""
    sections = {"https": NOTHING, "grpc": NOTHING, "internal_rpc": NOTHING, section: settings}
    return Tls(**sections)
