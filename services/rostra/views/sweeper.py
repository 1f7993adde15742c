"""Releases the topics of a hub that are no longer read."""

import asyncio

from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import Topic
from rostra.errors import PermissionDenied, RostraError
from rostra.views.reader import Reader
from rostra.views.reads.node_names import NodeNames
from rostra.views.streams.watch_driver import WatchDriver


class Sweeper:
    """A topic is idle after ``idle_s`` without a read. ``reader`` is the hub."""

    def __init__(self, stream: WatchDriver, node_names: NodeNames, reader: Reader, idle_s: float) -> None:
        self._stream = stream
        self._node_names = node_names
        self._reader = reader
        self._idle_s = idle_s

    async def run(self) -> None:
        """Periodically releases idle topics. Before an idle node list is released, caches the nodes that were looked up in it."""
        clock = asyncio.get_running_loop().time
        while True:
            await asyncio.sleep(self._idle_s / 8)
            self._node_names.sweep(clock())
            self._stream.subscriptions.sweep(clock())
            self._stream.flush_pending()
            while self._stream.upstream and (nodes := self._node_names.nodes_to_fetch(clock())):
                if not all(await asyncio.gather(*map(self._cache_node, nodes))):
                    break

    async def _cache_node(self, node: Topic) -> bool:
        """Caches a node that was served from the node list, for use in an outage. Returns False if the next sweep must try again."""
        try:
            if self._stream.subscriptions.get_cached(node) is None:
                await self._reader.read((node,), Consistency.STALE)
        except PermissionDenied:
            pass  # the token no longer sees this list
        except RostraError:
            return False
        self._node_names.fetched(node)
        return True
