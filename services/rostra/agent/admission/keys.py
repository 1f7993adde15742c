"""Creates, reads and writes the keys and certificates of a node, in the directory ``admission`` of its data directory.

Each file is replaced atomically, and the node's own key never changes. A server also has all cluster secrets in one file, from which it
repairs the other files at startup. An *authority* is a CA. A *bridge* is a cross-certificate in which the previous CA signs the next one,
so that peers that trust only an old CA can verify new certificates. The *cluster secrets* are the CA with its key, and the gossip keys. A
process is *apart* (``is_apart``) if it has its own data directory, and so has no gossip keyring files.
"""

import ipaddress
import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final

import msgspec
from msgspec.structs import replace

from rostra.agent.tls.authority import (
    KeyPair,
    bridge,
    certify,
    fingerprint,
    is_equivalent_chain,
    make_authority,
    make_key,
    public_part,
    read_public_key,
)
from rostra.agent.tls.connector import CertificateNames
from rostra.agent.tls.material import utc_now
from rostra.common.admission.directory import AdmissionDirectory
from rostra.common.files.durable import make_directory, replace_file
from rostra.common.model.admission import LINK_HOST, MAX_FORMER, NODE_URI, ClusterSecrets, short_fingerprint
from rostra.config import Settings
from rostra.errors import ConfigError, RostraError
from rostra.gossip.storage import PoolStorage

AUTHORITY_DAYS: Final = 100 * 365
AUTHORITY_VALID_FROM: Final = datetime(1970, 1, 1, tzinfo=UTC)
"""A CA is valid from 1970, so that it also works if the clock was ahead when it was created."""
FILE_POLL_INTERVAL_S: Final = 0.5
"""How often each process of a node polls for new files."""


def new_authority() -> KeyPair:
    return make_authority(utc_now(), AUTHORITY_DAYS, since=AUTHORITY_VALID_FROM)


def with_new_authority(secrets: ClusterSecrets) -> ClusterSecrets:
    """Returns the secrets with a new CA, as the first step of a rotation. The old CA key signs the bridge, and is then discarded."""
    new = new_authority()
    return replace(
        secrets,
        authority=new.certificate.decode(),
        authority_key=new.key.decode(),
        former_authorities=(secrets.authority, *secrets.former_authorities)[:MAX_FORMER],
        bridges=(bridge(_signer(secrets), new.certificate).decode(), *secrets.bridges)[:MAX_FORMER],
        trusts_former=True,
    )


def is_server_name(name: str, names: CertificateNames) -> bool:
    """Whether a certificate with this name could be mistaken for a server's certificate, in any datacenter."""
    return bool(re.fullmatch(rf"(.*\.)?(server|\*)\.[^.]+\.{re.escape(names.server.split('.', 2)[2])}\.?", name.lower()))


def certify_member(
    secrets: ClusterSecrets,
    kind: str,
    names: CertificateNames,
    node: str,
    key: bytes,
    address: str,
    lifetime: timedelta,
    now: datetime,
    extra_names: Sequence[str] = (),
) -> bytes:
    """Issues the certificate of an admitted node for the public ``key``, and returns it followed by the bridges.

    ``kind`` is ``server`` or ``client``. The certificate is also used for HTTPS.
    """
    own = f"{node.lower()}.node.{names.server.split('.', 2)[2]}"
    hosts = [names.server if kind == "server" else names.client, "localhost", *([] if is_server_name(own, names) else [own])]
    hosts += extra_names
    addresses = dict.fromkeys(("127.0.0.1", "::1"))
    with suppress(ValueError):
        addresses[str(ipaddress.ip_address(address.partition("%")[0]))] = None
    leaf = certify(_signer(secrets), kind, read_public_key(key), now, lifetime, hosts, list(addresses), uri=NODE_URI + node.lower())
    return leaf + "".join(secrets.bridges).encode()


def certify_link(secrets: ClusterSecrets, member: str, key: bytes, lifetime: timedelta, now: datetime) -> bytes:
    """Issues the certificate of a link (another cluster that reads this one), and returns it followed by the bridges.

    It is valid only for client authentication, and names no agent or address.
    """
    leaf = certify(_signer(secrets), "cli", read_public_key(key), now, lifetime, [LINK_HOST], uri=NODE_URI + member)
    return leaf + "".join(secrets.bridges).encode()


