"""Computes when certificates expire, and whether that is soon enough for a warning or a renewal. The module performs no I/O."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final

lazy from cryptography.exceptions import UnsupportedAlgorithm
lazy from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
lazy from cryptography.x509 import Certificate

WARN_BEFORE: Final = timedelta(days=30)
BACKDATED: Final = timedelta(minutes=5)
"""A new certificate is valid from this long ago, so that machines whose clock is slightly behind accept it."""


@dataclass(frozen=True, slots=True)
class Lifetime:
    """The expiry of a loaded certificate. ``key`` is the setting that names its file, for example ``tls.https.ca_file``."""

    key: str
    file: str
    subject: str
    expires_at: datetime
    renewed_after: timedelta | None = None
    """Half the lifetime of an automatically renewed certificate, after which it is due. None if an operator renews it."""

    @classmethod
    def of(cls, key: str, file: str, certificate: Certificate, *, renews_itself: bool = False) -> Lifetime:
        expires_at = certificate.not_valid_after_utc
        half = (expires_at - certificate.not_valid_before_utc - BACKDATED) / 2
        return cls(key, file, certificate.subject.rfc4514_string(), expires_at, half if renews_itself else None)

    @property
    def use(self) -> str:
        """The section that uses the certificate: ``internal_rpc``, ``https``, ``grpc`` or ``etcd``."""
        return self.key.split(".")[-2]

    def expires_soon(self, now: datetime) -> bool:
        """Whether the certificate should be replaced now. Also true after its expiry."""
        return self.expires_at - now <= (WARN_BEFORE if self.renewed_after is None else self.renewed_after / 2)

    def is_due(self, now: datetime) -> bool:
        """Whether an automatically renewed certificate is due for renewal. It is also due if it is not valid yet, as a clock was wrong."""
        half = self.renewed_after
        return half is not None and not half < self.expires_at - now <= 2 * half + BACKDATED


def authority_lifetimes(found: Sequence[tuple[str, str, Certificate]], chain: Sequence[Certificate], now: datetime) -> Iterator[Lifetime]:
    """Yields the lifetimes of the trusted CAs. ``found`` lists each with its configuration key and file.

    Omits a CA that was renewed under the same name and key. Also omits one that had expired before it was loaded, as some in a system
    bundle have, unless it issued ``chain`` or no valid CA is left.
    """
    expirations = sorted((each.not_valid_after_utc, _identity(each)) for _, _, each in found)
    latest = {identity: end for end, identity in expirations}
    issuers = {each.issuer for each in chain}
    has_valid = any(end > now for end in latest.values())
    for key, file, each in found:
        end = each.not_valid_after_utc
        if end == latest[_identity(each)] and (end > now or each.subject in issuers or not has_valid):
            yield Lifetime.of(key, file, each)


def expiring_soon(lifetimes: Iterable[Lifetime], now: datetime) -> list[tuple[Lifetime, dict[str, str]]]:
    """Returns the certificates that expire soon, each with the fields for the log. One that several settings share is returned once."""
    same: dict[tuple[str, str, datetime], list[Lifetime]] = {}
    for each in lifetimes:
        if each.expires_soon(now):
            same.setdefault((each.file, each.subject, each.expires_at), []).append(each)
    return [
        (uses[0], {"key": ", ".join(each.key for each in uses), "file": file, "subject": subject, "at": f"{expires_at:%Y-%m-%d %H:%M} UTC"})
        for (file, subject, expires_at), uses in same.items()
    ]


def _identity(authority: Certificate) -> tuple[bytes, bytes]:
    """Returns the CA's name and public key, which stay the same when it is renewed."""
    try:
        key = authority.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    except UnsupportedAlgorithm, ValueError:
        key = authority.tbs_certificate_bytes
    return authority.subject.public_bytes(), key
