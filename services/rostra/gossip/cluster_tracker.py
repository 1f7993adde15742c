"""Tracks which cluster this gossip member belongs to, and whether a server of that cluster is alive (docs/design/gossip.md, "One pool, one
cluster").

A server announces its cluster ID in a tag, which its catalog sets. A client chooses a cluster, remembers it across restarts, and announces
it in the same tag. So all processes of its node use the same servers.

A client changes its cluster only if none of its own servers is alive, and only for a reason: a join succeeded, other servers restored its
cluster from a backup, or an alive server was formerly in its cluster or *takes over* its clients. A server takes over clients by naming
their cluster in ``SUCCEEDS_TAG``.
"""

import asyncio
import contextlib
import logging
from collections import Counter
from collections.abc import Iterable
from typing import Final

from msgspec import Struct

from rostra.common.model.members import Member, MemberStatus
from rostra.common.model.servers import CLUSTER_TAG, is_server
from rostra.common.telemetry import troubles

_log = logging.getLogger("rostra.gossip")

SUCCEEDS_TAG: Final = "succeeds"
"""The tag that names the former cluster whose clients a server takes over. The server sets it after it was instructed to join, if it finds
clients that have no server."""


class MemberProfile(Struct, frozen=True):
    """The properties of this member that decide which servers it needs. ``is_sole_server`` is true for a server that needs no other server.
    In the WAN pool, only the servers of other datacenters count."""

    datacenter: str
    is_server: bool
    is_sole_server: bool = False
    is_wan: bool = False
    is_pinned: bool = False
    """Whether this server is *pinned*: it keeps its first cluster ID, also across restarts, until it leaves the pool. A Raft server whose
    roles run on several hosts does this."""


