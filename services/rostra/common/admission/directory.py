"""The files that admission keeps in a data directory. Only one process writes them: the one with gossip, if the directory has one."""

from __future__ import annotations

import os
import re
from pathlib import Path

import msgspec

from rostra.common.admission.cluster_file import FirstTokens
from rostra.common.files.durable import replace_file
from rostra.errors import RostraError


class NodeCredentials(msgspec.Struct, frozen=True, kw_only=True):
    """What an admitted node is. ``fingerprint`` is that of the authority. ``servers`` has the gossip addresses of the other servers.
    ``is_first``: it has begun the cluster alone. It has ``first_tokens`` if it has started with the secrets of ``cluster.json``."""

    node: str
    datacenter: str
    domain: str
    is_server: bool
    is_first: bool = False
    fingerprint: bytes
    token: str
    servers: tuple[str, ...] = ()
    epoch: int = 0
    """That of the secrets which all files have; 0: unknown."""
    authorities: tuple[bytes, ...] = ()
    """The fingerprints of the present authority and of former ones. ``fingerprint`` stays that of the admission."""
    first_tokens: FirstTokens = FirstTokens()
    cluster_id: str = ""
    """The ID of the log on etcd that this server has taken its secrets from."""
    issuers: tuple[str, ...] = ()
    """The admission ports of the other servers, which may be on other hosts than their gossip."""
    shares_key: bool = False
    """The private key is that of ``-node-key-file``."""
    member_of: str = ""
    """The short ID of the cluster that has last answered a report; empty: unknown."""
    backup_index: int = 0
    """The index of the backup from which this server has begun the cluster."""
    backup_time_s: int = 0
    """When that backup was saved; 0: unknown."""

    def knows(self, fingerprint: bytes) -> bool:
        """Whether this is an authority of the node's cluster."""
        return fingerprint in (self.fingerprint, *self.authorities)

    def __repr__(self) -> str:
        return f"Papers({self.node!r})"


class AdmissionDirectory:
    """The paths. The node is admitted as soon as ``credentials`` exists, so that file is written last."""

    def __init__(self, data_dir: str | Path) -> None:
        self.data = Path(data_dir)
        self.path = self.data / "admission"
        self.credentials = self.path / "node.json"
        self.key = self.path / "node-key.pem"
        self.certificate = self.path / "node.pem"
        self.token = self.path / "token"
        """The secret that the node has chosen for its token, until ``credentials`` has it."""
        self.authority = self.path / "authority.pem"
        self.authority_key = self.path / "authority-key.pem"
        """Only on servers."""
        self.secrets = self.path / "secrets.json"
        """Only on servers: the ``ClusterSecrets``. If it exists, the files of the authority follow from it."""
        self.client_authorities = self.path / "client-authorities.pem"
        """Only with ``auto_encrypt``: the authorities of all servers."""
        self.admin_env = self.data / "admin.env"

    def read_credentials(self) -> NodeCredentials | None:
        """None if the node is not admitted. Raises ``RostraError`` if that is not known."""
        try:
            return msgspec.json.decode(self.credentials.read_bytes(), type=NodeCredentials)
        except FileNotFoundError:
            return None
        except OSError as error:
            if not os.path.isdir(self.path):  # the data directory itself is unusable, which the start reports
                return None
            raise RostraError(f"{self.credentials}: {error.strerror}") from None
        except (ValueError, msgspec.DecodeError):
            raise RostraError(f"{self.credentials} is damaged: {self.way_back()}") from None

    def way_back(self) -> str:
        """The advice for a node that can no longer prove who it is. It keeps the node's ID, its registrations and its backups."""
        log = self.data / "consensus"
        if not (log.exists() or self.authority_key.exists()):
            return f"move the directory {self.path} away, and start with a new invitation (rostra invite)"
        directories = f"directories {self.path} and {log}" if log.exists() else f"directory {self.path}"
        return (
            f"move the {directories} away, and start with cluster.json or a new invitation (rostra invite -server). If no other server "
            "has the Raft log, restore a backup (docs/guides/operate/recovery.md)"
        )

    def write_credentials(self, credentials: NodeCredentials) -> None:
        replace_file(self.credentials, msgspec.json.encode(credentials))

    def admin_token(self) -> str:
        """The secret in ``admin.env``; empty without that file, or if its line is cut short."""
        try:
            found = re.search(r"^export CONSUL_HTTP_TOKEN=([\w-]+)\n", self.admin_env.read_text(errors="replace"), re.MULTILINE | re.ASCII)
        except OSError:
            return ""
        return found[1] if found else ""
