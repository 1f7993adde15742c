"""How the servers are, in words; and where the nodes are."""

import asyncio
import json
import time
import zlib

import pytest

from rostra.common.model.catalog import Node, Registration
from rostra.common.model.coordinates import Coordinate
from rostra.common.model.members import MemberStatus
from rostra.errors import NoLeader, Unavailable
from rostra.gateway.status.cluster import by_autopilot, by_gossip
from rostra.v1 import common_pb2
from rostra.v1 import console_pb2 as console

from .servers import member, server, state, with_tags


def test_healthy_servers_say_how_many_may_fail():
    found = by_autopilot(state(server("s2"), server("s3"), spare=1))
    assert (found["state"], found["can_lose"], found["needed"]) == ("passing", 1, 2)
    assert found["text"] == "The cluster of 3 servers tolerates 1 failure."
    assert (found["term"], found["leader"], found["commit_index"], found["reasons"]) == (4, "s1", 81_204, [])
    assert by_autopilot(state())["text"] == "The cluster has only one server. Writes fail whenever it is down."


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"last_index": 80_110}, "1,094 entries behind (limit 250)"),
        ({"serf_status": "failed", "last_index": 0}, "gossip reports it as failed"),
        ({"serf_status": "none"}, "it is not a gossip member"),
        ({"last_contact_ms": None}, "it has not answered the leader yet"),
        ({"last_contact_ms": 12_541}, "no answer to the leader for 12.5s"),
    ],
)
def test_an_unhealthy_server_has_a_reason(fields, reason):
    found = by_autopilot(state(server("s2"), server("s3", healthy=False, **fields)))
    assert (found["state"], found["healthy_voters"], found["reasons"]) == ("warning", 2, [f"s3: {reason}"])
    assert found["text"] == "2 of 3 servers are healthy, and 2 are needed. The cluster cannot tolerate a failure."


def test_a_server_whose_log_is_unknown_is_not_behind_by_the_whole_index():
    row = by_autopilot(state(server("s2", healthy=False, voter=False, last_index=0, last_contact_ms=None)))["servers"][1]
    assert (row["last_index"], row["behind"], row["reason"]) == (0, 0, "it has not answered the leader yet")


def test_without_a_leader_gossip_says_which_servers_are_alive():
    servers = [member("s1"), member("s2", MemberStatus.FAILED), member("s3", MemberStatus.FAILED), member("s4", MemberStatus.LEFT)]
    found = by_gossip(servers, has_leader=False, shows_servers=True)
    assert (found["state"], found["can_lose"], found["voters"]) == ("critical", 0, 3)
    assert found["text"] == "This node sees no cluster leader, so writes fail. Alive: 1 of 3 servers. Needed: 2."
    assert found["reasons"] == ["s2: gossip reports it as failed", "s3: gossip reports it as failed"]


async def test_both_kinds_of_answer_have_the_same_fields(world):
    led = (await world.get("/v1/console/cluster")).json
    assert (led["state"], led["servers"][0]["name"]) == ("passing", "s1")
    assert led["members"] == {"alive": 1, "failed": 0, "left": 0}
    world.hub.leader = False
    alone = (await world.get("/v1/console/cluster")).json
    assert (alone["state"], alone["servers"][0]["name"]) == ("critical", "n1")
    assert (alone.keys(), alone["servers"][0].keys()) == (led.keys(), led["servers"][0].keys())


async def no_leader(datacenter=""):
    raise NoLeader


async def test_the_cluster_is_unknown_while_autopilot_does_not_answer(world):
    world.autopilot.get_autopilot = no_leader
    found = (await world.get("/v1/console/cluster")).json
    assert (found["state"], found["from_leader"], found["can_lose"], found["healthy_voters"]) == ("unknown", False, 0, 0)
    assert [(row["name"], row["healthy"], row["reason"]) for row in found["servers"]] == [("n1", False, "")]


def test_living_servers_are_no_proof_that_one_may_fail():
    servers = [member("s1"), member("s2"), member("s3")]
    assert by_gossip(servers, has_leader=True, shows_servers=True)["can_lose"] == 0
    assert by_gossip([*servers, member("s4", MemberStatus.FAILED)], has_leader=True, shows_servers=True)["state"] == "warning"


@pytest.mark.parametrize("is_led", [True, False])
def test_a_token_that_may_not_see_the_servers_does_not_learn_which_are_alive(is_led):
    well, failed = ([member("s1"), member("s2", status)] for status in (MemberStatus.ALIVE, MemberStatus.FAILED))
    assert by_gossip(well, has_leader=is_led, shows_servers=False) == by_gossip(failed, has_leader=is_led, shows_servers=False)


async def test_now_and_cluster_are_shown_while_gossip_does_not_answer(world):
    async def down(pool="lan"):
        raise Unavailable("gossip cannot be reached")

    world.gossip.list_members = down
    cluster = (await world.get("/v1/console/cluster")).json
    assert (cluster["state"], cluster["members_known"]) == ("passing", False)
    assert (await world.get("/v1/console/now")).json["certificates"] is None


