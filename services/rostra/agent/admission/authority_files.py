"""Reads the CA certificates ("authorities") that applications must trust, for the API that publishes them.

They come from the node's files, so every process of the node returns the same ones.
"""

import asyncio
import time
from collections.abc import Callable
from typing import Final

lazy from cryptography import x509
lazy from cryptography.hazmat.primitives.hashes import SHA1
lazy from cryptography.hazmat.primitives.serialization import Encoding

from rostra.agent.file_watch import Stamps, stamps_of
from rostra.common.admission.directory import AdmissionDirectory
from rostra.common.files.disk_threads import on_disk
from rostra.common.model.authorities import Authorities, Authority
from rostra.errors import Unavailable

CACHE_TTL_S: Final = 0.25
"""How long a result is cached. Callers need no token, so their request rate must not determine how often the disk is read."""


class AuthorityFiles:
    """A cache of the CA certificates in the node's admission directory."""

    def __init__(self, directory: AdmissionDirectory, clock: Callable[[], float] = time.monotonic) -> None:
        self._directory = directory
        self._clock = clock
        self._refresh_at = 0.0
        self._refresh_lock = asyncio.Lock()
        self._stamps: Stamps = {}
        self._cached = Authorities(0, ())

    async def read(self) -> Authorities:
        """Returns the CA certificates with their blocking-query index. Raises ``Unavailable`` if there are none."""
        async with self._refresh_lock:
            if self._clock() >= self._refresh_at:
                await on_disk(self._refresh)
                self._refresh_at = self._clock() + CACHE_TTL_S
        if not self._cached.all:
            raise Unavailable("no CA certificate is available yet: this agent has not received its certificate from a server")
        return self._cached

    def _refresh(self) -> None:
        directory = self._directory
        stamps = stamps_of([directory.certificate, directory.authority, directory.client_authorities])
        if stamps == self._stamps:
            return
        try:
            own_certificate = directory.certificate.read_bytes() if directory.certificate in stamps else b""
            found = _parse_authorities([file.read_bytes() for file in stamps if file != directory.certificate], own_certificate)
        except (OSError, ValueError) as error:
            raise Unavailable(f"cannot read the CA certificates of this agent: {type(error).__name__}") from None
        self._stamps = stamps
        if found != self._cached.all:  # the index is the files' modification time, so that it does not go back after a restart
            written_ms = max((modified_ns for _, _, modified_ns, _ in stamps.values()), default=0) // 10**6
            self._cached = Authorities(max(written_ms, self._cached.index + 1), found)


def _parse_authorities(files: list[bytes], own_certificate: bytes) -> tuple[Authority, ...]:
    """Parses the CA certificates in ``files``. The active CA, which issued the node's certificate ``own_certificate``, comes first.

    On a server with ``auto_encrypt``, ``own_certificate`` is empty. The active CA is then the one that the server signs with.
    """
    found = list(dict.fromkeys(each for data in files for each in x509.load_pem_x509_certificates(data)))
    if own_certificate:
        issuer = x509.load_pem_x509_certificate(own_certificate).issuer
        found.sort(key=lambda each: each.subject != issuer)
    return tuple(
        Authority(
            pem=each.public_bytes(Encoding.PEM).decode(),
            digest=each.fingerprint(SHA1()),  # noqa: S303 (a name, not a proof)
            name=each.subject.rfc4514_string(),
            serial=each.serial_number,
            key_id=x509.SubjectKeyIdentifier.from_public_key(each.public_key()).digest,
            not_before=each.not_valid_before_utc,
            not_after=each.not_valid_after_utc,
            is_active=each is found[0],
        )
        for each in found
    )
