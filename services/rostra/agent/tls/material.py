"""Reads and validates the certificates, keys and CAs ("authorities") of one ``tls`` section, before anything uses them.

All problems are reported together, and at startup rather than at the first handshake. Each names the configuration key and the file.

A key that other users can read causes only a warning, because Kubernetes mounts Secrets with mode 0644.
"""

import os
import re
import stat
import warnings
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

lazy from cryptography.exceptions import UnsupportedAlgorithm
lazy from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
lazy from cryptography.x509 import Certificate, ExtendedKeyUsage, ExtensionNotFound, load_pem_x509_certificate, load_pem_x509_certificates
lazy from cryptography.x509.oid import ExtendedKeyUsageOID

from rostra.agent.tls.lifetimes import Lifetime, authority_lifetimes
from rostra.common.text.text_files import decode
from rostra.config.settings import Etcd, TlsSettings
from rostra.errors import ConfigError
lazy from rostra.agent.tls.authority import has_issued
lazy from rostra.common.private_keys import EncryptedKey, load_private_key

SIZE_MAX: Final = 1 << 20
INTERNAL_RPC_SECTION: Final = "tls.internal_rpc"
"""The section with the certificate that other agents check."""
_CERTIFICATE: Final = re.compile(rb"-----BEGIN (?:X509 )?CERTIFICATE-----[^-]*-----END (?:X509 )?CERTIFICATE-----")


@dataclass(frozen=True, slots=True)
class Material:
    """The certificate chain, private key and trusted CAs of a listener, in PEM as in the files. An agent that only
    connects to servers may have no chain and no key."""

    authorities: bytes
    chain: bytes
    key: bytes = field(repr=False)
    lifetimes: Sequence[Lifetime] = field(compare=False)
    open_mode: int = field(default=0, compare=False)
    """The permissions of the key file if users other than its owner and group have access; otherwise 0."""
    is_for_clients: bool = field(default=True, compare=False)
    """Whether the certificate's key usages permit client authentication."""


def read_material(section: str, settings: TlsSettings, now: datetime) -> Material:
    """Reads the files of ``section`` (``tls.https``, ...). Raises ``ConfigError`` with all problems, each with key and file."""
    reader = _Reader(section, settings, now)
    material = reader.read()
    if reader.problems or material is None:
        raise ConfigError(reader.problems)
    return material


def etcd_lifetimes(etcd: Etcd, now: datetime) -> list[Lifetime]:
    """Returns the lifetimes of the certificates for etcd. Skips a file that cannot be used: the consensus role reports that."""

    def read(path: str) -> list[Certificate]:
        try:
            return _certificates(decode(Path(path).read_bytes(), errors="replace").encode()) if path else []
        except OSError, ValueError:
            return []

    chain = read(etcd.cert_file)
    authorities = [("etcd.ca_file", etcd.ca_file, each) for each in read(etcd.ca_file)]
    return [*(Lifetime.of("etcd.cert_file", etcd.cert_file, each) for each in chain), *authority_lifetimes(authorities, chain, now)]


