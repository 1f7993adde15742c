"""Decides when a node tells the others by gossip that it reaches no server.

In an outage of the servers every node has that trouble, and thousands of new tags would add to the outage. So a server tells it at once,
and a client only if gossip shows a server that does not have it.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import Final

from rostra.common.model.members import MemberStatus
from rostra.common.model.processes import down_roles
from rostra.common.model.servers import is_server
from rostra.common.model.troubles import reaches_no_server
from rostra.common.role_clients.gossip import LAN, GossipClient
from rostra.errors import RostraError

LOOK_S: Final = 5.0
"""Shortest time between two reads of the member list."""
SOUND_S: Final = 10.0
"""A server must look sound for this long. Its tag needs time to arrive, and after an outage clients need time to connect."""
_NEVER_TELL: Final = ("0.1.", "0.2.", "0.3.", "0.4.", "0.5.")


class Isolation:
    """Reads the member list only while the node has stale views and has not told it."""

    def __init__(self, gossip: GossipClient, node: str, datacenter: str) -> None:
        self._gossip = gossip
        self._node = node
        self._datacenter = datacenter
        self._looked_at = -math.inf
        self._sound_since = math.inf
        self.is_told = False

    async def look(self, now: float, *, is_stale: bool) -> None:
        """Updates ``is_told``. ``is_stale``: no server confirms the views of the process that runs the node's checks."""
        if not is_stale:
            self.is_told = False
            self._sound_since = math.inf
            return
        if self.is_told or now - self._looked_at < LOOK_S:
            return
        self._looked_at = now
        try:
            members, _ = await self._gossip.list_members(LAN, MemberStatus.ALIVE)
        except RostraError:
            return
        servers = {each.name: each.tags for each in members if is_server(each.tags, self._datacenter)}
        self._sound_since = min(self._sound_since, now) if any(map(_is_sound, servers.values())) else math.inf
        self.is_told = self._node in servers or now - self._sound_since >= SOUND_S


def _is_sound(tags: Mapping[str, str]) -> bool:
    return not (reaches_no_server(tags) or down_roles(tags) or tags.get("build", "").startswith(_NEVER_TELL))
