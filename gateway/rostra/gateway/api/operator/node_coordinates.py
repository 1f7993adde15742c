"""Collects the network coordinates of all nodes from gossip and the catalog, and records when each last changed, for blocking queries."""

import asyncio
import math
from collections.abc import Callable, Mapping
from operator import itemgetter
from typing import Final

from rostra.common.access.levels import Resource
from rostra.common.model.catalog import CoordinateUpdate
from rostra.common.model.coordinates import Coordinate
from rostra.common.role_clients.catalog import QUICK_TIMEOUT_S, CatalogClient
from rostra.common.role_clients.gossip import LAN, GossipClient
from rostra.common.rpc.caller import TOKEN
from rostra.errors import RostraError
from rostra.views.access.callers import Callers, current_caller

CACHE_S: Final = 1.0
"""How long coordinates are cached before they are requested again."""
RETRY_S: Final = 10.0
"""Delay before the next request after the catalog did not respond."""
MAX_SCOPES: Final = 8
"""Maximum number of cached scopes. A scope is the set of nodes that a token may read."""


class _CatalogCoordinates:
    """The catalog's last response for one scope."""

    def __init__(self) -> None:
        self.coordinates: Mapping[str, Coordinate] = {}
        self.valid_until = 0.0
        self.catalog_version: object = None
        """While this is the catalog's version, the coordinates stay valid after ``valid_until``."""
        self.with_members: tuple[int, Mapping[str, Coordinate]] = 0, {}
        """A version, and the coordinates of all nodes at that version."""
        self.is_new = True
        """No request has finished yet, so readers must wait for one."""
        self.refresh_lock = asyncio.Lock()


class NodeCoordinates:
    """The coordinates of this datacenter's nodes, by name. Coordinates of members come from gossip, which applies no access control. The
    others come from the catalog, which returns only those that the request's token may read. Without ``callers``, access control is off.
    ``members_version`` and ``catalog_version`` are those of ``Backends``."""

    def __init__(
        self,
        gossip: GossipClient,
        catalog: CatalogClient,
        callers: Callers | None = None,
        members_version: Callable[[], object] = lambda: None,
        catalog_version: Callable[[], object] = lambda: None,
    ) -> None:
        self._catalog_version = catalog_version
        self._members_version = members_version
        self._members_seen: object = None
        self._version = 0
        self._version_until = 0.0
        self._gossip = gossip
        self._catalog = catalog
        self._callers = callers
        self._cache: dict[str, _CatalogCoordinates] = {}
        """The catalog's coordinates, by scope."""

    def version(self) -> int:
        """Returns a number that changes with the members, with ``update``, and after ``CACHE_S``. Coordinates drift all the time, so they
        are reused while it stays the same."""
        now, members = asyncio.get_running_loop().time(), self._members_version()
        if now >= self._version_until or members != self._members_seen:
            self._version, self._version_until, self._members_seen = self._version + 1, now + CACHE_S, members
        return self._version

    async def scope(self) -> str:
        """Returns an identifier for the set of nodes that the request's token may read. If only the catalog knows that set, each token is
        its own scope."""
        caller = await current_caller(self._callers)
        return caller.visible_set(Resource.NODE) if caller is not None else TOKEN.get()

    async def __call__(self) -> Mapping[str, Coordinate]:
        """Returns the coordinates. Raises if gossip does not respond. If the catalog does not, its last coordinates are used."""
        scope = await self.scope()
        if scope not in self._cache and len(self._cache) >= MAX_SCOPES:
            self._cache.clear()
        cached = self._cache.setdefault(scope, _CatalogCoordinates())
        if cached.with_members[0] == (version := self.version()):
            return cached.with_members[1]
        if cached.is_new or not cached.refresh_lock.locked():
            async with cached.refresh_lock:
                await self._refresh(cached)
        members = await self._gossip.list_coordinates(LAN)
        cached.with_members = version, {**cached.coordinates, **members}
        return cached.with_members[1]

    async def _refresh(self, cached: _CatalogCoordinates) -> None:
        clock, version = asyncio.get_running_loop().time, self._catalog_version()
        if clock() < cached.valid_until or (version is not None and version == cached.catalog_version):
            return
        try:
            valid_until = self._version_until
            cached.coordinates = await self._catalog.list_node_coordinates(QUICK_TIMEOUT_S, stored_only=True)
            cached.valid_until, cached.catalog_version = valid_until, version
        except RostraError:
            cached.valid_until = clock() + RETRY_S
        cached.is_new = False

    async def update(self, update: CoordinateUpdate, datacenter: str) -> None:
        """Writes a coordinate to the catalog. The next read here includes it."""
        await self._catalog.of(datacenter).update_coordinate(update)
        self._cache.clear()
        self._version_until = 0.0


class CoordinateIndex:
    """The index at which each coordinate of a datacenter last changed.

    These changes have no log index. Their index is the time in seconds, or the last index plus one if that is higher. So it grows across
    restarts and is about the same on every agent.
    """

    def __init__(self) -> None:
        self.coordinates: Mapping[str, Coordinate] = {}
        self.polled_at = -math.inf
        self._changed: dict[str, int] = {}
        self._index = 1
        """Index of the last change of any coordinate, removals included."""

    def update(self, coordinates: Mapping[str, Coordinate], now: float, time_s: float) -> None:
        """Replaces the coordinates with the current ones. ``now`` is the event loop's time, and ``time_s`` the wall-clock time."""
        self.polled_at = now
        if coordinates == self.coordinates and self._index > 1:
            return
        self._index = index = max(self._index + 1, int(time_s))
        known = self.coordinates
        self._changed = {name: self._changed[name] if known.get(name) == each else index for name, each in coordinates.items()}
        self.coordinates = coordinates

    def select(self, name: str | None) -> tuple[int, list[tuple[str, Coordinate]]]:
        """Returns the index and the coordinates of all nodes, sorted by name, or only of the node ``name``, ignoring case."""
        if name is None:
            return self._index, sorted(self.coordinates.items(), key=itemgetter(0))
        found = [each for each in self.coordinates if each.lower() == name.lower()]
        index = max((self._changed[each] for each in found), default=self._index)
        return index, [(each, self.coordinates[each]) for each in found]
