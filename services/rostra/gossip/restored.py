"""Moves a client to the servers that have restored its lost cluster (docs/design/gossip.md, "After a restore"). Pure.

Gossip alone needs up to 24 s to declare a server dead if few members can confirm that, and then keeps its name from another address for
30 s more. Neither wait protects servers that have lost their quorum, and whose cluster already runs elsewhere.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Final

from rostra.common.model.servers import RESTORED_TAG
from rostra.gossip.swim.membership import Membership, NodeState
from rostra.gossip.wire.tags import decode_tags

TAKE_OVER_S: Final = 30.0
"""How long a new server takes over clients without servers: gossip may still show their lost servers alive."""


def _are_suspected(membership: Membership, servers: Collection[str]) -> bool:
    """Whether most of these servers are suspected, or there are none. A client that is alone needs up to 15 s to probe all of three."""
    trusted = sum(name in membership.nodes and membership.nodes[name].state is NodeState.ALIVE for name in servers)
    return not servers or 2 * trusted < len(servers)


class RestoredCluster:
    """A restored server that has run beside the original ones for ``TAKE_OVER_S`` is a copy, such as a test, and gets no shortcut."""

    def __init__(self, membership: Membership) -> None:
        self._membership = membership
        self._seen_at: float | None = None
        """Since when a server is known that has restored the client's cluster."""

    def follow(self, cluster: str, own: Collection[str], others: Iterable[str], now: float) -> bool:
        """Returns whether the client may switch to a restored cluster. ``own`` are the living servers that may be of its ``cluster``, and
        ``others`` the rest. If most of its own are suspected, declares all dead, and gives their names to the restored servers."""
        membership = self._membership
        claimants = [place for place, claim in membership.claims.items() if _restores(claim.meta, cluster)]
        if not claimants and not any(_restores(membership.nodes[name].meta, cluster) for name in others):
            self._seen_at = None
            return False
        if self._seen_at is None:
            self._seen_at = now
        if now > self._seen_at + TAKE_OVER_S or not _are_suspected(membership, own):
            return False
        for name in own:
            membership.accuse(name, now)
            membership.end_suspicion(name, now)
        for place in claimants:
            if (holder := membership.nodes.get(place.name)) is not None and holder.state is NodeState.DEAD:
                membership.grant(place, now)
        return True


def _restores(meta: bytes, cluster: str) -> bool:
    return decode_tags(meta).get(RESTORED_TAG) == cluster
