"""Updates the directory of secrets that ``rostra init`` wrote, for ``rostra secrets export`` and ``rostra rotate all``.

It contains ``cluster.json`` (the secrets for servers), ``invite`` (the invitation for clients), ``authority.pem`` (the CA certificate) and
``admin.env`` (a management token). While that token is being replaced, a comment in ``admin.env`` holds the new secret (``TO_CREATE``), or
the accessor ID of the old token (``TO_DELETE``).
"""

import contextlib
import json
import uuid
from collections.abc import Collection, Generator, Sequence
from ipaddress import IPv4Address, IPv6Address, ip_address
from pathlib import Path
from typing import Any, Final
lazy import asyncio

from msgspec.structs import replace

from rostra.cli.acl.token_file import TO_CREATE, TO_DELETE, TOKEN_LINE_PREFIX, TokenFile, token_file_lock, token_of, with_token
from rostra.cli.commands.rotate import PATH
from rostra.cli.files import write_atomically
from rostra.cli.flags import Namespace
from rostra.cli.http_api import Api
from rostra.cli.output import print_line
from rostra.common.admission.cluster_file import ClusterFile, read_cluster_file
from rostra.common.admission.invitation import read_invitation
from rostra.common.files.durable import make_directory
from rostra.common.model.admission import fingerprint_of
from rostra.common.text.text_files import decode
from rostra.errors import BadRequest, Conflict
lazy from rostra.agent.admission.forwarded import forwarded_addresses

EDGE_INVITE: Final = "edge.invite"
"""The file with the invitation for replicas, which are DNS or gateway processes that belong to no node."""


class SecretsDirectory:
    """A directory of secrets. ``api`` uses the token in ``admin.env`` if the cluster knows it, otherwise the one from flags or
    variables."""

    def __init__(self, options: Namespace) -> None:
        if not options.arguments or not options.arguments[0]:
            raise BadRequest("Specify the directory for the secrets, usually the one from rostra init", field="DIR")
        self.path = Path(options.arguments[0])
        self._options = options
        self._tokens = TokenFile(self.path / "admin.env")
        stored = (with_token(options, self._tokens.value(each)) for each in (TO_CREATE, TOKEN_LINE_PREFIX))
        own = next((each for each in stored if token_of(each)), None)
        self.has_token = own is not None
        """Whether the cluster knows the token in the directory."""
        self.api = own or Api(options)

    def holders(self) -> dict[str, Any]:
        """Returns the servers' list of everything with access to the secrets, and the fingerprints of the CAs."""
        found: dict[str, Any] = self.api.get(f"{PATH}/holders", "listing the holders of the secrets", dict)
        return found

    def require_same_cluster(self, fingerprints: Collection[str]) -> None:
        """Raises ``Conflict`` if a file may belong to another cluster, because it could be the only copy of those secrets.

        ``fingerprints`` identifies this cluster's CAs.
        """
        foreign, is_known = [], self.has_token
        for name in ("cluster.json", "invite", "authority.pem"):
            if (file := self.path / name).exists():
                if _fingerprint_in(file) in fingerprints:
                    is_known = True
                else:
                    foreign.append(name)
        if foreign and self._has_valid_invitation():
            return
        if foreign or (self._tokens.value(TOKEN_LINE_PREFIX) and not is_known):
            file = self.path / (foreign[0] if foreign else "admin.env")
            raise Conflict(
                f"{file} belongs to another cluster, is corrupt or is too old, and was not replaced: "
                "check the address, or choose an empty directory"
            )

    @contextlib.contextmanager
    def locked(self) -> Generator[None]:
        make_directory(self.path)
        with token_file_lock(self._tokens.path.resolve()):
            yield

    def replace_token(self) -> None:
        """Replaces the management token. The file holds both secrets for as long as it is unknown which one works."""
        old, new = self._secret(), str(uuid.uuid4())
        self._tokens.write(old, TO_CREATE + new)
        self.api.put(f"{PATH}/token", "changing the management token", body={"SecretID": new})
        self._tokens.write(new, "")
        self.api = with_token(self._options, new)

    def export(self, servers: Sequence[str] = ()) -> None:
        """Writes the files with the current secrets. Without ``servers``, updates the server addresses of the existing ``cluster.json``."""
        response = self.api.request("PUT", f"{PATH}/export", "exporting the secrets")
        cluster, old = read_cluster_file(json.loads(response.body)["ClusterFile"].encode()), self._cluster_file()
        cluster = replace(cluster, servers=tuple(servers) or (self._updated_servers(old.servers, cluster) if old else cluster.servers))
        pending = self._token_to_delete(cluster.tokens.management)
        self._tokens.write(cluster.tokens.management, pending and TO_DELETE + pending)
        invite = f"{cluster.invite(for_servers=False).text}\n"
        for name, text in (("cluster.json", cluster.text), ("invite", invite), ("authority.pem", cluster.cluster_secrets.authority)):
            write_atomically((self.path / name).resolve(), text.encode())
        print_line(f"Wrote cluster.json, invite, authority.pem and admin.env to {self.path}")

    def invite_replicas(self) -> None:
        """Writes an invitation for replicas that never expires. Keeps a valid one from an interrupted run."""
        file = self.path / EDGE_INVITE
        with contextlib.suppress(FileNotFoundError, BadRequest, ValueError):
            if token_of(with_token(self._options, read_invitation(decode(file.read_bytes())).secret)) is not None:
                return
        response = self.api.request("PUT", "/v1/acl/invitation", "inviting the replicas", body=b'{"Edge": true, "TTL": "never"}')
        write_atomically(file.resolve(), f"{json.loads(response.body)['Invitation']}\n".encode())
        print_line(f"Wrote {file}. Distribute it to the replicas now: they cannot start with the old invitation")

    def _updated_servers(self, written: Sequence[str], cluster: ClusterFile) -> tuple[str, ...]:
        """Returns the server addresses for the new files, and prints which were dropped.

        It queries the Raft peers instead of the members, because a restored backup also contains the records of lost servers.
        """
        peers = self.api.get("/v1/operator/raft/configuration", "listing the servers", dict)["Servers"]
        addresses = [each["Address"] for each in peers]
        servers = current_servers(written, cluster.servers, addresses)
        if unknown := [each for each in written if each not in servers]:
            forwarded = asyncio.run(forwarded_addresses(unknown, cluster, len(peers)))
            servers = current_servers(written, cluster.servers, addresses, forwarded)
        if dropped := [each for each in written if each not in servers]:
            print_line(
                f"No server has the address {', '.join(dropped)}, so the files now list {', '.join(servers)}. "
                "To use other addresses, such as a load balancer, run rostra secrets export -servers"
            )
        return servers

    def _token_to_delete(self, secret: str) -> str:
        """Returns the accessor ID that an interrupted ``rostra rotate token`` must still delete once the file has ``secret``, if any."""
        if secret != self._tokens.value(TO_CREATE):
            return self._tokens.value(TO_DELETE)
        old, new = token_of(with_token(self._options, self._tokens.value(TOKEN_LINE_PREFIX))), token_of(self.api)
        return str(old["AccessorID"]) if old and new and old["AccessorID"] != new["AccessorID"] else ""

    def _secret(self) -> str:
        token = token_of(self.api)
        if token is None:
            raise BadRequest("A valid management token for this cluster is required: use -token or CONSUL_HTTP_TOKEN", field="token")
        return str(token["SecretID"])

    def _cluster_file(self) -> ClusterFile | None:
        file = self.path / "cluster.json"
        return read_cluster_file(file.read_bytes()) if file.exists() else None

    def _has_valid_invitation(self) -> bool:
        """Whether the cluster accepts the invitation in ``cluster.json``. This identifies a file whose CA is too old to be recognized."""
        try:
            old = self._cluster_file()
        except BadRequest:
            return False
        return old is not None and token_of(with_token(self._options, old.tokens.server_invitation)) is not None


