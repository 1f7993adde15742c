"""Which cluster remains when two clusters of dev agents meet."""

import asyncio
from collections.abc import Sequence
from types import SimpleNamespace
from typing import Any

import pytest

from rostra.common.model.members import Member, MemberStatus
from rostra.consensus.raft.dev_merge import DevMerge, SeenServer, cluster_to_join
from rostra.v1.consensus_pb2 import ConsensusServiceGetStatusResponse, Leadership
from tests.support.virtual_time import in_virtual_time


def seen(cluster_id: str, *, has_leader: bool = True, joined_ms: int = 5) -> SeenServer:
    return SeenServer(cluster_id, has_leader, joined_ms)


@pytest.mark.parametrize(
    ("servers", "moves"),
    [
        pytest.param([seen("a"), seen("b")], {"a": "b"}, id="equal"),
        pytest.param([seen("a", joined_ms=0), seen("b")], {"b": "a"}, id="join target"),
        pytest.param([seen("a"), seen("a"), seen("b", joined_ms=0)], {"a": "b"}, id="two restarted agents"),
        pytest.param([seen("a", joined_ms=4), seen("b"), seen("b")], {"b": "a"}, id="agents that list each other"),
        pytest.param([seen("a", joined_ms=0), seen("a"), seen("b", joined_ms=0)], {}, id="two join targets"),
        pytest.param([seen("a"), *[seen("b", has_leader=False)] * 2], {"b": "a"}, id="lost quorum"),
        pytest.param([seen("a", has_leader=False), seen("b", has_leader=False)], {}, id="no leader"),
        pytest.param([seen("a", joined_ms=0), seen("b", joined_ms=0)], {}, id="no join addresses"),
        pytest.param([seen("a"), seen("", has_leader=False)], {}, id="empty server"),
    ],
)
def test_at_most_one_of_two_clusters_is_abandoned(servers: list[SeenServer], moves: dict[str, str]) -> None:
    assert {each.cluster_id: target for each in servers if (target := cluster_to_join(each.cluster_id, servers))} == moves


@pytest.mark.parametrize("elections", [1, 3])
@in_virtual_time
async def test_an_election_does_not_restart_the_agent_but_a_lost_quorum_does(elections) -> None:
    leaders = {"1": "other", "2": ""}
    members = [
        Member(each, f"127.0.0.{each}", 8301, {"port": each, "cluster": each, "dev_join": "1"}, MemberStatus.ALIVE, 1) for each in leaders
    ]

    async def ask_status(address: str) -> ConsensusServiceGetStatusResponse:
        return ConsensusServiceGetStatusResponse(cluster_id=address[-1], leadership=Leadership(leader=leaders[address[-1]]))

    surroundings: Any = SimpleNamespace(alive=lambda: members, get_status_at=ask_status, cluster_id=lambda: "2")
    restarts: list[Sequence[str]] = []
    task = asyncio.create_task(DevMerge(surroundings, surroundings, restarts.append).run())
    for _ in range(elections):
        leaders["2"] = ""
        await asyncio.sleep(2.5)
        leaders["2"] = "own"
        await asyncio.sleep(10)
        assert restarts == []
    leaders["2"] = ""
    await asyncio.sleep(10)
    assert restarts == [["127.0.0.1:8301"]]
    task.cancel()
