"""Clients follow the servers that have restored their cluster. No suspicion times out in these pools."""

import pytest
from msgspec import structs

from rostra.common.telemetry import troubles
from rostra.gossip.cluster_tracker import MemberProfile
from rostra.gossip.joining import RetryJoin
from rostra.gossip.swim.membership import NodeState
from tests.support.ports import free_port
from tests.support.waiting import until

from .running_pools import QUICK
from .running_pools import pools as pools

PATIENT = structs.replace(QUICK, probe_interval_s=0.03, probe_timeout_s=0.02, suspicion_mult=100_000, dead_node_reclaim_s=3600.0)
SECURE = {"timing": PATIENT, "keys": (bytes(32),), "has_private_keys": True}


@pytest.fixture(autouse=True)
def _no_troubles():
    yield
    troubles.forget_all()


async def server(pools, name, cluster, bind_port=0, **tags):
    tags |= {"role": "rostra", "dc": "dc1", "port": "8300", "id": f"{name} of {cluster}"}
    pool = await pools.start(name, tags=tags, profile=MemberProfile("dc1", is_server=True), bind_port=bind_port, **SECURE)
    pool.set_tags(tags | {"cluster": cluster})
    return pool


async def client(pools, name, *addresses):
    tags = {"role": "rostra-client", "dc": "dc1"}
    pool = await pools.start(
        name, tags=tags, profile=MemberProfile("dc1", is_server=False), retry_join=RetryJoin(addresses, 0.05), **SECURE
    )
    await until(lambda: pool.joined_cluster == "lost")
    return pool


def suspected(pool):
    return [name for name, node in pool._core.membership.nodes.items() if name.startswith("s") and node.state is NodeState.SUSPECT]


@pytest.mark.ci
@pytest.mark.parametrize("name", ["s0", "new"])
async def test_one_client_joins_the_restored_server_and_all_follow(pools, name):
    lost, port = [await server(pools, f"s{number}", "lost") for number in range(3)], free_port()
    await lost[0].join([str(each.address) for each in lost[1:]])
    clients = [await client(pools, "finder", str(lost[0].address), f"127.0.0.1:{port}"), await client(pools, "other", str(lost[0].address))]
    await until(lambda: all(each.alive_count == 5 for each in clients))
    for each in lost:
        await pools.stop(each)
    restored = await server(pools, name, "restored", port, was="lost")
    await until(lambda: all(len(suspected(each)) >= 2 for each in clients))
    assert not clients[0].lacks_servers, "a stall must not lead the client to its other address, where a copy may run"
    await clients[0].join([str(restored.address)])
    await until(lambda: all(each.joined_cluster == "restored" for each in clients))
    for each in clients:
        assert [member.port for member in each.members() if member.name == name] == [port]
