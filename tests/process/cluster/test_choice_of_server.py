"""Clients use the best server that they reach: not one that is cut off, not their own memory, and without a majority the one that is left.

Three servers and two clients, on hosts of their own, with access control. With ``-s``, the tests print how long the clients needed.
"""

import contextlib
import uuid
from collections.abc import Callable, Generator, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Final

import httpx
import pytest

from tests.support.waiting import Stopwatch, eventually

from ..harness.defaults import GOSSIP_KEY
from ..harness.fleet import AGENTS, Fleet, Node
from ..harness.http import Json, index_of
from ..harness.lan import Lan, reason_against
from .acl_cluster import ACL, CLIENTS, MANAGEMENT, SERVERS, TOGETHER_S, put

pytestmark = [pytest.mark.process, pytest.mark.timeout(600)]

SOON_S: Final = 20.0
RIGHT_S: Final = 10.0
"""Shorter than the interval of anti-entropy, whose barrier would also make a client leave its server."""
OLD, NEW = "192.0.2.1", "192.0.2.2"


@pytest.fixture(scope="module")
def lan() -> Iterator[Lan]:
    if reason := reason_against():
        pytest.skip(reason)
    with Lan([*SERVERS, *CLIENTS]).running() as lan:
        yield lan


@pytest.fixture(scope="module")
def started(lan: Lan, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    """Use ``fleet``."""
    fleet = Fleet(tmp_path_factory.mktemp("choice"), AGENTS, lan=lan, flags=[ACL, f"-encrypt={GOSSIP_KEY}"], token=MANAGEMENT)
    for name in CLIENTS:
        fleet.add_client(name)
    with fleet.running():
        put(fleet.leader(), "/v1/acl/policy", {"Name": "reads", "Rules": 'node_prefix "" { policy = "read" }'})
        yield fleet


@pytest.fixture
def fleet(started: Fleet, lan: Lan) -> Fleet:
    """The same, whole."""
    lan.repair_all()
    started.start()
    started.wait_until_whole(TOGETHER_S)
    return started


def deploy(node: Node, service: str, address: str) -> None:
    put(node, "/v1/catalog/register", {"Node": service, "Address": address, "Service": {"Service": service}})


def addresses(node: Node, service: str) -> list[str]:
    return node.dns.addresses(f"{service}.service.consul")


def all_show(nodes: Sequence[Node], service: str, address: str) -> None:
    eventually(lambda: all(addresses(node, service) == [address] for node in nodes), SOON_S, f"{service} is at {address}")


def new_token(node: Node) -> Json:
    return put(node, "/v1/acl/token", {"Policies": [{"Name": "reads"}]})


def read_with(node: Node, token: Json) -> httpx.Response:
    return node.api.get("/v1/catalog/nodes?stale", headers={"X-Consul-Token": token["SecretID"]})


def stats(node: Node) -> Json:
    return node.api.get("/v1/agent/self").json()["Stats"]


def server_of(client: Node, fleet: Fleet) -> Node:
    def find() -> Node | None:
        address = stats(client)["views"]["upstream"]
        return next((server for server in fleet.servers if server.server_address == address), None)

    return eventually(find, SOON_S, f"{client.node} has a server")


def names(nodes: Sequence[Node]) -> list[str]:
    return [node.node for node in nodes]


@contextlib.contextmanager
def only_with(server: Node, clients: Sequence[Node], fleet: Fleet, lan: Lan) -> Generator[None]:
    """The clients are at this server, and reach no other."""
    links = [(client.node, other.node) for client in clients for other in fleet.servers if other is not server]
    for link in links:
        lan.cut(*link)
    eventually(lambda: all(server_of(client, fleet) is server for client in clients), TOGETHER_S, f"the clients are at {server.node}")
    yield
    for link in links:
        lan.repair(*link)


def note(what: str, condition: Callable[[], object], watch: Stopwatch) -> None:
    eventually(condition, RIGHT_S, what)
    print(f"{watch.elapsed_s:5.1f} s: {what}")


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_clients_leave_a_server_that_is_cut_off_from_the_others(fleet: Fleet, lan: Lan, role: str) -> None:
    """No request needs the leader, so none fails. The idle client gets no request at all until it has moved."""
    busy, idle = clients = [fleet.nodes[name] for name in CLIENTS]
    lonely = fleet.leader() if role == "leader" else fleet.followers()[0]
    others = [server for server in fleet.servers if server is not lonely]
    service, key, token = f"db-{role}", f"/v1/kv/{role}", new_token(lonely)
    deploy(lonely, service, OLD)
    put(lonely, key, "old")
    with ThreadPoolExecutor() as pool:
        with only_with(lonely, clients, fleet, lan):
            for _ in range(3):  # the third read subscribes
                all_show(clients, service, OLD)
            eventually(lambda: all(read_with(client, token).status_code == 200 for client in clients), SOON_S, "the token works")
            index = index_of(busy.api.get(key))
            eventually(lambda: stats(lonely)["catalog"]["resting_streams"] == "2", TOGETHER_S, "both clients are idle")
            blocking = pool.submit(busy.api.get, f"{key}?raw&index={index}&wait=100s", within_s=TOGETHER_S)
            eventually(lambda: stats(lonely)["catalog"]["resting_streams"] == "1", SOON_S, "the blocking query has arrived")
            lines = len(idle.output.splitlines())
            lan.partition([lonely.node], names(others))
        watch = Stopwatch()
        deploy(others[0], service, NEW)
        put(others[0], key, "new")
        assert others[0].api.ask("DELETE", f"/v1/acl/token/{token['AccessorID']}").status_code == 200
        print(f"\n{watch.elapsed_s:5.1f} s: the majority has the changes")

        def has_moved() -> bool:
            found = [line for line in idle.output.splitlines()[lines:] if "connected to catalog" in line]
            return any(other.server_address in line for line in found for other in others)

        note("DNS is right", lambda: addresses(busy, service) == [NEW], watch)
        note("the deleted token is refused", lambda: read_with(busy, token).status_code == 403, watch)
        note("the blocking query has the new value", lambda: blocking.done() and blocking.result().json() == "new", watch)
        note("the idle client has moved", has_moved, watch)
        note("it is right too", lambda: addresses(idle, service) == [NEW] and read_with(idle, token).status_code == 403, watch)


@pytest.mark.parametrize("attempt", range(3))
def test_a_removed_address_does_not_return_while_two_servers_are_well(fleet: Fleet, attempt: int) -> None:
    client, service = fleet.nodes["busy"], f"db-{uuid.uuid4()}"
    deploy(client, service, OLD)
    all_show(fleet.servers, service, OLD)
    all_show([client], service, OLD)  # a one-shot read, whose response is kept
    deploy(client, service, NEW)
    all_show(fleet.servers, service, NEW)
    stopped = server_of(client, fleet)
    stopped.hang()
    try:
        watch = Stopwatch()
        response = eventually(lambda: addresses(client, service), SOON_S, "an answer")
        print(f"\n{watch.elapsed_s:5.1f} s: {response}")
        assert response == [NEW]
    finally:
        stopped.go_on()


def test_without_a_majority_the_server_that_is_left_answers_although_it_lacks_a_write(fleet: Fleet, lan: Lan) -> None:
    client, leader = fleet.nodes["busy"], fleet.leader()
    left, follower = fleet.followers()
    deploy(leader, "moved", OLD)
    all_show([*fleet.servers, client], "moved", OLD)
    token = new_token(leader)
    put(leader, "/v1/kv/early", "value")
    for service, address in (("moved", NEW), ("unasked", NEW), ("newer-here", OLD)):
        deploy(leader, service, address)
    all_show(fleet.servers, "newer-here", OLD)

    lan.partition([left.node], names([leader, follower, client]))
    for service in ("newer-here", "late"):
        deploy(client, service, NEW)
    all_show([leader, follower], "late", NEW)
    all_show([client], "newer-here", NEW)
    for server in (leader, follower):
        server.kill()
    lan.repair_all()

    watch = Stopwatch()
    print()
    note("a name that was never asked", lambda: addresses(client, "unasked") == [NEW], watch)
    note("a name whose kept answer is older", lambda: addresses(client, "moved") == [NEW], watch)
    note("a key", lambda: client.api.get("/v1/kv/early?stale&raw").json() == "value", watch)
    note("a list", lambda: "unasked" in client.api.get("/v1/catalog/services?stale").json(), watch)
    note("a token that was never used here", lambda: "unasked" in [each["Node"] for each in read_with(client, token).json()], watch)
    health = eventually(lambda: client.api.get("/v1/health/service/unasked?stale").raise_for_status(), SOON_S, "a service over HTTP")
    assert (health.json()[0]["Node"]["Address"], health.headers["X-Consul-KnownLeader"]) == (NEW, "false")
    assert addresses(client, "newer-here") == [NEW], "the client's own answer is newer"
    assert (left.dns.code("late.service.consul"), client.dns.code("late.service.consul")) == ("NXDOMAIN", "SERVFAIL")
