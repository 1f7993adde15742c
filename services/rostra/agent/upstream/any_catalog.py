"""Single requests to the first catalog that answers: operator requests, and the list of datacenters."""

from __future__ import annotations

import secrets
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Final, TypeVar

from rostra.agent.upstream.in_turn import ask_in_turn
from rostra.common.model.autopilot import AutopilotChange, AutopilotState
from rostra.common.model.catalog import CoordinateUpdate
from rostra.common.model.coordinates import Coordinate
from rostra.common.model.events import Event
from rostra.common.model.servers import Datacenter
from rostra.common.role_clients.catalog import CatalogClient
from rostra.common.role_clients.consensus import Configuration, RaftMember
from rostra.common.views.upstreams import Upstream, Upstreams
from rostra.errors import NoServers, NotConnected, NotServed

QUICK_S: Final = 1.0
REQUEST_ID_BYTES: Final = 16

Found = TypeVar("Found")


class AnyCatalog:
    """Asks one catalog after the other until one answers. A write has the same request ID each time, so that it is applied only once."""

    def __init__(self, upstreams: Upstreams) -> None:
        self._upstreams = upstreams

    async def list_datacenters(self) -> Sequence[Datacenter]:
        """Returns all datacenters, nearest first."""
        return await self._ask(lambda catalog: catalog.list_datacenters(QUICK_S))

    async def list_node_coordinates(self, datacenter: str) -> Mapping[str, Coordinate]:
        """Returns the coordinates of the datacenter's nodes, by name, from one of its servers."""
        return await self._ask(lambda catalog: catalog.list_node_coordinates(), datacenter)

    async def list_told_coordinates(self) -> Mapping[str, Coordinate]:
        """Returns the coordinates of nodes in this datacenter that are not gossip members."""
        return await self._ask(lambda catalog: catalog.list_node_coordinates(QUICK_S, told_only=True))

    async def update_coordinate(self, update: CoordinateUpdate, datacenter: str = "") -> int:
        """Sets the coordinate of a node that is not a gossip member."""
        request_id = secrets.token_bytes(REQUEST_ID_BYTES)
        return await self._ask(lambda catalog: catalog.update_coordinate(update, request_id=request_id), datacenter)

    async def fire_event(self, event: Event, datacenter: str = "") -> int:
        """Sends a user event to every agent of the datacenter. Returns its Lamport time. An agent keeps a repeated event once."""
        return await self._ask(lambda catalog: catalog.fire_event(event), datacenter)

    async def get_autopilot(self, datacenter: str = "") -> AutopilotState:
        """Returns the state of autopilot, from the leader of the datacenter."""
        return await self._ask(lambda catalog: catalog.get_autopilot(), datacenter)

    async def set_autopilot(self, change: AutopilotChange, datacenter: str = "") -> int:
        """Changes the configuration of autopilot. Raises ``Conflict`` if it was written after ``only_at_index``."""
        request_id = secrets.token_bytes(REQUEST_ID_BYTES)
        return await self._ask(lambda catalog: catalog.set_autopilot(change, request_id=request_id), datacenter)

    async def get_servers(self, datacenter: str = "", *, stale: bool = False) -> Configuration:
        """Returns the Raft configuration of the datacenter, from its leader or, if ``stale``, from any server."""
        return await self._ask(lambda catalog: catalog.get_servers(from_leader=not stale), datacenter)

    async def remove_server(self, member: RaftMember, datacenter: str = "") -> None:
        """Removes a server from the Raft configuration of the datacenter."""
        await self._ask(lambda catalog: catalog.remove_server(member), datacenter, again=False)

    async def hand_over_leadership(self, node_id: str = "", datacenter: str = "") -> None:
        """Transfers leadership to the node, or to the most up-to-date voter if ``node_id`` is empty."""
        await self._ask(lambda catalog: catalog.hand_over_leadership(node_id), datacenter, again=False)

    async def _ask(self, call: Callable[[CatalogClient], Awaitable[Found]], datacenter: str = "", *, again: bool = True) -> Found:
        """Calls one catalog after the other until one answers. ``again`` permits this even if the previous one may have applied the
        request."""

        def ask(upstream: Upstream) -> Awaitable[Found]:
            return call(CatalogClient(upstream.channel, datacenter))

        try:
            return await ask_in_turn(self._upstreams.candidates(), ask, NoServers(self._upstreams.sought()), again=again)
        except NotConnected as error:
            raise NotServed(f"no catalog answers this agent: {error.why}") from None
