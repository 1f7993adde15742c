"""Moves a client agent quickly to new servers that have restored its lost cluster from a backup. It does no I/O.

Gossip alone needs up to 24 s to declare a server dead if few members can confirm that, and then refuses its name to another address for 30
s more. Both waits are pointless for servers that have lost their quorum and whose cluster already runs elsewhere, so this module skips
them.

A client cannot distinguish a restore from a test copy that was connected by mistake. So the ``was`` tag, in which a restored server names
the lost cluster, counts only for 30 s after the client first sees it. Clients connect at 200 per second in total, because simultaneous
handshakes time out and are repeated.
"""

from collections.abc import Collection, Iterable
from typing import Final

from rostra.common.model.servers import RESTORED_TAG
from rostra.gossip.swim.membership import Membership, NodeState
from rostra.gossip.wire.tags import decode_tags

TAKE_OVER_S: Final = 30.0
"""For how long a new server takes over clients that have no servers. It takes time because gossip may still show their lost servers as
alive."""


def _are_suspected(membership: Membership, servers: Collection[str]) -> bool:
    """Whether most of these servers are suspected, or there are none. Requiring all would be slow: a lone client needs up to 15 s to probe
    three servers."""
    trusted = sum(name in membership.nodes and membership.nodes[name].state is NodeState.ALIVE for name in servers)
    return not servers or 2 * trusted < len(servers)


class RestoredCluster:
    """Detects servers that have restored this client's cluster. A restored server that has run alongside the original ones for
    ``TAKE_OVER_S`` is treated as a copy, such as a test, and the waits are not skipped for it."""

    def __init__(self, membership: Membership) -> None:
        self._membership = membership
        self._seen_at: float | None = None
        """When a server that has restored the client's cluster was first seen."""

    def follow(self, cluster: str, own: Collection[str], others: Iterable[str], now: float) -> bool:
        """Returns whether the client may switch to a restored cluster.

        ``own`` are the alive servers that may belong to its ``cluster``, and ``others`` are the rest. If most of its own servers are
        suspected, declares them all dead, and transfers their names to the restored servers that claim them.
        """
        membership = self._membership
        claimants = [claimant for claimant, claim in membership.claims.items() if _restores(claim.meta, cluster)]
        if not claimants and not any(_restores(membership.nodes[name].meta, cluster) for name in others):
            self._seen_at = None
            return False
        if self._seen_at is None:
            self._seen_at = now
        if now > self._seen_at + TAKE_OVER_S or not _are_suspected(membership, own):
            return False
        for name in own:
            membership.accuse(name, now)
            membership.declare_dead(name, now)
        for claimant in claimants:
            if (holder := membership.nodes.get(claimant.name)) is not None and holder.state is NodeState.DEAD:
                membership.grant_claim(claimant, now)
        return True


def _restores(meta: bytes, cluster: str) -> bool:
    return decode_tags(meta).get(RESTORED_TAG) == cluster
