"""When the certificates in a file end, and whether that is soon. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from cryptography.x509 import Certificate

WARN_BEFORE: Final = timedelta(days=30)
BACKDATED: Final = timedelta(minutes=5)
"""A new certificate is valid from this long ago, so that machines whose clock is slightly behind accept it."""


@dataclass(frozen=True, slots=True)
class Lifetime:
    """A loaded certificate. ``key`` is the setting that names its file, for example ``tls.https.ca_file``."""

    key: str
    file: str
    subject: str
    ends: datetime
    renewed_after: timedelta | None = None
    """Half of the life of a certificate that renews itself: it is due then. None: an operator renews it."""

    @classmethod
    def of(cls, key: str, file: str, certificate: Certificate, *, renews_itself: bool = False) -> Lifetime:
        ends = certificate.not_valid_after_utc
        half = (ends - certificate.not_valid_before_utc - BACKDATED) / 2
        return cls(key, file, certificate.subject.rfc4514_string(), ends, half if renews_itself else None)

    @property
    def use(self) -> str:
        """``internal_rpc``, ``https``, ``grpc`` or ``etcd``."""
        return self.key.split(".")[-2]

    def ends_soon(self, now: datetime) -> bool:
        """Whether the certificate should be replaced now. True also after its end."""
        return self.ends - now <= (WARN_BEFORE if self.renewed_after is None else self.renewed_after / 2)

    def is_due(self, now: datetime) -> bool:
        """Whether a certificate that renews itself should do so now. So should one that is not valid yet: a clock was wrong."""
        half = self.renewed_after
        return half is not None and not half < self.ends - now <= 2 * half + BACKDATED


def authority_lifetimes(found: Sequence[tuple[str, str, Certificate]], chain: Sequence[Certificate], now: datetime) -> Iterator[Lifetime]:
    """Yields the lifetimes of the trusted authorities, each given with its key and file.

    Leaves out an authority that was renewed under the same name and key. Also leaves out one that had ended before it was loaded, as some
    in a system's bundle have, unless it issued ``chain`` or no other is left."""
    ends = sorted((each.not_valid_after_utc, _identity(each)) for _, _, each in found)
    latest = {identity: end for end, identity in ends}
    issuers = {each.issuer for each in chain}
    has_valid = any(end > now for end in latest.values())
    for key, file, each in found:
        end = each.not_valid_after_utc
        if end == latest[_identity(each)] and (end > now or each.subject in issuers or not has_valid):
            yield Lifetime.of(key, file, each)


def ending(lifetimes: Iterable[Lifetime], now: datetime) -> list[tuple[Lifetime, dict[str, str]]]:
    """Returns the certificates that end soon, each with the fields for the log. One that several settings share is returned once."""
    same: dict[tuple[str, str, datetime], list[Lifetime]] = {}
    for each in lifetimes:
        if each.ends_soon(now):
            same.setdefault((each.file, each.subject, each.ends), []).append(each)
    return [
        (uses[0], {"key": ", ".join(each.key for each in uses), "file": file, "subject": subject, "at": f"{ends:%Y-%m-%d %H:%M} UTC"})
        for (file, subject, ends), uses in same.items()
    ]


def _identity(authority: Certificate) -> tuple[bytes, bytes]:
    """The name and the public key, which a renewal keeps."""
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

    try:
        key = authority.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    except (UnsupportedAlgorithm, ValueError):
        key = authority.tbs_certificate_bytes
    return authority.subject.public_bytes(), key
