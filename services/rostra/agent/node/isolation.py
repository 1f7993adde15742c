"""Decides when a node announces, in a gossip tag, that it cannot reach any server, and that it has a failure to send.

When all servers are down, every node has this problem, and thousands of tag updates would make the outage worse. A server therefore
announces it immediately, but a client does so only if gossip shows a healthy server.
"""

import math
from collections.abc import Mapping
from typing import Final

from rostra.common.model.members import MemberStatus
from rostra.common.model.processes import ProcessState, down_roles
from rostra.common.model.servers import is_server
from rostra.common.model.troubles import reaches_no_server
from rostra.common.role_clients.gossip import LAN, GossipClient
from rostra.errors import RostraError
from rostra.v1.processes_pb2 import NodeProcess

POLL_INTERVAL_S: Final = 5.0
"""Shortest time between two reads of the member list."""
MIN_HEALTHY_S: Final = 10.0
"""How long a server must appear healthy. Its own tag takes time to arrive, and clients take time to reconnect after an outage."""


class Isolation:
    """Tracks whether to announce the isolation. It reads the member list only while the views are stale and nothing is announced yet."""

    def __init__(self, gossip: GossipClient, node: str, datacenter: str, *, has_unsent_failure: bool = False) -> None:
        self._gossip = gossip
        self._node = node
        self._datacenter = datacenter
        self._polled_at = -math.inf
        self._healthy_since = math.inf
        self.is_announced = False
        self.has_unsent_failure = has_unsent_failure
        """Whether the catalog may still show an instance as healthy that has failed during the isolation."""

    async def update(self, now: float, *, is_stale: bool) -> None:
        """Updates ``is_announced``. ``is_stale`` is true if no server confirms the views of the process that runs the node's checks."""
        if not is_stale:
            self.is_announced = False
            self._healthy_since = math.inf
            return
        if self.is_announced or now - self._polled_at < POLL_INTERVAL_S:
            return
        self._polled_at = now
        try:
            members, _ = await self._gossip.list_members(LAN, MemberStatus.ALIVE)
        except RostraError:
            return
        servers = {each.name: each.tags for each in members if is_server(each.tags, self._datacenter)}
        self._healthy_since = min(self._healthy_since, now) if any(map(_is_healthy, servers.values())) else math.inf
        self.is_announced = self._node in servers or now - self._healthy_since >= MIN_HEALTHY_S

    def follow(self, local: NodeProcess) -> bool:
        """Updates ``has_unsent_failure`` from the process with the local role, and returns whether it has changed.

        It outlasts the isolation until the failure is sent. A restarted process knows that only once it is ready.
        """
        before = self.has_unsent_failure
        if local.has_unsent_failure:
            self.has_unsent_failure |= self.is_announced
        elif local.state == ProcessState.RUNNING.value:
            self.has_unsent_failure = False
        return self.has_unsent_failure != before


def _is_healthy(tags: Mapping[str, str]) -> bool:
    return not (reaches_no_server(tags) or down_roles(tags))
