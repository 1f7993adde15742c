"""Leadership watches on the gRPC port."""

import asyncio
from collections.abc import Sequence
from types import SimpleNamespace
from typing import Any

from rostra.common.listener.rates import Rates
from rostra.common.model.servers import Leader, RaftSource
from rostra.common.rpc.health import POLL_S
from rostra.gateway.grpc_port.consensus_servicer import PublicConsensus
from rostra.v1.consensus_pb2 import WatchLeadershipRequest
from tests.support.virtual_time import skip


class Source(RaftSource):
    name = "one"
    reads = 0

    async def leader(self) -> Leader:
        self.reads += 1
        return Leader(self.name, f"{self.name}:8300")

    async def peers(self) -> Sequence[str]:
        return ()


async def test_watches_share_one_poll_and_outlive_the_watch_that_polls() -> None:
    source = Source()
    identity: Any = SimpleNamespace(name="client", id="", datacenter="dc1", server=False)
    servicer = PublicConsensus(source, lambda: None, identity, Rates())
    slow, *watches = (servicer.WatchLeadership(WatchLeadershipRequest(), None) for _ in range(100))
    for watch in (slow, *watches):
        assert (await anext(watch)).HasField("hello")
        assert (await anext(watch)).leadership.leader == "one"
    source.reads = 0
    polling, *waiting = (asyncio.ensure_future(anext(watch)) for watch in watches)
    await skip(10 * POLL_S)
    assert 0 < source.reads <= 10
    polling.cancel()
    source.name = "two"
    assert {each.leadership.leader for each in await asyncio.gather(*waiting)} == {"two"}

    polling = asyncio.ensure_future(anext(watches[-1]))
    await skip(POLL_S)
    assert (await anext(slow)).leadership.leader == "two"
    polling.cancel()
