"""The constants and types for admission, by which a node joins a secure cluster and gets its certificate (docs/design/admission.md).
Servers, joining nodes and backups share them.

"Authority" in names means the cluster's CA. The "epoch" is the generation number of the cluster secrets, which each rotation step raises. A
"link" is another cluster that is admitted to read this one. A "replica" is a stateless DNS or gateway process; replicas and links are
"edges", members without gossip.
"""

import base64
import hashlib
import uuid
from typing import Final, NamedTuple

from msgspec import Struct

from rostra.common.model.addresses import host_port
from rostra.common.model.members import Member
from rostra.common.model.servers import host_in

ADMISSION_TAG: Final = "admit"
"""The gossip tag of a server that issues certificates: ``PORT:AUTHORITY``, the admission port and the CA's short fingerprint."""
ADMISSION_HOST_TAG: Final = "admit_host"
"""The gossip tag with the IP address of the admission port, if it differs from the member's."""
EPOCH_TAG: Final = "epoch"
"""The gossip tag in which a server announces the epoch of the secrets in its log."""
NODE_URI: Final = "rostra:node:"
"""The prefix of a subject alternative name in a node's certificate; the node's name in lower case follows. A certificate that version
0.3 has stored lacks it."""
LINK_PREFIX: Final = "link-"
"""A link is admitted as a member with this prefix before its name."""
LINK_HOST: Final = "link.invalid"
"""The only host name in the certificate of a link (RFC 6761, section 6.4)."""
LINK_DATACENTER: Final = "@link"
"""The datacenter of a link's node identity. No cluster can have this name, so the identity grants nothing."""
MAX_FORMER: Final = 6
"""The maximum number of former CAs that are kept, with their bridge certificates (in which each cross-signs its successor). All secrets
must fit into one line of the admission protocol."""
CLUSTER_RECREATED: Final = "the servers have begun a new cluster, and rostra snapshot restore brings the lost one back"
"""The end of the error for a node that belongs to an earlier cluster with the same CA."""
MAX_CLAIMS: Final = 256
"""The maximum number of members that one call of ``CheckMembers`` may check."""
EDGE_REPORT_S: Final = 60.0
"""How often a DNS or gateway replica reports to the servers. It is not a gossip member, so nothing else shows whether it runs."""
HEARTBEAT_S: Final = 15.0
"""Between its reports, a replica sends a heartbeat this often."""
HEARTBEAT_TIMEOUT_S: Final = 35.0
"""A replica counts as silent after this time without a heartbeat. This leaves time to try several servers that hang."""
AWAITS_RESTORE: Final = "the cluster is empty and is waiting for a backup to be restored: run rostra status on a server"


class Issuer(NamedTuple):
    """A server that issues certificates. ``address`` is its admission port; ``authority`` is the start of its CA's fingerprint."""

    address: str
    authority: str


class NodeRemoval(Struct, frozen=True):
    """The result of removing a node (``RemoveAdmittedNodeResponse`` in acl.proto). ``was_admitted`` is false if only gossip knew the node.
    ``invitation_id`` is its invitation, if that could still admit a machine, and ``is_revoked`` says whether this removal revoked it."""

    was_admitted: bool
    is_server: bool
    invitation_id: str
    is_revoked: bool
    services: tuple[str, ...]
    is_edge: bool = False
    is_link: bool = False


class ClusterSecrets(Struct, frozen=True, rename="pascal", omit_defaults=True):
    """The secrets that the servers share, which are all that a new server needs. Certificates and keys are in PEM. ``epoch`` is 0 until the
    secrets are in the log."""

    authority: str
    authority_key: str
    gossip_keys: tuple[bytes, ...]
    """The gossip keys, the primary one first."""
    domain: str
    epoch: int = 0
    former_authorities: tuple[str, ...] = ()
    """The certificates of the former CAs, the newest first."""
    bridges: tuple[str, ...] = ()
    """For each former CA, the certificate of its successor, cross-signed by the former CA."""
    trusts_former: bool = False
    """Whether the newest former CA is still trusted."""
    next_gossip_key: bytes = b""
    """During a rotation, the gossip key that is to become the only one; otherwise empty."""
    seal_to: str = ""
    """The public key with which backups are encrypted, or empty."""
    ancestors: tuple[str, ...] = ()
    """The IDs of the clusters from whose backups this one was restored after it had lost its log."""

    @property
    def trusted(self) -> tuple[str, ...]:
        """The CAs whose certificates are accepted."""
        return (self.authority, *self.former_authorities[: self.trusts_former])

    @property
    def fingerprints(self) -> tuple[bytes, ...]:
        """The fingerprints of the current CA and of the former ones."""
        return tuple(map(fingerprint_of, (self.authority, *self.former_authorities)))

    def __repr__(self) -> str:
        return "ClusterSecrets()"


class SecretDates(Struct, frozen=True):
    """When the secrets came into use. ``first_ns`` is when the log got its first secrets. Each other field is the last change of that
    secret, or 0 if there was none since. No decision may depend on these dates."""

    first_ns: int = 0
    gossip_key_ns: int = 0
    authority_ns: int = 0
    backup_key_ns: int = 0

    def after_change(self, old: ClusterSecrets, new: ClusterSecrets, date_ns: int) -> SecretDates:
        """Returns the dates with ``date_ns`` for each secret that has changed."""
        return SecretDates(
            first_ns=self.first_ns,
            gossip_key_ns=self.gossip_key_ns if new.gossip_keys[:1] == old.gossip_keys[:1] else date_ns,
            authority_ns=self.authority_ns if new.authority == old.authority else date_ns,
            backup_key_ns=self.backup_key_ns if new.seal_to == old.seal_to else date_ns,
        )


def fingerprint_of(authority: str) -> bytes:
    """Returns the SHA-256 of one PEM certificate, as used in an invitation."""
    return hashlib.sha256(base64.b64decode(authority.split("-----")[2])).digest()


def epoch_of(server: Member) -> int:
    """Returns the epoch in the server's gossip tag, or 0 if there is none. The tag is not authenticated."""
    text = server.tags.get(EPOCH_TAG, "")
    return int(text) if text.isascii() and text.isdecimal() and len(text) <= 20 else 0


def short_fingerprint(fingerprint: bytes) -> str:
    """Returns a short form that distinguishes CAs. It is too short to authenticate one."""
    return fingerprint[:8].hex()


def issuer_of(server: Member) -> Issuer | None:
    """Parses the server's admission tags. Returns None if it issues no certificates."""
    port, _, authority = server.tags.get(ADMISSION_TAG, "").partition(":")
    is_port = port.isascii() and port.isdecimal() and len(port) <= 5 and 0 < int(port) < 65536
    return Issuer(host_port(host_in(server, ADMISSION_HOST_TAG), port), authority) if is_port else None


def node_accessor(node: str) -> str:
    """Returns the accessor ID of an admitted node's token. It is derived from the name, so a name has at most one such token."""
    return str(uuid.uuid5(uuid.NAMESPACE_URL, NODE_URI + node.lower()))