async def test_now_has_the_certificates_of_all_nodes_that_end_soon(world):
    soon = int(time.time()) + 3600
    world.gossip.pools["lan"] = [
        with_tags("a", cert_gateway=f"{soon + 1}:https", cert_gossip=f"{soon}:grpc"),
        with_tags("b", cert_gossip="1000:https"),
        with_tags("gone", MemberStatus.LEFT, cert_gossip="1:https"),
        with_tags("none"),
    ]
    assert (await world.get("/v1/console/now")).json["certificates"] == {
        "rows": [
            {"node": "b", "use": "https", "ends_ms": 1_000_000, "state": "critical"},
            {"node": "a", "use": "grpc", "ends_ms": soon * 1000, "state": "warning"},
        ],
        "count": 2,
    }
    world.autopilot.get_autopilot = no_leader
    assert (await world.get("/v1/console/now?dc=dc2")).json["certificates"] is None


@pytest.mark.ci
@pytest.mark.parametrize(("tag", "can_lose"), [("1000:internal_rpc", 0), ("1000:https", 1), ("99999999999:internal_rpc", 1)])
async def test_a_server_whose_certificate_has_ended_is_not_well(world, tag, can_lose):
    async def all_well(datacenter=""):
        return state(server("s2"), server("s3"), spare=1)

    world.autopilot.get_autopilot = all_well
    world.gossip.pools["lan"] = [with_tags("s2", cert_consensus=tag)]
    found = (await world.get("/v1/console/cluster")).json
    assert (found["can_lose"], found["state"]) == (can_lose, "passing" if can_lose else "warning")
    assert found["reasons"] == ([] if can_lose else ["s2: its certificate has expired"])


async def test_now_has_the_cluster_in_a_line(world):
    problem = console.Problem(service="billing", state=console.HEALTH_STATE_CRITICAL, instances=12)
    meta = common_pb2.ReadMeta(index=7, known_leader=True)
    world.console.show(console.GetOverviewResponse(meta=meta, now_ms=9, problems=[problem], problem_count=1))
    found = (await world.get("/v1/console/now")).json
    assert (found["problems"][0]["service"], found["problem_count"], found["changes"]) == ("billing", 1, [])
    assert found["cluster"] == {
        "state": "passing",
        "can_lose": 0,
        "servers": 1,
        "from_leader": True,
        "text": "The cluster has only one server. Writes fail whenever it is down.",
    }
    assert (found["node"], found["datacenter"], found["datacenters"]) == ("n1", "dc1", ["dc1", "dc2"])


async def test_the_cluster_of_another_datacenter_is_that_of_its_servers(world):
    world.autopilot.get_autopilot = no_leader
    nodes = console.StateCounts(passing=3, critical=1)
    world.console.show(console.GetOverviewResponse(meta=common_pb2.ReadMeta(index=7), nodes=nodes))
    found = (await world.get("/v1/console/now?dc=dc2")).json
    assert (found["datacenter"], found["cluster"]["state"]) == ("dc2", "critical")
    assert (await world.get("/v1/console/cluster?dc=dc2")).json["members"] == {"alive": 3, "failed": 1, "left": 0}


async def test_the_map_has_short_numbers(world):
    world.gossip.coordinates = {"n1": Coordinate((0.01234, *[0.0] * 7), 0.5, -0.00019, 0.0001), "n2": Coordinate()}
    world.hub.apply(Registration(Node("n1", "127.0.0.1", meta={"zone": "eu-1", "region": "eu"})))
    found = (await world.get("/v1/console/coordinates")).json
    assert abs(found["now_ms"] / 1000 - time.time()) < 60
    assert found["nodes"] == [
        {"name": "n1", "state": "passing", "zone": "eu-1", "vec": [12.3, *[0.0] * 7], "height": 0.1, "adjustment": -0.2},
        {"name": "n2", "state": "", "zone": "", "vec": [0.0] * 8, "height": 0.0, "adjustment": 0.0},
    ]
    assert (await world.get("/v1/console/coordinates?dc=dc2")).json["nodes"][0]["name"] == "far"


@pytest.mark.ci
async def test_the_map_of_10000_nodes_holds_nobody_up(world):
    world.gossip.coordinates = {
        f"node-{n}": Coordinate(tuple((n * k % 977) / 9e3 for k in range(8)), 0.5, n % 7 / 1e4, 1e-4) for n in range(10_000)
    }
    longest = []
    for _ in range(5):  # another process can slow down any turn, but not all
        asking = asyncio.ensure_future(world.get("/v1/console/coordinates", {"accept-encoding": "gzip"}))
        turns = []
        while not asking.done():
            start = time.thread_time()
            await asyncio.sleep(0)
            turns.append(time.thread_time() - start)
        longest.append(max(turns))
        if longest[-1] < 0.03:
            break
    assert min(longest) < 0.03
    response = await asking
    assert len(response.body) < 250_000
    assert len(json.loads(zlib.decompress(response.body, 31))["nodes"]) == 10_000
