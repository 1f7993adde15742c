"""Forces agents of version 0.2 to drop their views after the log was rolled back to an older copy.

Such an agent sends no log position when it opens a Watch stream (``rostra.common.model.log_position``), and replaces its views only if the
cluster ID differs. However, it does send the index of each view that it resumes. If that index is later than the topic's last change on a
server that has caught up with the leader, the view comes from a different log. The server then closes the stream, and gives the agent's
later streams a cluster ID with a suffix.
"""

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
"""The roles in the Hello of an agent. Other clients always get the real cluster ID."""
MAX_AGENTS: Final = 16_384
"""The maximum number of agents with a suffix. The oldest loses its suffix first, which costs it one more snapshot of each topic."""
RETRY_DELAY_S: Final = 0.25


class OlderWatchers:
    """Detects and remembers the older agents whose views came from a different log."""

    def __init__(self, parts: CatalogParts) -> None:
        self._driver = parts.driver
        self._reads = parts.reads
        self._suffixes: dict[int, str] = {}

    def cluster_id(self, hello: common_pb2.Hello) -> str:
        """Returns the cluster ID to report to the sender of this Hello."""
        return self._driver.cluster_id + self._suffixes.get(_agent_key(hello), "")

    def is_view_ahead(self, hello: common_pb2.Hello, topic: Topic, index: int) -> bool:
        """Whether an agent's view has a later index than this server's topic. Either the log was rolled back, or this server lags."""
        recorded = ACCESS_TOPIC if topic.kind is TopicKind.ACCESS else normalized(topic)
        return hello.role in HUB_ROLES and index > self._driver.state.topics.of(recorded)

    async def confirm_rollback(self, hello: common_pb2.Hello, topic: Topic, index: int) -> bool:
        """Catches up with the leader, and returns whether the view comes from a different log. If so, assigns the agent a new suffix."""
        while self.is_view_ahead(hello, topic, index):
            try:
                await self._reads.wait_until_fresh(Consistency.DEFAULT)
                break
            except RostraError:
                await asyncio.sleep(RETRY_DELAY_S)
        if not self.is_view_ahead(hello, topic, index):
            return False
        suffix = f"+{self._driver.state.position.stamp}"
        if self._suffixes.pop(_agent_key(hello), "") != suffix:
            log.warning("agent has cached data from before a Raft log rollback, forcing a reload", extra={"node": hello.node.name})
        self._suffixes[_agent_key(hello)] = suffix
        if len(self._suffixes) > MAX_AGENTS:
            del self._suffixes[next(iter(self._suffixes))]
        return True


def _agent_key(hello: common_pb2.Hello) -> int:
    """Returns a key that identifies the agent. It is a hash, because the client controls the length of the names."""
    return hash((hello.node.datacenter, hello.node.name, hello.role))
