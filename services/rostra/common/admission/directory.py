"""The files in a node's data directory that result from its admission to a secure cluster: its credentials, key and certificate, and the CA
(called "authority" in names).

Only one process writes them: the one that runs the gossip role, if any process with this data directory does.
"""

import os
import re
from pathlib import Path

import msgspec

from rostra.common.admission.cluster_file import FirstTokens
from rostra.common.files.durable import replace_file
from rostra.errors import RostraError


class NodeCredentials(msgspec.Struct, frozen=True, kw_only=True):
    """The identity of an admitted node, stored in ``node.json``.

    ``fingerprint`` is the fingerprint of the CA that admitted it. ``servers`` has the gossip addresses of the other servers. ``is_first``
    is true if this node bootstrapped the cluster alone. ``first_tokens`` has the secrets of the tokens that the first leader creates, if
    the node started with the cluster's secrets file, ``cluster.json``.
    """

    node: str
    datacenter: str
    domain: str
    is_server: bool
    is_first: bool = False
    fingerprint: bytes
    token: str
    servers: tuple[str, ...] = ()
    epoch: int = 0
    """The epoch (generation number) of the cluster secrets that all files here reflect, or 0 if it is unknown."""
    authorities: tuple[bytes, ...] = ()
    """The fingerprints of the current CA and of former ones. ``fingerprint`` keeps its value from the admission."""
    first_tokens: FirstTokens = FirstTokens()
    cluster_id: str = ""
    """The ID of the log on etcd that this server has taken its secrets from."""
    issuers: tuple[str, ...] = ()
    """The admission ports (where certificates are issued) of the other servers, which may be on different hosts than their gossip
    addresses."""
    shares_key: bool = False
    """Whether the private key comes from ``-node-key-file``."""
    member_of: str = ""
    """The short ID of the cluster that last responded to this node's periodic report to the servers, or empty if it is unknown."""
    backup_index: int = 0
    """The index of the backup from which this server bootstrapped the cluster."""
    backup_time_s: int = 0
    """When that backup was saved, or 0 if it is unknown."""
    backup_never_locked: bool = False
    """Whether the cluster that saved it is known never to have granted a lock."""

    def knows(self, fingerprint: bytes) -> bool:
        """Whether the fingerprint belongs to a current or former CA of the node's cluster."""
        return fingerprint in (self.fingerprint, *self.authorities)

    def __repr__(self) -> str:
        return f"NodeCredentials({self.node!r})"


class AdmissionDirectory:
    """The paths of the admission files. The node counts as admitted as soon as ``credentials`` exists, so that file is written last."""

    def __init__(self, data_dir: str | Path) -> None:
        self.data = Path(data_dir)
        self.path = self.data / "admission"
        self.credentials = self.path / "node.json"
        self.key = self.path / "node-key.pem"
        self.certificate = self.path / "node.pem"
        self.token = self.path / "token"
        """The secret that the node has chosen for its token. It is kept here until ``credentials`` contains it."""
        self.authority = self.path / "authority.pem"
        self.authority_key = self.path / "authority-key.pem"
        """The CA's private key. Only servers have it."""
        self.secrets = self.path / "secrets.json"
        """The ``ClusterSecrets`` (the CA with its key, and the gossip keys), only on servers. If this file exists, the CA's files are
        derived from it."""
        self.client_authorities = self.path / "client-authorities.pem"
        """The CA certificates of all servers, only with ``auto_encrypt``."""
        self.admin_env = self.data / "admin.env"

    def read_credentials(self) -> NodeCredentials | None:
        """Returns the credentials, or None if the node is not admitted. Raises ``RostraError`` if the file is unreadable or corrupt."""
        try:
            return msgspec.json.decode(self.credentials.read_bytes(), type=NodeCredentials)
        except FileNotFoundError:
            return None
        except OSError as error:
            if not os.path.isdir(self.path):  # the data directory itself is unusable, which is reported at startup
                return None
            raise RostraError(f"{self.credentials}: {error.strerror}") from None
        except ValueError, msgspec.DecodeError:
            raise RostraError(f"{self.credentials} is corrupt: {self.recovery_advice()}") from None

    def recovery_advice(self) -> str:
        """Returns the recovery steps for a node that has lost its credentials. They preserve the node's ID, its registrations and its
        backups."""
        log = self.data / "consensus"
        if not (log.exists() or self.authority_key.exists()):
            return f"move the directory {self.path} elsewhere, and start with a new invitation (rostra invite)"
        directories = f"directories {self.path} and {log}" if log.exists() else f"directory {self.path}"
        return (
            f"move the {directories} elsewhere, and start with cluster.json or a new invitation (rostra invite -server). "
            "If no other server has the Raft log, restore a backup (docs/guides/operate/recovery.md)"
        )

    def write_credentials(self, credentials: NodeCredentials) -> None:
        replace_file(self.credentials, msgspec.json.encode(credentials))

    def admin_token(self) -> str:
        """Returns the token in ``admin.env``, or an empty string if the file is missing or its line is truncated."""
        try:
            found = re.search(r"^export CONSUL_HTTP_TOKEN=([\w-]+)\n", self.admin_env.read_text(errors="replace"), re.MULTILINE | re.ASCII)
        except OSError:
            return ""
        return found[1] if found else ""
