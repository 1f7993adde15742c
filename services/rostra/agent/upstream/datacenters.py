"""Tracks the other datacenters that this process can reach, and keeps a hub with views for each one that is used.

Their names come from this datacenter's catalog. A datacenter is reached either over the WAN pool or through a *link*: a read-only
connection to another secure cluster, the *provider*.
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from rostra.common.model.coordinates import Coordinate
from rostra.common.model.links import LinkState
from rostra.common.model.servers import Datacenter
from rostra.common.part import Part
from rostra.common.role_clients.catalog import CatalogClient
from rostra.errors import NoPath, PermissionDenied
from rostra.views.access.limited_reader import LimitedReader
from rostra.views.hub import Hub
lazy from rostra.views.link_hub import LinkHub

_REFUSED: Final = "was refused by its provider"


class LimitedDatacenters:
    """The other datacenters for the dns role, read with the token that ``secret`` returns."""

    def __init__(self, datacenters: DatacenterViews, secret: Callable[[], str]) -> None:
        self._datacenters = datacenters
        self._secret = secret
        self._readers: dict[Hub, LimitedReader] = {}

    def knows(self, datacenter: str) -> bool:
        return self._datacenters.knows(datacenter)

    def reach(self, datacenter: str) -> LimitedReader:
        """Returns a reader for the views of another datacenter; the same one as long as the views are the same. Raises ``NoPath``."""
        hub = self._datacenters.reach(datacenter)
        if hub not in self._readers:
            self._readers = {each: self._readers[each] for _, each in self._datacenters.in_use() if each in self._readers}
            self._readers[hub] = LimitedReader(hub, hub.callers, self._secret)
        return self._readers[hub]


class DatacenterViews(Part):
    """Keeps a hub for each other datacenter, created at first use.

    All these hubs connect to this datacenter's catalogs, which forward the requests. This datacenter's own hub must call ``update`` with
    each list of datacenters that it receives.
    """

    name = "datacenters"

    def __init__(
        self, own: str, catalogs: CatalogClient, make_hub: Callable[[str], Hub], make_link_hub: Callable[[str], LinkHub] | None = None
    ) -> None:
        self._own = own
        self._catalogs = catalogs
        self._make_hub = make_hub
        self._make_link_hub = make_link_hub
        self._known: Mapping[str, Datacenter] = {}
        """The other datacenters, by lower-case name."""
        self._last_list: Sequence[Datacenter] = ()
        self._changes = 0
        self._streamed: Mapping[str, Datacenter] = {}
        """Those of them that were in the last list from the hub's stream."""
        self._hubs: dict[str, Hub] = {}
        self._link_hubs: dict[str, LinkHub] = {}
        """The hubs of links, by link ID."""
        self._hubs_to_start: asyncio.Queue[Hub] = asyncio.Queue()

    def update(self, datacenters: Sequence[Datacenter]) -> None:
        """Applies the list of datacenters from the current server.

        An empty list means that the server does not know them yet, so the last list stays.
        """
        if datacenters is self._last_list:
            return
        self._last_list = datacenters
        self.count_change()
        if datacenters:
            self._known = self._streamed = self._others(datacenters)
            self._close_link_hubs()

    def count_change(self) -> None:
        """Changes ``version``. Call it after a write that changes the list, because the stream may report that later."""
        self._changes += 1

    def version(self) -> int | None:
        """Returns a number that changes with the result of ``list``, as long as the stream is alive. Returns None if the stream has no
        list, or if the order depends on distances, which it does not report."""
        links = sum(each.is_link for each in self._streamed.values())
        return self._changes if self._last_list and max(links, len(self._streamed) - links) <= 1 else None

    def knows(self, datacenter: str) -> bool:
        """Whether another datacenter is listed. It may be unreachable."""
        return datacenter.lower() in self._known

    def is_link(self, datacenter: str) -> bool:
        return self.knows(datacenter) and self._known[datacenter.lower()].is_link

    def reach(self, datacenter: str) -> Hub:
        """Returns the views of another datacenter. Raises ``NoPath``."""
        name = datacenter.lower()
        if name not in self._known:
            raise NoPath
        if self._known[name].link_id:
            return self._reach_link(self._known[name])
        if name not in self._hubs:
            hub = self._hubs[name] = self._make_hub(self._known[name].name)
            self._hubs_to_start.put_nowait(hub)
        return self._hubs[name]

    def _reach_link(self, link: Datacenter) -> Hub:
        hub = self._link_hubs.get(link.link_id)
        if hub is None or hub.is_closed:
            if link.link_state == LinkState.REFUSED:
                raise NoPath.of_link(link.name, _REFUSED)
            if self._make_link_hub is None:
                raise NoPath
            hub = self._link_hubs[link.link_id] = self._make_link_hub(link.name)
            self._hubs_to_start.put_nowait(hub)
        return hub

    def _close_link_hubs(self) -> None:
        """Drops the views of links that were removed, replaced or refused."""
        states = {each.link_id: each.link_state for each in self._known.values()}
        for link_id in tuple(self._link_hubs):
            if link_id not in states:
                self._link_hubs.pop(link_id).close("was removed or replaced")
            elif states[link_id] == LinkState.REFUSED:
                self._link_hubs.pop(link_id).close(_REFUSED)

    def in_use(self) -> Sequence[tuple[str, Hub]]:
        """Returns the views that requests can reach, each with the name of its datacenter."""
        wan = [(name, hub) for name, hub in self._hubs.items() if name in self._known and not self.is_link(name)]
        links = ((name, self._link_hubs.get(each.link_id)) for name, each in self._known.items())
        return [*wan, *((name, hub) for name, hub in links if hub is not None and not hub.is_closed)]

    def servers(self, datacenter: str) -> Sequence[str]:
        """Returns ``HOST:PORT`` of each server of another datacenter. Raises ``NoPath``."""
        known = self._known.get(datacenter.lower())
        if known is not None and known.is_link:
            raise PermissionDenied(f"Permission denied: {known.name} is a link, and the servers of a linked cluster cannot be listed")
        if known is None or not known.servers:
            raise NoPath
        return known.servers

    async def coordinates(self, datacenter: str) -> Mapping[str, Coordinate]:
        """Returns the coordinates of the nodes of another datacenter, by name. Raises ``NoPath``."""
        known = self._known.get(datacenter.lower())
        if known is None:
            raise NoPath
        return await self._catalogs.of(known.name).list_node_coordinates()

    async def list(self) -> Sequence[str]:
        """Returns the names of all datacenters, nearest first. Raises if no catalog responds."""
        found = await self._catalogs.list_datacenters()
        # The caller may use these names immediately. But the response may be older than the list from the stream, which is not resent. An
        # outdated response must not bring back a removed link, so only the stream adds links.
        self._known = {**self._others([each for each in found if not each.is_link]), **self._streamed}
        self._close_link_hubs()
        return [each.name for each in found]

    def _others(self, datacenters: Sequence[Datacenter]) -> Mapping[str, Datacenter]:
        return {each.name.lower(): each for each in datacenters if each.name.lower() != self._own.lower()}

    # The interface of a role

    async def run(self) -> None:
        """Runs until it is cancelled."""
        async with asyncio.TaskGroup() as tasks:
            while True:
                hub = await self._hubs_to_start.get()
                tasks.create_task(hub.run(), name="datacenters: views")

    def stats(self) -> Mapping[str, Mapping[str, str]]:
        return {"consul": {"known_datacenters": str(len(self._known) + 1)}}
