"""A leader whose port has a long line of calls is overloaded, not unreachable."""

import asyncio
import time

import grpc

from rostra.agent.layout.announced_port import READ_INTERVAL_S, RESPONSE_TIMEOUT_S
from rostra.agent.vitals import LAG_THRESHOLD_S
from rostra.consensus.service.stalls import ANNOUNCED_PORT
from rostra.v1.catalog_stream_pb2 import GetBarrierRequest
from rostra.v1.catalog_stream_pb2_grpc import CatalogStreamServiceStub
from tests.process.harness.machines import servers_in, started

CONNECTIONS, CALLS = 8, 500


async def overload(leader, seconds):
    """Keeps thousands of calls in line while the leader gets a tenth of a core. Returns how long each call took."""
    end, waits = time.monotonic() + seconds, []

    async def call(stub):
        while (began := time.monotonic()) < end:
            await stub.GetBarrier(GetBarrierRequest())
            waits.append(time.monotonic() - began)

    async def connect():
        async with grpc.aio.insecure_channel(f"{leader.host}:{leader.ports.server}", [("grpc.use_local_subchannel_pool", 1)]) as channel:
            stub = CatalogStreamServiceStub(channel)
            await asyncio.gather(*(call(stub) for _ in range(CALLS)))

    def starve():
        while time.monotonic() < end:
            leader.pause()
            time.sleep(0.045)
            leader.resume()
            time.sleep(0.005)

    await asyncio.gather(asyncio.to_thread(starve), *(connect() for _ in range(CONNECTIONS)))
    return sorted(waits)


def test_a_busy_leader_stays_and_reports_its_overload(tmp_path):
    patient = "-hcl=performance { raft_multiplier = 8 }"  # a tenth of a shared core can miss Raft's heartbeats, which is another fault
    with started(servers_in(tmp_path, flags=[patient], network="127.60.75")) as servers:
        servers.wait_for_voters(3)
        leader = servers.wait_for_leader()
        waits = asyncio.run(overload(leader, READ_INTERVAL_S + RESPONSE_TIMEOUT_S + max(ANNOUNCED_PORT.stall_s, LAG_THRESHOLD_S) + 10))
        assert waits[len(waits) // 2] > RESPONSE_TIMEOUT_S, "the line was too short to delay the leader's own read"
        assert servers.wait_for_leader() is leader
        assert "kind=overloaded" in servers.output
        assert "announce" not in servers.output
        assert "advertised port" not in servers.output
