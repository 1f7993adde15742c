"""A partition of three servers and two clients, on hosts of their own: each side says what it cannot reach, then all are together again.

Each node is one agent. ``test_partition`` cuts off a node with a process for each role; what those say to each other is never cut."""

from collections.abc import Callable, Iterator

import pytest

from tests.support.waiting import eventually

from ..harness.defaults import QUICK_ELECTIONS
from ..harness.fleet import AGENTS, Fleet, Node
from ..harness.lan import Lan, reason_against

pytestmark = [pytest.mark.process, pytest.mark.timeout(300)]

SOON_S = 60.0
TOGETHER_S = 120.0
SERVERS, CLIENTS = ("dc1-s1", "dc1-s2", "dc1-s3"), ("c1", "c2")


@pytest.fixture(scope="module")
def lan(require: Callable[..., None]) -> Iterator[Lan]:
    """Where there can be none, ``test_partition`` has what relays can cut."""
    require("dig", "curl")
    if reason := reason_against():
        pytest.skip(reason)
    with Lan([*SERVERS, *CLIENTS]).running() as lan:
        yield lan


@pytest.fixture(scope="module")
def started(lan: Lan, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    """Three servers, and two clients with a service each. Use ``fleet``."""
    fleet = Fleet(tmp_path_factory.mktemp("partition"), AGENTS, lan=lan, flags=[QUICK_ELECTIONS])
    for name in CLIENTS:
        fleet.add_client(name)
    with fleet.running():
        for name, service in (("c1", "web"), ("c2", "db")):
            assert fleet.nodes[name].api.put("/v1/agent/service/register", {"Name": service, "Port": 80}).status_code == 200
        yield fleet


@pytest.fixture
def fleet(started: Fleet, lan: Lan, request: pytest.FixtureRequest) -> Iterator[Fleet]:
    """The same, whole, and both services known to every node."""
    try:
        lan.repair_all()
        started.wait_until_whole(TOGETHER_S)
        for node in started.nodes.values():
            in_dns(node, web=started.nodes["c1"], db=started.nodes["c2"])
            assert node.api.get("/v1/catalog/service/web").json()[0]["Node"] == "c1", "known to its gateway too"
        yield started
    finally:
        lan.repair_all()
        if request.session.testsfailed:
            print(started.output)


def cut_off(lan: Lan, *nodes: Node) -> None:
    """From now on these and all others do not hear each other."""
    side = {node.node for node in nodes}
    lan.partition(side, lan.hosts.keys() - side)


def in_dns(asked: Node, **holders: Node | None) -> None:
    """Until a node's DNS has these services at these nodes, and no other."""
    for service, holder in holders.items():
        wanted = [holder.address] if holder is not None else []
        eventually(lambda: asked.dig(f"{service}.service.consul") == wanted, SOON_S, f"{service} at {asked.node}")  # noqa: B023


def seen_failed(by: Node, *others: Node) -> None:
    for other in others:
        eventually(lambda: by.status_of(other.node) == "failed", SOON_S, f"{by.node} sees {other.node} failed")  # noqa: B023


def test_three_sides_say_what_they_cannot_reach_and_are_together_again_with_what_they_took_meanwhile(fleet: Fleet, lan: Lan) -> None:
    """A client is cut off from everybody, and the leader, with the other client, from the majority."""
    lonely, old, other, majority = fleet.nodes["c1"], fleet.leader(), fleet.nodes["c2"], fleet.followers()
    before = lonely.api.get("/v1/agent/self").json()["Stats"]["views"]["reconnects"]
    cut_off(lan, lonely)
    cut_off(lan, old, other)
    eventually(lambda: {each.leader() for each in majority} < {each.server_address for each in majority}, SOON_S, "another leads")
    majority[0].api.register("meanwhile", "127.0.0.9", Service={"Service": "new", "Port": 80})
    for server in majority:
        seen_failed(server, lonely, old, other)
        eventually(lambda server=server: server.serf_health(lonely.node) == "critical", SOON_S, "critical")
        in_dns(server, web=None, db=None)
        eventually(lambda server=server: server.dig("new.service.consul") == ["127.0.0.9"], SOON_S, f"{server.node} resolves it")
        assert {lonely.node, "meanwhile"} <= set(server.nodes())

    seen_failed(lonely, other, *fleet.servers)
    status, body = lonely.curl("/v1/catalog/nodes")
    assert status == 500
    said, _, tried = body.rstrip(")").partition(" (tried ")
    assert said == "No known servers"
    assert sorted(tried.split(", ")) == sorted(server.server_address for server in fleet.servers)
    assert lonely.api.get("/v1/catalog/service/web?stale").json()[0]["Node"] == lonely.node
    in_dns(lonely, web=lonely, db=other)

    seen_failed(old, lonely, *majority)
    assert other.status_of(old.node) == "alive", "they are on one side"
    for node in (old, other):
        eventually(lambda node=node: node.curl("/v1/catalog/nodes") == (500, "No cluster leader"), SOON_S, node.node)
        assert "meanwhile" not in node.nodes("?stale")
        in_dns(node, web=lonely, db=other)
    assert other.api.put("/v1/agent/service/register", {"Name": "late", "Port": 81}).status_code == 200

    lan.repair_all()
    fleet.wait_until_whole(TOGETHER_S)
    for node in fleet.nodes.values():
        in_dns(node, web=lonely, db=other, late=other)
        assert "meanwhile" in node.nodes()
    assert int(lonely.api.get("/v1/agent/self").json()["Stats"]["views"]["reconnects"]) > int(before)
