"""Checks that this process can call the other roles of its server, if they run on other hosts
(docs/design/consensus.md#servers-that-are-unfit-to-lead).

The streams between roles are opened from one side only, so they do not prove that the other side can connect too.
"""

import asyncio
from typing import Final

from rostra.agent.node.node import Node
from rostra.agent.wiring import Wiring
from rostra.common.loop.beats import next_beat
from rostra.common.model.lag import Lag
from rostra.common.model.processes import ProcessState
from rostra.common.part import Part
from rostra.common.role_clients.calls import response_of
from rostra.common.role_clients.consensus import ConsensusClient
from rostra.common.rpc.health import is_only_busy
from rostra.consensus.service.stalls import CATALOG_LINK
from rostra.errors import RostraError
from rostra.v1.catalog_stream_pb2 import GetBarrierRequest
from rostra.v1.catalog_stream_pb2_grpc import CatalogStreamServiceStub
lazy from rostra.consensus.service.engine import Engine

CHECK_INTERVAL_S: Final = 1.0
RESPONSE_TIMEOUT_S: Final = 2.0


class RoleLink(Part):
    """Probes the connection to ``role``, which is ``consensus`` or ``catalog``, once a second."""

    def __init__(self, role: str, wiring: Wiring, node: Node, engine: Engine | None) -> None:
        self.name = f"link to {role}"
        self._wiring = wiring
        self._channel = wiring.channel(role)
        self._node = node
        self._engine = engine
        self._role = role
        self._lag: Lag | None = None

    def lag(self) -> Lag | None:
        """Returns since when calls have been failing, or None. Also None if the role is not running, which the process list already
        reports."""
        listed = self._node.listed()
        runs = any(self._role in each.roles and each.state == ProcessState.RUNNING.value for each in listed)
        return self._lag if runs else None

    async def run(self) -> None:
        while True:
            started_at = asyncio.get_running_loop().time()
            try:
                await self._call()
            except RostraError as error:
                is_busy = await is_only_busy(str(error), self._wiring.connector.connect, self._wiring.addresses(self._role)[0])
                self._lag = None if is_busy else Lag((self.lag() or Lag(started_at, "")).since, f"{error}.")
            else:
                self._lag = None
            self._publish()
            await next_beat(CHECK_INTERVAL_S)

    async def _call(self) -> None:
        if self._role == "consensus":
            await ConsensusClient(self._channel).get_status(RESPONSE_TIMEOUT_S)
        else:
            await response_of(CatalogStreamServiceStub(self._channel).GetBarrier(GetBarrierRequest(), timeout=RESPONSE_TIMEOUT_S))

    def _publish(self) -> None:
        """Reports the connection's state to consensus in this process.

        Consensus forwards other nodes' requests to the catalog, so the server is unfit to serve while this connection is down.
        """
        if (engine := self._engine) is not None:
            engine.state_machines.link_faults[self.name] = {} if self._lag is None else {CATALOG_LINK: None}
