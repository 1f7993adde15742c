"""Records that a member has reported at the admission port."""

from __future__ import annotations

import ipaddress
import time

from msgspec.structs import replace

from rostra.catalog.cluster.admitted import is_admitted_server, membership_of
from rostra.catalog.cluster.member_tracker import MemberTracker
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.serving.read_service import FreshReads
from rostra.catalog.store.access_tables import member_name
from rostra.catalog.store.store import fold
from rostra.common.model.access import Membership, NoteMember, digest
from rostra.common.model.admission import BEGUN_ANEW, Heritage
from rostra.common.model.cluster_ids import is_renamed
from rostra.common.model.consistency import Consistency
from rostra.common.model.servers import cluster_tag
from rostra.common.model.troubles import LOST_CLUSTER, troubles_in
from rostra.errors import PermissionDenied


class Reports:
    """For a server of a cluster that admits its nodes."""

    def __init__(self, parts: CatalogParts, members: MemberTracker) -> None:
        self._parts = parts
        self._members = members

    @property
    def cluster(self) -> str:
        """The short ID of this cluster."""
        return cluster_tag(self._parts.driver.cluster_id)

    def secrets(self) -> Heritage:
        """Those of the log, and until it has some, those in the files."""
        heritage = self._parts.heritage()
        assert heritage is not None
        return heritage

    async def take(
        self, node: str, secret: str, report: Membership, *, is_signed: bool, is_quiet: bool = False, member_of: str = ""
    ) -> tuple[Membership, Heritage | None]:
        """Returns the stored membership, and the secrets of the log. ``report`` has what the node says of itself. Raises
        ``PermissionDenied`` unless the secret and the key are those of the admitted node with this name. ``is_signed``: the node has
        proved that it holds the key, which a client of version 0.3 cannot. ``is_quiet``: the record stays as it is. ``member_of``
        is the last ``cluster`` that the node was told."""
        await FreshReads(self._parts).wait(Consistency.DEFAULT)
        store = self._parts.driver.state.store
        # Read together, so that a node never gets secrets that were made after its removal.
        token, heritage = store.access.member(node), store.access.heritage
        if token is None or not member_name(token) or digest(token.secret_id) != digest(secret):
            reason = BEGUN_ANEW if self._is_new_to(member_of) else "it was removed, or its credential has ended"
            raise PermissionDenied(f"{node} is no member of the cluster: {reason}")
        known = token.membership or Membership()
        if known.key and (known.key != report.key or (not is_signed and (known.is_server or known.fetches_keys))):
            raise PermissionDenied(f"{node} was admitted with another private key, or its agent was set back to version 0.3")
        if heritage is not None and not is_quiet:
            new = replace(
                report,
                is_server=known.is_server,  # a server writes this itself, so it is never inferred
                is_edge=known.is_edge,
                invitation_id=membership_of(store, token).invitation_id,
                renewed_ns=time.time_ns(),
                epoch=report.epoch if report.fetches_keys else heritage.epoch,  # version 0.3 does not confirm what it gets
            )
            await self._parts.writes.write(NoteMember(token.accessor_id, token.create_index, new))
        return known, heritage

    def _is_new_to(self, member_of: str) -> bool:
        """Whether this cluster neither is the node's nor continues it. If the node does not know its cluster, the backups tell."""
        if is_renamed(self._parts.driver.cluster_id):
            return False
        if not member_of:
            return any(each.kind == LOST_CLUSTER for server in self._members.members.values() for each in troubles_in(server.tags))
        secrets = self._parts.driver.state.store.access.heritage
        return member_of not in (self.cluster, *map(cluster_tag, secrets.ancestors if secrets else ()))

    def own_address(self, node: str, advertised: str, host: str) -> str:
        """The address for a client's certificate: the advertised one if no other member has it, else the ``host`` that the request came
        from. Never that of a server; empty if none is left."""
        store = self._parts.driver.state.store
        advertised, host = _as_in_gossip(advertised), _as_in_gossip(host)
        for address in filter(None, (advertised, host)) if self._members.is_current else ():
            others = [each.name for each in self._members.members.values() if each.address == address and fold(each.name) != fold(node)]
            if not others or (address == host and not any(is_admitted_server(store, name) for name in others)):
                return address
        return ""


def _as_in_gossip(address: str) -> str:
    """The shortest form, without a zone; empty for anything but an IP address."""
    try:
        return str(ipaddress.ip_address(address.partition("%")[0]))
    except ValueError:
        return ""