def current_servers(written: Sequence[str], running: Sequence[str], peers: Sequence[str], forwarded: Sequence[str] = ()) -> tuple[str, ...]:
    """Returns the admission addresses (at which servers admit new nodes) to write in place of the old ones, ``written``.

    Host names, addresses of existing servers and ``forwarded`` addresses are kept. The latter are no server's own address, but lead to one,
    as a load balancer does. If any address is dropped, those of all ``running`` servers are added. ``peers`` holds the Raft addresses of
    all servers, including stopped ones.
    """
    ports = {_parsed(each) for each in running}
    stopped_hosts = {_parsed(each)[0] for each in peers} - {host for host, _ in ports}
    ports.update(map(_parsed, forwarded))
    kept = {port: each for each in written if (port := _parsed(each)) in ports or isinstance(port[0], str) or port[0] in stopped_hosts}
    if all(_parsed(each) in kept for each in written):
        return tuple(written)
    return (*kept.values(), *(each for each in running if _parsed(each) not in kept))


def _parsed(address: str) -> tuple[IPv4Address | IPv6Address | str, str]:
    """Returns the host and the port. The host is an IP address object, or a string if it is a name."""
    host, _, port = address.rpartition(":")
    try:
        return ip_address(host.strip("[]")), port
    except ValueError:
        return host, port


def _fingerprint_in(file: Path) -> str:
    """Returns the fingerprint of the CA that the file refers to, or an empty string if the file is corrupt."""
    try:
        data = file.read_bytes()
        if file.name == "invite":
            return read_invitation(decode(data)).fingerprint.hex()
        return fingerprint_of(read_cluster_file(data).cluster_secrets.authority if file.name == "cluster.json" else decode(data)).hex()
    except BadRequest, ValueError, IndexError:
        return ""