class ClusterTracker:
    """Tracks the alive servers and their clusters. ``cluster`` is this member's cluster ID, or empty if it is unknown. ``has_addresses``
    says whether join addresses are configured."""

    def __init__(self, name: str, profile: MemberProfile, cluster: str, *, has_addresses: bool) -> None:
        self.profile = profile
        self.cluster = "" if profile.is_server and not profile.is_pinned else cluster
        self._name = name
        self._has_addresses = has_addresses
        self._servers: dict[str, str] = {}
        """The cluster tag of each other alive server, by name. It is empty if the server does not know its cluster yet."""
        self._own_servers: set[str] = set()
        """The names of the servers that had this member's cluster in this run, or that take over its clients."""
        self._succeeds = ""
        """The cluster whose clients this server takes over, or empty."""
        self._has_tried = not has_addresses
        """Whether a join has been tried since the last own server was alive, or there is no address to try. Until then, a client without
        servers reports no problem."""
        self._changed = asyncio.Event()

    @property
    def tags(self) -> dict[str, str]:
        """The gossip tags with which this member announces its cluster."""
        if self.profile.is_wan or not (self.cluster or self.profile.is_server):
            return {}
        return {CLUSTER_TAG: self.cluster} | ({SUCCEEDS_TAG: self._succeeds} if self._succeeds else {})

    @property
    def lacks_servers(self) -> bool:
        """Whether this member needs a server, and no alive server can belong to its cluster."""
        return not self.profile.is_sole_server and not self.possible_servers

    @property
    def possible_servers(self) -> set[str]:
        """The names of the other alive servers that may belong to this member's cluster."""
        return {name for name, tag in self._servers.items() if not (self.cluster and tag and tag != self.cluster)}

    @property
    def foreign_servers(self) -> set[str]:
        """The names of the alive servers of other clusters."""
        return self._servers.keys() - self.possible_servers

    def on_suspected(self, name: str) -> bool:
        """Records that a member is suspected. Returns True if it is an alive server; the caller must then call ``reconcile``."""
        if name not in self._servers:
            return False
        self._changed.set()
        return True

    def on_member_change(self, member: Member) -> bool:
        """Records a change of a member. Returns True if the caller must call ``reconcile``, after any other changes that arrived at the
        same time."""
        before = (self._servers.get(member.name, False), self.cluster, len(self._own_servers))
        datacenter, tag = member.tags.get("dc", ""), member.tags.get(CLUSTER_TAG, "")
        if member.name == self._name:
            if self.profile.is_server and not (self.profile.is_pinned and self.cluster):
                self.cluster = tag
        elif (
            member.status is MemberStatus.ALIVE
            and is_server(member.tags, datacenter)
            and (datacenter != self.profile.datacenter) is self.profile.is_wan
        ):
            self._servers[member.name] = "" if self.profile.is_wan else tag
            if member.tags.get(SUCCEEDS_TAG) == self.cluster:
                self._own_servers.add(member.name)
        else:
            self._servers.pop(member.name, None)
        if before == (self._servers.get(member.name, False), self.cluster, len(self._own_servers)):
            return False
        self._changed.set()
        return True

    async def wait_for_change(self, seconds: float | None) -> bool:
        """Waits until the servers have changed since the last call. Returns False on timeout."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._changed.wait()
        has_changed = self._changed.is_set()
        self._changed.clear()
        return has_changed

    def reconcile(self, *, join_succeeded: bool | None = None, is_restored: bool = False) -> None:
        """Chooses a client's cluster, and reports a pool that has servers of two clusters.

        After an explicit or configured join, ``join_succeeded`` says whether any of its addresses responded; otherwise it is None.
        ``is_restored`` means that other servers have just restored this member's cluster from a backup.
        """
        found = Counter(tag for tag in self._servers.values() if tag)
        if found and not self.profile.is_server:
            self._choose(min(found, key=lambda tag: (-found[tag], tag)), join_succeeded=bool(join_succeeded), is_restored=is_restored)
        self._own_servers |= {name for name, tag in self._servers.items() if tag and tag == self.cluster}
        if not self.lacks_servers:
            self._has_tried = not self._has_addresses
        elif join_succeeded is not None:
            self._has_tried = True
        self._report()

    def take_over(self, members: Iterable[Member]) -> None:
        """Makes this server adopt clients that have lost all their servers, by naming their cluster in its tags. Call it after this member
        was instructed to join. Does nothing on a client."""
        if not (self.profile.is_server and self.cluster):
            return
        served = {"", self.cluster, *self._servers.values()}
        tags = (member.tags.get(CLUSTER_TAG, "") for member in members if member.status is MemberStatus.ALIVE)
        if orphans := Counter(tag for tag in tags if tag not in served):
            self._succeeds = orphans.most_common(1)[0][0]

    def _choose(self, largest: str, *, join_succeeded: bool, is_restored: bool) -> None:
        """Sets a client's cluster to ``largest``, the one with the most alive servers, if it has none yet or has a reason to change."""
        if not self.cluster:
            self.cluster = largest
        elif self.lacks_servers and (join_succeeded or is_restored or self._own_servers & self._servers.keys()):
            why = (
                "the join addresses point to the new cluster"
                if join_succeeded
                else "a server of the new cluster has replaced those of the previous one"
            )
            _log.warning("this node now belongs to another cluster", extra={"was": self.cluster, "is": largest, "reason": why})
            self.cluster, self._own_servers = largest, set()

    def _report(self) -> None:
        """Reports or clears the persistent problem ``other_cluster``, which ``rostra status`` shows."""
        if self.profile.is_wan:
            return
        own = self.cluster or next((tag for tag in self._servers.values() if tag), "")
        foreign = sorted(name for name, tag in self._servers.items() if tag and tag != own)
        is_alone = self.lacks_servers and not self.profile.is_server
        if not foreign or (is_alone and not self._has_tried):
            troubles.clear("other_cluster", source=self)
            return
        details = f"Server {foreign[0]} belongs to cluster {self._servers[foreign[0]]}, but this node belongs to cluster {own}."
        if is_alone:
            details += (
                " No server of this node's cluster is alive. "
                "To move this node to that cluster, run rostra join on that server, with the address of this node."
            )
        troubles.report("other_cluster", details, about=foreign[0], source=self)

    def close(self) -> None:
        """Clears the reported problem, because the pool has stopped."""
        troubles.clear("other_cluster", source=self)
