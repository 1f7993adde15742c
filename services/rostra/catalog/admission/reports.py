"""Authenticates and records the reports that members send to the admission port (docs/design/admission.md#members).

With a periodic *report*, a node fetches its credentials, keeps its *record* (its token) from expiring, and confirms the *epoch*: the
generation of the cluster secrets (CA and gossip keys) that it holds. An *edge* is a *replica* (a DNS or gateway process that runs without
a node) or a *link* (another cluster that reads this one).

Gossip's ``build`` tags can be forged or outdated, so they show that a node is too old only for a live member whose report states no
version.
"""

import ipaddress
import time

from msgspec.structs import replace

from rostra.catalog.admission.heartbeats import Heartbeats
from rostra.catalog.cluster.admitted import is_admitted_server, membership_of
from rostra.catalog.cluster.member_tracker import MemberTracker
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.serving.read_service import FreshReads
from rostra.catalog.store.access_tables import member_name
from rostra.catalog.store.store import fold
from rostra.common.model.access import AccessKind, Membership, NoteMember, RemoveAccess, Token, digest
from rostra.common.model.admission import CLUSTER_RECREATED, HEARTBEAT_S, ClusterSecrets
from rostra.common.model.cluster_ids import is_renamed
from rostra.common.model.consistency import Consistency
from rostra.common.model.members import MemberStatus
from rostra.common.model.servers import cluster_tag
from rostra.common.model.troubles import awaits_restore
from rostra.errors import PermissionDenied, Unavailable
from rostra.version import is_too_old


class Reports:
    """Handles the reports at one server of a secure cluster."""

    def __init__(self, parts: CatalogParts, members: MemberTracker, heartbeats: Heartbeats) -> None:
        self.heartbeats = heartbeats
        self._parts = parts
        self._members = members

    @property
    def cluster(self) -> str:
        """The short ID of this cluster."""
        return cluster_tag(self._parts.driver.cluster_id)

    def secrets(self) -> ClusterSecrets:
        """Returns the cluster secrets from the log or, until it has any, from this server's files."""
        cluster_secrets = self._parts.cluster_secrets()
        assert cluster_secrets is not None
        return cluster_secrets

    async def accept(
        self, node: str, secret: str, report: Membership, *, is_quiet: bool = False, member_of: str = ""
    ) -> tuple[Membership, ClusterSecrets | None]:
        """Authenticates and records a report. Returns the stored membership, and the secrets in the log.

        Raises ``PermissionDenied`` unless the secret and the key belong to the admitted node with this name. ``report`` is what the node
        says about itself, and it must have proven that it holds the key. A stored record without a key gets that key. With ``is_quiet``,
        the record is not updated. ``member_of`` is the last cluster ID that the node received.
        """
        await FreshReads(self._parts).wait(Consistency.DEFAULT)
        store = self._parts.driver.state.store
        # Read together, so that a node never gets secrets that were created after its removal.
        token, cluster_secrets = store.access.member(node), store.access.cluster_secrets
        if token is not None and token.is_link:
            return await self._accept_from_link(token, report, is_quiet=is_quiet), cluster_secrets
        # Only a link sends no secret. It would take a refusal as a revocation and empty its caches, so it gets a temporary error.
        if token is None and not secret and self._is_unrelated_cluster(member_of):
            raise Unavailable(CLUSTER_RECREATED)
        if token is None or not member_name(token) or digest(token.secret_id) != digest(secret):
            reason = CLUSTER_RECREATED if self._is_unrelated_cluster(member_of) else "it was removed, or its credential has expired"
            raise PermissionDenied(f"{node} is not a member of the cluster: {reason}")
        known = token.membership or Membership()
        if known.key not in (b"", report.key):
            raise PermissionDenied(f"{node} was admitted with a different private key")
        if cluster_secrets is not None and not is_quiet:
            new = replace(
                report,
                is_server=known.is_server,  # a server writes this itself, so it is never inferred
                is_edge=known.is_edge,
                invitation_id=membership_of(store, token).invitation_id,
                renewed_ns=time.time_ns(),
                fetches_keys=True,
            )
            await self._parts.writes.write(NoteMember(token.accessor_id, token.create_index, new))
        return known, cluster_secrets

    def unsupported_version(self, node: str) -> str:
        """Returns the version with which gossip shows the node running, if that is too old. Otherwise empty."""
        versions = (each.tags.get("build", "") for each in self._members.named(node) if each.status is MemberStatus.ALIVE)
        return next(filter(is_too_old, versions), "")

    async def sign_off(self, name: str) -> None:
        """Removes the record of a replica that ``accept`` has authenticated."""
        record = self._parts.driver.state.store.access.member(name)
        if record is not None and record.is_replica:
            await self._parts.writes.write(RemoveAccess(AccessKind.TOKEN, record.accessor_id))

    async def _accept_from_link(self, record: Token, report: Membership, *, is_quiet: bool) -> Membership:
        """Authenticates a link by its key alone. Frequent reports are not recorded, so that another cluster cannot fill the log."""
        known, now_ns = record.membership, time.time_ns()
        assert known is not None
        if known.key != report.key:
            raise PermissionDenied(f"{member_name(record)} has a different key: the link was replaced with a newer invitation")
        if not is_quiet and abs(now_ns - known.renewed_ns) >= HEARTBEAT_S * 10**9:
            noted = replace(known, address=report.address, renewed_ns=now_ns)
            await self._parts.writes.write(NoteMember(record.accessor_id, record.create_index, noted))
        return known

    def _is_unrelated_cluster(self, member_of: str) -> bool:
        """Whether this cluster is neither the node's nor a continuation of it.

        A cluster continues another if it has restored that one's backup (an ancestor), or if it is renamed: its existing log got a new ID,
        as after a restore of etcd. If the node does not know its cluster, the result is True while the servers are waiting for the restore
        of a backup.
        """
        if is_renamed(self._parts.driver.cluster_id):
            return False
        if not member_of:
            return any(awaits_restore(server.tags) for server in self._members.members.values())
        secrets = self._parts.driver.state.store.access.cluster_secrets
        return member_of not in (self.cluster, *map(cluster_tag, secrets.ancestors if secrets else ()))

    def certificate_address(self, node: str, advertised: str, host: str) -> str:
        """Returns the IP address for a client's certificate, or an empty string if there is none.

        That is the advertised address if no other member has it, and otherwise the ``host`` that the request came from. It is never a
        server's address. While gossip is unavailable, the members' addresses come from the catalog.
        """
        store = self._parts.driver.state.store
        advertised, host = _normalized_ip(advertised), _normalized_ip(host)
        if self._members.is_current:
            members = [(each.name, each.address) for each in self._members.members.values()]
        else:
            members = [
                (each.name, _normalized_ip(each.address) if ":" in each.address else each.address)  # only IPv6 has several forms
                for each in store.nodes
                if fold(each.name) in store.access.tokens.members
            ]
        for address in filter(None, (advertised, host)):
            others = [name for name, used in members if used == address and fold(name) != fold(node)]
            if not others or (address == host and not any(is_admitted_server(store, name) for name in others)):
                return address
        return ""


def _normalized_ip(address: str) -> str:
    """Returns an IP address as gossip shows it: in its shortest form, without a zone. Empty for anything else."""
    try:
        return str(ipaddress.ip_address(address.partition("%")[0]))
    except ValueError:
        return ""
