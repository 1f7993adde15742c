"""Which processes warn that ``external_checks`` has no effect."""

import asyncio

from rostra.agent.layout.no_runner import NoRunner
from rostra.v1.processes_pb2 import NodeProcess
from tests.support.virtual_time import in_virtual_time

LONG_S = 600


def process(role, state="running"):
    return NodeProcess(roles=[role], state=state)


async def warnings(caplog, listed_at, *, is_replica=False):
    """``listed_at`` returns the processes at a time since the start."""
    clock = asyncio.get_running_loop().time
    started = clock()
    running = asyncio.create_task(NoRunner(lambda: listed_at(clock() - started), is_replica=is_replica).run())
    done, _ = await asyncio.wait([running], timeout=LONG_S)
    assert not done
    running.cancel()
    return [record.reason for record in caplog.records]


@in_virtual_time
async def test_a_node_without_local_warns_once(caplog):
    assert await warnings(caplog, lambda _: [process("gossip")]) == ["only the local role runs them, and this node has no local role"]


@in_virtual_time
async def test_a_replica_warns(caplog):
    found = await warnings(caplog, lambda _: [process("gateway")], is_replica=True)
    assert found == ["only the local role runs them, and a replica has no local role"]


@in_virtual_time
async def test_local_may_start_after_a_gossip_that_is_late_itself(caplog):
    def listed_at(time_s):
        if time_s < 100:
            return [process("gossip", "unknown")]
        return [process("gossip")] if time_s < 110 else [process("gossip"), process("local")]

    assert await warnings(caplog, listed_at) == []


@in_virtual_time
async def test_a_local_that_is_down_is_not_missing(caplog):
    assert await warnings(caplog, lambda _: [process("gossip"), process("local", "down")]) == []


@in_virtual_time
async def test_a_dns_worker_knows_no_other_process_and_does_not_warn(caplog):
    assert await warnings(caplog, lambda _: [process("dns")]) == []