class _Reader:
    def __init__(self, section: str, settings: TlsSettings, now: datetime) -> None:
        self.problems: list[str] = []
        self._section = section
        self._settings = settings
        self._now = now
        self._mode = 0
        """The permissions of the last file read."""

    def read(self) -> Material | None:
        settings, section = self._settings, self._section
        files = [(key, path, self._read(key, path)) for key, path in self._authority_files()]
        authorities = [
            (f"{section}.{key}", path, each) for key, path, data in files for each in self._parse(key, path, data, _certificates) or ()
        ]
        trusted = b"\n".join(data for _, _, data in files if data is not None)
        if not settings.is_on:
            return Material(trusted, b"", b"", tuple(authority_lifetimes(authorities, [], self._now)))
        chain_pem = self._read("cert_file", settings.cert_file)
        chain = self._parse("cert_file", settings.cert_file, chain_pem, load_pem_x509_certificates)
        key_pem = self._read("key_file", settings.key_file)
        open_mode = self._mode if self._mode & stat.S_IRWXO else 0
        key = None if key_pem is None else self._parse_key(key_pem)
        if chain and not settings.renews_itself:  # with automatic renewal, the agent must start in order to get a new one
            self._check_dates(chain)
        if chain and key is not None and key.public_key() != chain[0].public_key():
            self._problem("key_file", settings.key_file, f"does not match {section}.cert_file {settings.cert_file}")
        is_checked = section == INTERNAL_RPC_SECTION and not settings.renews_itself
        if chain and authorities and is_checked and (problem := _issuer_problem(chain, [each for _, _, each in authorities])):
            self._problem("cert_file", settings.cert_file, problem)
        if self.problems or not chain or chain_pem is None or key_pem is None:
            return None
        own = (Lifetime.of(f"{section}.cert_file", settings.cert_file, each, renews_itself=settings.renews_itself) for each in chain)
        lifetimes = (*own, *authority_lifetimes(authorities, chain, self._now))
        return Material(trusted, chain_pem, key_pem, lifetimes, open_mode, _is_for_clients(chain[0]))

    def _authority_files(self) -> Iterator[tuple[str, str]]:
        if self._settings.ca_file:
            yield "ca_file", self._settings.ca_file
        if os.path.exists(self._settings.client_authorities):  # the first start creates it
            yield "ca_file", self._settings.client_authorities
        if self._settings.ca_path:
            try:
                names = sorted(each for each in Path(self._settings.ca_path).iterdir() if each.is_file())
            except OSError as error:
                self._problem("ca_path", self._settings.ca_path, (error.strerror or str(error)).lower())
                return
            if not names:
                self._problem("ca_path", self._settings.ca_path, "the directory contains no files")
            yield from (("ca_path", str(name)) for name in names)

    def _read(self, key: str, path: str) -> bytes | None:
        """Reads the file only once, so that the checked content is the used content even if the file is being replaced."""
        try:
            with open(path, "rb") as file:
                self._mode = stat.S_IMODE(os.fstat(file.fileno()).st_mode)
                data = file.read(SIZE_MAX)
        except OSError as error:
            self._problem(key, path, (error.strerror or str(error)).lower())
            return None
        return decode(data, errors="replace").encode()

    def _parse[T](self, key: str, path: str, data: bytes | None, parse: Callable[[bytes], T]) -> T | None:
        try:
            return None if data is None else parse(data)
        except ValueError:
            self._problem(key, path, "contains no PEM-encoded certificate")
        return None

    def _parse_key(self, data: bytes) -> PrivateKeyTypes | None:
        try:
            return load_private_key(data)
        except EncryptedKey:
            self._problem("key_file", self._settings.key_file, "is encrypted; password-protected keys are not supported")
        except ValueError:
            self._problem("key_file", self._settings.key_file, "contains no PEM-encoded private key")
        return None

    def _check_dates(self, chain: Sequence[Certificate]) -> None:
        for each in chain:
            if each.not_valid_after_utc <= self._now:
                self._problem("cert_file", self._settings.cert_file, f"expired on {each.not_valid_after_utc:%Y-%m-%d %H:%M} UTC")
            elif each.not_valid_before_utc > self._now:
                self._problem("cert_file", self._settings.cert_file, f"is not valid before {each.not_valid_before_utc:%Y-%m-%d %H:%M} UTC")

    def _problem(self, key: str, path: str, message: str) -> None:
        self.problems.append(f"{self._section}.{key} {path}: {message}")


def _certificates(data: bytes) -> list[Certificate]:
    """Parses a bundle of CA certificates.

    Public bundles contain old ones with serial number 0, which ``cryptography`` warns about and plans to reject. Such certificates are then
    skipped here; the TLS libraries still trust them.
    """
    found = []
    with warnings.catch_warnings(action="ignore"):
        for block in _CERTIFICATE.findall(data):
            try:
                found.append(load_pem_x509_certificate(block))
            except ValueError as error:
                if "serial" not in str(error).lower():
                    raise
    if not found:
        raise ValueError("no certificate")
    return found


def _is_for_clients(certificate: Certificate) -> bool:
    """Whether the certificate permits client authentication. One without extended usages permits all (RFC 5280, section 4.2.1.12)."""
    try:
        return ExtendedKeyUsageOID.CLIENT_AUTH in certificate.extensions.get_extension_for_class(ExtendedKeyUsage).value
    except ExtensionNotFound, ValueError:
        return True


def _issuer_problem(chain: Sequence[Certificate], authorities: Sequence[Certificate]) -> str:
    """Returns why the chain is untrusted, or an empty string if one of its certificates is a trusted CA or was issued directly by one."""
    try:
        if any(each == authority or has_issued(authority, each) for each in chain for authority in authorities):
            return ""
    except UnsupportedAlgorithm as error:
        return f"cannot be verified against its CA: {error}"
    return "is not signed by a CA that this agent trusts: other agents would reject it"


def utc_now() -> datetime:
    """Returns the wall-clock time, which the validity of certificates depends on."""
    return datetime.now(UTC)