class NodeKeys:
    """The node's key and certificate files. Methods raise ``OSError`` if a file cannot be read or written."""

    def __init__(self, settings: Settings, date: Callable[[], datetime] = utc_now) -> None:
        self.directory = AdmissionDirectory(settings.server.data_dir)
        self.date = date
        """The wall clock, which sets the start of a new certificate's validity."""
        self._settings = settings

    def public_key(self) -> bytes:
        """Returns the node's public key in PEM. The first call creates the private key."""
        if not self.directory.key.exists():
            make_directory(self.directory.path)
            replace_file(self.directory.key, self._settings.admission.node_key or make_key())
        try:
            return public_part(self.directory.key.read_bytes())
        except ValueError:
            raise RostraError(f"{self.directory.key} contains no PEM-encoded private key") from None

    def authority(self) -> KeyPair:
        """Returns the CA certificate and key from this server's files. With ``auto_encrypt``, this CA signs client certificates."""
        return KeyPair(self.directory.authority.read_bytes(), self.directory.authority_key.read_bytes())

    def store_authority(self, authority: KeyPair) -> None:
        make_directory(self.directory.path)
        replace_file(self.directory.authority_key, authority.key)
        replace_file(self.directory.authority, authority.certificate)

    def authority_name(self) -> str:
        """Returns the short fingerprint of the node's CA, as in a server's gossip tag. Empty if the node has no usable CA file."""
        try:
            return short_fingerprint(fingerprint(self.directory.authority.read_bytes()))
        except FileNotFoundError, ValueError:
            return ""

    def store_cluster_secrets(self, secrets: ClusterSecrets, names: CertificateNames, address: str = "") -> None:
        """Stores a server's secrets, and the CA files and certificate derived from them. ``store_gossip_keys`` writes the gossip
        keyrings."""
        make_directory(self.directory.path)
        _write_if_changed(self.directory.secrets, msgspec.json.encode(secrets))
        self.certify_server(names, address, is_due=False)

    def certify_server(self, names: CertificateNames, address: str = "", *, is_due: bool = True) -> bool:
        """Issues this server's own certificate if ``is_due``, or if its names or its CA have changed. Returns whether it did.

        No other server is needed, so a cluster can start after all its certificates have expired.
        """
        secrets, file = self._read_secrets(), self.directory.certificate
        _write_if_changed(self.directory.authority_key, secrets.authority_key.encode())
        _write_if_changed(self.directory.authority, "".join(secrets.trusted).encode())
        node = self._settings.identity.node_name
        extra_names = self._settings.admission.certificate_names
        chain = certify_member(secrets, "server", names, node, self.public_key(), address, self.lifetime, self.date(), extra_names)
        if not is_due and file.exists() and is_equivalent_chain(file.read_bytes(), chain):
            return False
        replace_file(file, chain)
        return True

    def store_renewal(self, certificate: str, authorities: str) -> None:
        """Stores the CAs that an admitted client trusts, and its new certificate unless that is empty."""
        _write_if_changed(self.directory.authority, authorities.encode())
        if certificate:
            replace_file(self.directory.certificate, certificate.encode())

    def store_certificate(self, certificate: str, authority: str) -> None:
        """Stores a client's certificate, and the CA that issued it."""
        replace_file(self.directory.certificate, certificate.encode())
        replace_file(self.directory.authority, authority.encode())

    @property
    def lifetime(self) -> timedelta:
        return timedelta(seconds=self._settings.admission.certificate_lifetime_s)

    def gossip_keys(self, pool: str = "lan") -> tuple[bytes, ...]:
        """Returns the pool's current gossip keys, which ``rostra keyring`` may have changed. Raises ``RostraError`` if there are none."""
        storage = PoolStorage(self.directory.data / "gossip", pool)
        try:
            keys = storage.load_keys()
        except ConfigError:
            raise RostraError(f"cannot read {storage.keyring_file}: if the file is corrupt, restart this agent to replace it") from None
        if not keys:
            raise RostraError(f"{self.directory.data}/gossip/{pool}.keyring is missing: copy it from a server")
        return keys

    def store_gossip_keys(self, keys: Sequence[bytes], *, is_server: bool) -> None:
        if self._settings.admission.is_apart:
            return
        for pool in ("lan", "wan") if is_server else ("lan",):
            PoolStorage(self.directory.data / "gossip", pool).save_keys(keys)

    def cluster_secrets(self) -> ClusterSecrets:
        """Returns the cluster secrets from this server's files.

        Raises ``RostraError`` instead of ``OSError`` if they cannot be read. A backup without the secrets could not bring the clients back.
        """
        try:
            stored = self._read_secrets()
            return stored if self._settings.admission.is_apart else replace(stored, gossip_keys=self.gossip_keys())
        except OSError as error:
            raise RostraError(f"{error.filename}: {error.strerror}") from None

    def _read_secrets(self) -> ClusterSecrets:
        """Reads the secrets file. A server with an old data directory initially lacks it, so the CA files serve as a fallback."""
        try:
            return msgspec.json.decode(self.directory.secrets.read_bytes(), type=ClusterSecrets)
        except FileNotFoundError:
            authority = self.authority()
            return ClusterSecrets(authority.certificate.decode(), authority.key.decode(), (), self._settings.dns.domain)
        except ValueError, msgspec.DecodeError:
            raise RostraError(f"{self.directory.secrets} is corrupt: restart this server, or copy it from another server") from None


def _signer(secrets: ClusterSecrets) -> KeyPair:
    return KeyPair(secrets.authority.encode(), secrets.authority_key.encode())


def _write_if_changed(file: Path, content: bytes) -> None:
    if not file.exists() or file.read_bytes() != content:
        replace_file(file, content)
