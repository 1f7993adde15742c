"""Writes and reads the keys and certificates of a node. Each file is replaced atomically, and the node's key never changes. So the files
fit together at every moment."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from typing import Final

from rostra.agent.config import Settings
from rostra.agent.tls.authority import KeyPair, certify, fingerprint, make_authority, make_key, public_part, read_public_key
from rostra.agent.tls.connector import CertificateNames
from rostra.agent.tls.material import utc_now
from rostra.common.admission.folder import AdmissionFolder
from rostra.common.durable import make_folder, replace_file
from rostra.common.model.admission import Heritage, short_fingerprint
from rostra.errors import RostraError
from rostra.gossip.storage import PoolStorage

AUTHORITY_DAYS: Final = 100 * 365
AUTHORITY_BEGINS: Final = datetime(1970, 1, 1, tzinfo=UTC)
"""The authority is never renewed, so it must also be valid if the clock was ahead when it was made."""


def new_authority() -> KeyPair:
    return make_authority(utc_now(), AUTHORITY_DAYS, since=AUTHORITY_BEGINS)


class NodeKeys:
    """The methods raise ``OSError`` if a file cannot be read or written."""

    def __init__(self, settings: Settings) -> None:
        self.folder = AdmissionFolder(settings.server.data_dir)
        self._settings = settings

    def public_key(self) -> bytes:
        """In PEM. The first call makes the private key."""
        if not self.folder.key.exists():
            make_folder(self.folder.path)
            replace_file(self.folder.key, make_key())
        try:
            return public_part(self.folder.key.read_bytes())
        except (ValueError, TypeError):
            raise RostraError(f"{self.folder.key} holds no private key in PEM") from None

    def authority(self) -> KeyPair:
        """Only a server has the key."""
        return KeyPair(self.folder.authority.read_bytes(), self.folder.authority_key.read_bytes())

    def keep_authority(self, authority: KeyPair) -> None:
        make_folder(self.folder.path)
        replace_file(self.folder.authority_key, authority.key)
        replace_file(self.folder.authority, authority.certificate)

    def authority_name(self) -> str:
        """As in the gossip tag of a server; empty if the node has no usable authority."""
        try:
            return short_fingerprint(fingerprint(self.folder.authority.read_bytes()))
        except (FileNotFoundError, ValueError):
            return ""

    def certify_server(self, names: CertificateNames) -> None:
        """Issues this server's own certificate. It needs no other server, so a cluster can start after all certificates have ended."""
        key = read_public_key(self.public_key())
        replace_file(self.folder.certificate, certify(self.authority(), "server", key, utc_now(), self.lifetime, [names.server]))

    def keep_certificate(self, certificate: str, authority: str) -> None:
        """Stores a client's certificate, and the authority that has issued it."""
        replace_file(self.folder.certificate, certificate.encode())
        replace_file(self.folder.authority, authority.encode())

    @property
    def lifetime(self) -> timedelta:
        return timedelta(seconds=self._settings.admission.certificate_lifetime_s)

    def gossip_keys(self, pool: str = "lan") -> tuple[bytes, ...]:
        """The present keys, which ``rostra keyring`` may have changed. Raises ``RostraError`` if there are none."""
        keys = PoolStorage(self.folder.data / "gossip", pool).load_keys()
        if not keys:
            raise RostraError(f"{self.folder.data}/gossip/{pool}.keyring is missing: copy it from a server")
        return keys

    def keep_gossip_keys(self, keys: Sequence[bytes], *, is_server: bool) -> None:
        for pool in ("lan", "wan") if is_server else ("lan",):
            PoolStorage(self.folder.data / "gossip", pool).save_keys(keys)

    def heritage(self) -> Heritage:
        """Raises ``RostraError`` instead of ``OSError``: a backup without it could not bring the clients back."""
        try:
            authority = self.authority()
        except OSError as error:
            raise RostraError(f"{error.filename}: {error.strerror}") from None
        return Heritage(authority.certificate.decode(), authority.key.decode(), self.gossip_keys(), self._settings.dns.domain)
