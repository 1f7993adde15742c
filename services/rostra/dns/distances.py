"""Keeps the distances to other nodes up to date, for answers that give the nearest instances first."""

import asyncio
import contextlib
from collections.abc import Callable, Mapping
from typing import Final, Protocol

from rostra.common.model.coordinates import Coordinate
from rostra.common.model.distance import distances_from
from rostra.dns.core.choices import Distance
from rostra.errors import RostraError

REFRESH_S: Final = 10.0
"""Coordinates drift slowly; Consul's agents send them every 15 s."""


class CoordinateSource(Protocol):
    """Source of the nodes' network coordinates."""

    async def list_coordinates(self) -> Mapping[str, Coordinate]:
        """Returns network coordinates by node name."""
        ...


class NodeDistances:
    """Distances from ``node``. While its coordinates are unknown, instances are not sorted."""

    def __init__(self, node: str, coordinates: CoordinateSource, *, refresh_s: float = REFRESH_S) -> None:
        self._node = node
        self._coordinates = coordinates
        self._refresh_s = refresh_s

    async def run(self, is_wanted: Callable[[], bool], on_update: Callable[[Distance | None], None]) -> None:
        """Runs until cancelled. Passes the current distances to ``on_update`` at each interval, if ``is_wanted``."""
        while True:
            if is_wanted():
                with contextlib.suppress(RostraError):  # the previous distances stay in use
                    on_update(distances_from(self._node, await self._coordinates.list_coordinates()))
            await asyncio.sleep(self._refresh_s)
