"""Keeps in-memory copies (views) of all nodes and services, so that DNS can resolve their names while no catalog is reachable
(docs/design/dns.md#preloading). The hub normally *releases* (unsubscribes) a view that is not in use; *pinning* its subscription prevents
that. A *round* is one pass that subscribes to whatever is missing."""

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from rostra.common.model.catalog import ServiceSummary
from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import NODES, SERVICES, Topic, TopicKind
from rostra.common.part import Part
from rostra.errors import Busy, RostraError
from rostra.views.access.callers import TokenPermissions
from rostra.views.hub import Hub
from rostra.views.streams.activity import IS_BACKGROUND
from rostra.views.subscriptions.subscription import TopicSubscription
from rostra.views.view import View

MAX_SERVICES: Final = 5000
MAX_INSTANCES: Final = 10_000
"""Services beyond either limit are read on demand, as on a client agent."""
BATCH_SIZE: Final = 32
"""The number of views that load at a time. A lookup waits behind no more than these."""
INTERVAL_S: Final = 1.0
"""A burst of registrations costs one pass over the service list in this time, instead of one for each."""
FIRST_INTERVAL_S: Final = 0.1
RETRY_S: Final = 600.0
"""How long a view is not reloaded after the hub has released it for lack of memory. Otherwise it would be loaded again and again."""

log = logging.getLogger("rostra.views")


class Preloader(Part):
    """Subscribes to all nodes and services, and pins the subscriptions so that the hub does not release them. It serves no reads itself.

    ``permissions`` returns the permissions of the reader, or None while they are unknown. Nothing is preloaded unless ``is_useful`` returns
    True.
    """

    name = "preloader"

    def __init__(self, hub: Hub, permissions: Callable[[], TokenPermissions | None], is_useful: Callable[[], bool]) -> None:
        self._hub = hub
        self._is_useful = is_useful
        self._permissions = permissions
        self._loaded_for: TokenPermissions | None = None
        self._pinned: dict[Topic, TopicSubscription] = {}
        self._retry_at: dict[Topic, float] = {}
        self._loaded_names: list[str] | None = None
        """The chosen services of the last round that was not interrupted."""
        self._is_over_limit = False
        self._has_had_round = False

    @property
    def ready(self) -> bool:
        """False until the first round has ended. If a rolling restart proceeded to the catalog's process earlier, DNS would have no data
        and return SERVFAIL."""
        return self._has_had_round or not self._is_useful()

    def stats(self) -> Mapping[str, Mapping[str, str]]:
        return {"dns": {"preloaded_services": str(sum(each.loaded for each in self._pinned.values() if each.topic.name))}}

    async def run(self) -> None:
        IS_BACKGROUND.set(True)
        while True:
            await asyncio.sleep(INTERVAL_S if self.ready else FIRST_INTERVAL_S)
            if not self._is_useful():
                self._loaded_names = None
                for topic in tuple(self._pinned):
                    self._unpin(topic)
            elif self._hub.health.is_connected and (permissions := self._permissions()) is not None:
                with suppress(RostraError):  # the pins stay, and the next round continues
                    await self._update(permissions)
                self._has_had_round = True

    async def _update(self, permissions: TokenPermissions) -> None:
        self._unpin_released(permissions)
        # The topics are restricted to what the reader's token may see (its visible set).
        services, nodes = permissions.scope_topics((SERVICES, NODES))
        await self._load((services, nodes))
        if (listed := self._pinned.get(services)) is None or not listed.loaded:
            return
        # ``memo`` caches the result until the view changes.
        names = listed.view.memo("preloaded names", partial(self._choose, listed.view))
        if names == self._loaded_names:
            return
        self._loaded_names = None
        wanted = [Topic(TopicKind.SERVICE, name, services.visible_set) for name in names]
        for topic in self._pinned.keys() - {services, nodes, *wanted}:
            self._unpin(topic)
        await self._load(wanted)
        self._loaded_names = names

    def _unpin_released(self, permissions: TokenPermissions) -> None:
        """Forgets the subscriptions that the hub has released. Unless the permissions have changed, the hub had no room for them."""
        now = asyncio.get_running_loop().time()
        for released in [each for each in self._pinned.values() if not (each.loaded or self._hub.views.is_subscribed(each))]:
            self._unpin(released.topic)
            self._retry_at[released.topic] = now + RETRY_S
        if permissions is not self._loaded_for or (self._retry_at and now >= next(iter(self._retry_at.values()))):
            self._loaded_for, self._loaded_names = permissions, None
            self._retry_at.clear()

    def _choose(self, services: View) -> list[str]:
        """Returns the names within the limits, in the order of the list. It skips a service that is too large for the remaining room."""
        names, room = [], MAX_INSTANCES
        for summary in services.values()[:MAX_SERVICES]:
            if isinstance(summary, ServiceSummary) and summary.instances <= room:
                names.append(summary.name.lower())
                room -= summary.instances
        was_over_limit, self._is_over_limit = self._is_over_limit, len(names) < len(services)
        if self._is_over_limit and not was_over_limit:
            log.info("too many services to preload", extra={"services": len(services), "preloaded": len(names)})
        return names

    async def _load(self, topics: Sequence[Topic]) -> None:
        missing = [topic for topic in topics if topic not in self._pinned and topic not in self._retry_at]
        for start in range(0, len(missing), BATCH_SIZE):
            batch = [topic for topic in missing[start : start + BATCH_SIZE] if self._pin(topic)]
            with suppress(Busy):
                await self._hub.read(batch, Consistency.STALE, timeout_s=self._hub.stream.barriers.hold_s)

    def _pin(self, topic: Topic) -> bool:
        """Subscribes to the topic and pins it. Returns False if the hub has refused the topic recently."""
        try:
            subscription = self._hub.views.subscription(topic)
        except Busy:
            self._retry_at[topic] = asyncio.get_running_loop().time() + RETRY_S
            return False
        if not subscription.is_preloaded:
            subscription.is_preloaded = True
            subscription.pins += 1
            self._pinned[topic] = subscription
        return True

    def _unpin(self, topic: Topic) -> None:
        subscription = self._pinned.pop(topic)
        subscription.is_preloaded = False
        subscription.pins -= 1
