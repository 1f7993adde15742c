"""The format of ``cluster.json``, which ``rostra init`` writes: the secrets with which the servers of a new cluster start. No I/O."""

import json
import zlib
from typing import Any, Final

import msgspec

from rostra.common.admission.invitation import Invite
from rostra.common.model.admission import ClusterSecrets, fingerprint_of
from rostra.common.text.text_files import decode
from rostra.errors import BadRequest

VERSION: Final = 1
MAX_BYTES: Final = 1 << 16


class FirstTokens(msgspec.Struct, frozen=True, rename="pascal", omit_defaults=True):
    """The secrets of the tokens that the first leader creates. An empty string means that the token is not created."""

    management: str = ""
    server_invitation: str = ""
    client_invitation: str = ""

    def __repr__(self) -> str:
        return "FirstTokens()"


class ClusterFile(msgspec.Struct, frozen=True, rename="pascal"):
    """The content of ``cluster.json``. ``servers`` lists the addresses of the servers' admission ports, and may be empty. The cluster
    secrets are the CA with its key, and the gossip keys."""

    datacenter: str
    servers: tuple[str, ...]
    cluster_secrets: ClusterSecrets = msgspec.field(name="Heritage")
    tokens: FirstTokens

    def invite(self, *, for_servers: bool) -> Invite:
        """Returns the invitation for servers or for clients. It never expires."""
        secret = self.tokens.server_invitation if for_servers else self.tokens.client_invitation
        return Invite(
            self.servers,
            fingerprint_of(self.cluster_secrets.authority),
            secret,
            for_servers,
            0,
            self.datacenter,
            self.cluster_secrets.domain,
        )

    @property
    def text(self) -> str:
        fields = {"Version": VERSION, **msgspec.to_builtins(self)}
        return json.dumps({**fields, "Checksum": _checksum(fields)}, indent=2) + "\n"


def read_cluster_file(data: bytes) -> ClusterFile:
    """Parses ``cluster.json``. Raises ``BadRequest``, whose message quotes nothing from the file."""
    incomplete = BadRequest("this is neither a backup nor a complete cluster.json of rostra init: copy it again", field="init_from")
    try:
        fields = json.loads(decode(data))
        if not isinstance(fields, dict) or not {"Checksum", "Version"} <= fields.keys():
            raise incomplete
        if fields.pop("Checksum") != _checksum(fields):
            raise BadRequest("the file was modified or corrupted after rostra init wrote it: copy it again", field="init_from")
        if fields["Version"] != VERSION:
            raise BadRequest("this file was written by a later version of rostra: upgrade this server", field="init_from")
        return msgspec.convert(fields, ClusterFile)
    except ValueError, RecursionError, msgspec.ValidationError:
        raise incomplete from None


def _checksum(fields: dict[str, Any]) -> str:
    """Returns a checksum of the values, independent of their layout. Without it, a server with one wrong character in a secret would start
    and never find the others."""
    return f"{zlib.crc32(json.dumps(fields, sort_keys=True).encode()):08x}"
