"""Serves the service watches (WatchServiceInstances) that agents forward to this server.

Each watched service is copied from the store into a ``View``. The watches can then share encoded responses with the same code that serves
them at an agent's gRPC port.
"""

import asyncio
from weakref import WeakValueDictionary

from rostra.catalog.discovery.reads import last_change
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.serving.read_service import FreshReads
from rostra.catalog.store.topic_types import instance_entry
from rostra.catalog.store.topic_walks import capture_instances
from rostra.catalog.store.visibility import record_set
from rostra.common.access.hiding import may_hide_instances
from rostra.common.loop.time_slices import in_slices, start_request, take_turn
from rostra.common.model.proto import consistency_from_proto
from rostra.common.model.topics import Entry, Topic
from rostra.v1.catalog_pb2 import WatchServiceInstancesRequest
from rostra.views.instances.selected import ServiceState, service_topic
from rostra.views.view import View


class ServiceView:
    """A view of all instances of one service, unfiltered, so that all tokens share its encoded records.

    ``view.index`` is only a change counter; ``index`` is the log index.
    """

    def __init__(self, parts: CatalogParts, topic: Topic) -> None:
        self.view = View(topic)
        self.index = 0
        """The log index that the view shows; 0 while it is incomplete."""
        self._driver = parts.driver
        self._updates = 0
        """The number of copies that have been started."""
        self._updating = asyncio.Lock()

    async def update(self) -> None:
        """Makes the view at least as fresh as the store is now. Read the view before the next await. A copy that started after this call is
        fresh enough, so concurrent callers share it."""
        updates = self._updates
        if self.index != last_change(self._driver.state, (self.view.topic,)):
            async with self._updating:
                if not self.index or (self._updates == updates and self.index != last_change(self._driver.state, (self.view.topic,))):
                    await self._copy()

    async def _copy(self) -> None:
        """Copies the service from the store into the view. Unchanged entries are kept, along with their cached encodings."""
        time_slice = await start_request()
        state, view = self._driver.state, self.view
        index = last_change(state, (view.topic,))
        self.index = 0
        self._updates += 1
        removed = {entry.key for entry in view.entries()}
        async for instance in in_slices(capture_instances(state.store, view.topic.name)[1], time_slice):
            entry = instance_entry(instance)
            removed.discard(entry.key)
            if view.get(entry.key) != entry:
                view.apply(view.index + 1, (entry,))
        async for key in in_slices(removed, time_slice):
            view.apply(view.index + 1, (Entry(key, index, None),))
        self.index = index


class ServiceViews:
    """The views that are in use, by topic. A view is freed with its last watch."""

    def __init__(self, parts: CatalogParts) -> None:
        self.parts = parts
        self._views: WeakValueDictionary[Topic, ServiceView] = WeakValueDictionary()

    def of(self, topic: Topic) -> ServiceView:
        return self._views.get(topic) or self._views.setdefault(topic, ServiceView(self.parts, topic))


class StoreReader:
    """Reads a service from the store for one watch. Implements ``ServiceReader``.

    The caller sets ``changed`` when the service, a permission or the leader has changed.
    """

    is_partitioned = False
    """Always False, because a forwarded watch is closed when its agent disconnects from this server."""

    def __init__(self, views: ServiceViews, request: WatchServiceInstancesRequest) -> None:
        self.changed = asyncio.Event()
        self.topic = service_topic(request)
        self.consistency = consistency_from_proto(request.options.consistency)
        self._request = request
        self._access = views.parts.access
        self._reads = FreshReads(views.parts)
        self._shared = views.of(self.topic)

    async def next(self) -> ServiceState:
        await self._reads.outages.enforce(self.consistency, self.changed.wait())
        await take_turn("service watch")
        self.changed.clear()
        caller = await self._access.caller()
        await self._shared.update()
        may_hide = may_hide_instances(caller, service=self._request.service)
        meta = self._reads.meta(self._shared.index, self.consistency, may_hide=may_hide)
        return ServiceState(self._shared.view, meta, caller, record_set(caller))

    async def check_token(self) -> None:
        await self._access.caller()
