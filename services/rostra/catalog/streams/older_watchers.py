"""Makes agents of version 0.2 drop their views after the log was put back.

Such an agent names no place when it opens a Watch stream (``rostra.common.model.history``), and replaces its views only if the cluster ID
differs. But it names the index of each view that it resumes. If that is after the topic's last change in a state as fresh as the leader's,
the view is of another log. The agent's stream is then ended, and its next streams to this server get a cluster ID with a suffix.
"""

from __future__ import annotations

import asyncio
import logging
from typing import Final

from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.store.topic_types import normalized
from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import ACCESS_TOPIC, Topic, TopicKind
from rostra.errors import RostraError
from rostra.v1 import common_pb2

log = logging.getLogger("rostra.catalog")

HUB_ROLES: Final = ("gateway", "dns", "local")
"""The roles in the Hello of an agent. Other programs always get the true cluster ID."""
MAX_AGENTS: Final = 16_384
"""Most agents that have a suffix. The oldest loses it first, which costs it one more snapshot of each topic."""
ASK_AGAIN_S: Final = 0.25


class OlderWatchers:
    """The older agents whose views were of another log."""

    def __init__(self, parts: CatalogParts) -> None:
        self._driver = parts.driver
        self._reads = parts.reads
        self._suffixes: dict[int, str] = {}

    def cluster_id(self, hello: common_pb2.Hello) -> str:
        """The cluster ID for the sender of this Hello."""
        return self._driver.cluster_id + self._suffixes.get(_agent(hello), "")

    def doubts(self, hello: common_pb2.Hello, topic: Topic, index: int) -> bool:
        """Whether an agent's view has a change that this state does not have, or not yet."""
        recorded = ACCESS_TOPIC if topic.kind is TopicKind.ACCESS else normalized(topic)
        return hello.role in HUB_ROLES and index > self._driver.state.topics.of(recorded)

    async def is_misled(self, hello: common_pb2.Hello, topic: Topic, index: int) -> bool:
        """Waits for a leader, and returns whether the view is of another log. The agent then gets a new suffix."""
        while self.doubts(hello, topic, index):
            try:
                await self._reads.wait_until_fresh(Consistency.DEFAULT)
                break
            except RostraError:
                await asyncio.sleep(ASK_AGAIN_S)
        if not self.doubts(hello, topic, index):
            return False
        suffix = f"+{self._driver.state.place.stamp}"
        if self._suffixes.pop(_agent(hello), "") != suffix:
            log.warning("an older agent has views from before the log was put back: it gets new ones", extra={"node": hello.node.name})
        self._suffixes[_agent(hello)] = suffix
        if len(self._suffixes) > MAX_AGENTS:
            del self._suffixes[next(iter(self._suffixes))]
        return True


def _agent(hello: common_pb2.Hello) -> int:
    """A hash, because the peer chooses the length of the names."""
    return hash((hello.node.datacenter, hello.node.name, hello.role))
