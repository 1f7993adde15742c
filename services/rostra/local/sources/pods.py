"""The source for Kubernetes: lists and watches the Services and EndpointSlices with the label ``rostra-sync=true``.

The API cannot select endpoints by machine. So every agent receives all of them, but keeps only those of its own machine.
"""

import asyncio
import logging
import random
from collections.abc import Callable
from typing import Final

from rostra.common.kubernetes.api import Api, Expired
from rostra.errors import Unavailable
from rostra.local.sources.endpoints import KubeService, Slice, groups_of
from rostra.local.sources.feed import Receiver

log = logging.getLogger("rostra.local")


SELECTOR: Final = {"labelSelector": "rostra-sync=true"}
SERVICES: Final = "/api/v1/services"
SLICES: Final = "/apis/discovery.k8s.io/v1/endpointslices"
PAUSE_MIN_S: Final = 1.0
PAUSE_MAX_S: Final = 16.0
"""The pause before a new list doubles until a watch stays open. It is random, because all agents lose an API server at the same time."""


class Pods:
    """``node`` is the name of this machine in Kubernetes."""

    name = "kubernetes"

    def __init__(self, api: Api, node: str, token: str, rng: random.Random) -> None:
        self.token = token
        self._api = api
        self._node = node
        self._rng = rng
        self._pause_s = PAUSE_MIN_S

    async def run(self, receiver: Receiver) -> None:
        while True:
            try:
                await self._follow(receiver)
            except* (Unavailable, OSError) as errors:
                error = errors.exceptions[0]
                receiver.fail(f"Cannot read Kubernetes Services: {str(error) or type(error).__name__}")
            await asyncio.sleep(self._rng.uniform(self._pause_s / 2, self._pause_s))
            self._pause_s = min(2 * self._pause_s, PAUSE_MAX_S)

    async def _follow(self, receiver: Receiver) -> None:
        """Lists, and then watches. Returns if a watch cannot go on without a new list."""

        def deliver() -> None:
            receiver.deliver(groups_of(services.items, slices.items.values()))

        services = _ResourceCache(self._api, SERVICES, KubeService, KubeService.reduced, deliver)
        slices = _ResourceCache(self._api, SLICES, Slice, lambda each: each.for_machine(self._node), deliver)
        await services.list()
        await slices.list()
        own_slices = sum(bool(each.endpoints) for each in slices.items.values())
        log.info("listed Kubernetes", extra={"machine": self._node, "services": len(services.items), "own_slices": own_slices})
        deliver()
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._keep_watching(services), name="kubernetes: services")
                group.create_task(self._keep_watching(slices), name="kubernetes: slices")
        except* Expired:
            pass

    async def _keep_watching[Item: (KubeService, Slice)](self, copy: _ResourceCache[Item]) -> None:
        loop = asyncio.get_running_loop()
        while True:
            earliest = loop.time() + PAUSE_MIN_S
            await copy.watch()
            if loop.time() < earliest:  # a server that shuts down closes each watch immediately
                await asyncio.sleep(PAUSE_MIN_S)
            else:
                self._pause_s = PAUSE_MIN_S


class _ResourceCache[Item: (KubeService, Slice)]:
    """The objects of one kind. ``reduce`` returns what to keep of an object, or None. ``changed`` is called if a watch changes that."""

    def __init__(self, api: Api, path: str, kind: type[Item], reduce: Callable[[Item], Item | None], changed: Callable[[], None]) -> None:
        self.items: dict[str, Item] = {}
        self._api = api
        self._path = path
        self._kind: type[Item] = kind
        self._reduce: Callable[[Item], Item | None] = reduce
        self._changed = changed
        self._version = ""

    async def list(self) -> None:
        async for items, version in self._api.pages(self._path, SELECTOR, self._kind):
            self.items |= {reduced.metadata.key: reduced for reduced in map(self._reduce, items) if reduced is not None}
            self._version = version

    async def watch(self) -> None:
        self._version = await self._api.watch(self._path, SELECTOR, self._kind, self._version, self._on_event)

    def _on_event(self, item: Item, exists: bool) -> None:
        key, reduced = item.metadata.key, self._reduce(item) if exists else None
        before = self.items.pop(key, None)
        if reduced is not None:
            self.items[key] = reduced
        if reduced != before:
            self._changed()
