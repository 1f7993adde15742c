"""A node is its ID: second machines with its name or its data directory change nothing, and the node itself may be renamed and moved."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from tests.support.ports import Ports
from tests.support.waiting import eventually

from ..harness.deployment import HOST
from ..harness.fleet import QUICK, Node, Recipe
from ..harness.http import PLAIN

pytestmark = [pytest.mark.process, pytest.mark.timeout(240), pytest.mark.interop("dig")]

SOON_S = 45.0
BLOCK = "127.0.139"
BRISK = '-hcl=gossip_lan { probe_interval = "500ms" probe_timeout = "400ms" suspicion_mult = 6 }'
FIRST = {"web": 80, "db": 5432}
SECOND = {"web": 99, "cache": 6379}


class Machines:
    """Agents on addresses of their own. The server is at the first."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.ports = Ports.free(f"{BLOCK}.1")
        self.started: list[Node] = []

    def start(self, name: str, number: int, disk: str, services: dict[str, int], *, server: bool = False, via: int = 1) -> Node:
        address, directory = f"{BLOCK}.{number}", self.directory / f"run-{len(self.started)}"
        directory.mkdir()
        flags = [*QUICK, BRISK, *(f'-hcl=service {{ name = "{each}" port = {port} }}' for each, port in services.items())]
        join = [] if server and via == 1 else ["-retry-interval=1s", f"-retry-join={BLOCK}.{via}:{self.ports.serf_lan}"]
        recipe = Recipe(name, address, address, address, self.ports, self.directory / disk, flags, join, server, int(not join))
        node = Node(directory, recipe, recipe.agent())
        self.started.append(node)
        node.start_one("agent")
        return node


@pytest.fixture
def machines(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Machines]:
    machines = Machines(tmp_path)
    try:
        yield machines
    finally:
        for node in machines.started:
            node.kill()
            node.api.close()
            if request.session.testsfailed:
                print(f"=== {node.node} at {node.address}\n{node.output}")


def instances(asked: Node) -> set[tuple[str, str, str, int]]:
    """Service, node, address and port of every passing instance."""
    found = [each for name in FIRST | SECOND for each in asked.api.get(f"/v1/health/service/{name}?passing").raise_for_status().json()]
    return {(each["Service"]["Service"], each["Node"]["Node"], each["Node"]["Address"], each["Service"]["Port"]) for each in found}


def until_only(asked: Node, node: Node, services: dict[str, int]) -> None:
    """Until HTTP and DNS name exactly these services of this node."""
    wanted = {(name, node.node, node.address, port) for name, port in services.items()}
    eventually(lambda: instances(asked) == wanted, SOON_S, f"{asked.address} names {wanted}")
    eventually(lambda: asked.dig("web.service.consul") == [node.address], SOON_S, f"DNS at {asked.address}")


def has_trouble(node: Node, kind: str) -> bool:
    with httpx.Client(**PLAIN) as http:
        return f'rostra_trouble{{kind="{kind}"}} 1.0' in http.get(f"http://{HOST}:{node.metrics_ports['agent']}/metrics").text


def until_refused(node: Node) -> None:
    eventually(lambda: "the catalog refuses" in node.output, SOON_S, f"{node.node} at {node.address} is refused")


def test_second_machines_change_nothing_until_the_first_has_left(machines: Machines) -> None:
    server = machines.start("s1", 1, "s1", {}, server=True)
    first = machines.start("web1", 2, "first", FIRST)
    until_only(server, first, FIRST)
    before = server.api.get("/v1/catalog/node/web1").json()

    shutil.copytree(machines.directory / "first", machines.directory / "copy", ignore=shutil.ignore_patterns("*.sock"))
    seconds = [machines.start("web1", 3, "empty", SECOND), machines.start("web1", 4, "copy", SECOND)]
    other_case = machines.start("WEB1", 5, "case", SECOND)
    for second in (*seconds, other_case):
        until_refused(second)
        assert second.api.put("/v1/agent/maintenance?enable=true").status_code == 200
        until_only(second, first, FIRST)
    for node in (first, server):
        eventually(lambda node=node: has_trouble(node, "namesake"), SOON_S, f"{node.node} names the namesake")
    for second in seconds:
        second.leave()
    assert other_case.api.put("/v1/agent/maintenance?enable=false").status_code == 200
    eventually(lambda: not has_trouble(server, "namesake"), SOON_S, "the trouble ends")
    assert server.api.get("/v1/catalog/node/web1").json() == before
    until_only(server, first, FIRST)

    first.leave()
    until_only(server, other_case, SECOND)


def test_a_server_that_hears_of_a_copy_first_lists_the_original(machines: Machines) -> None:
    server = machines.start("s1", 1, "s1", {}, server=True)
    first = machines.start("web1", 2, "first", FIRST)
    until_only(server, first, FIRST)
    shutil.copytree(machines.directory / "first", machines.directory / "copy", ignore=shutil.ignore_patterns("*.sock"))
    copy = machines.start("web1", 4, "copy", SECOND)
    until_refused(copy)
    late = machines.start("s2", 3, "s2", {}, server=True, via=4)

    def listed() -> list[str]:
        return [each["Addr"] for each in late.api.get("/v1/agent/members").json() if each["Name"] == "web1"]

    eventually(lambda: listed() == [first.address], SOON_S, "the new server lists the original")
    until_only(late, first, FIRST)


def test_after_a_restart_of_all_the_original_wins_although_a_namesake_came_first_and_has_its_address(machines: Machines) -> None:
    server = machines.start("s1", 1, "s1", {}, server=True)
    first = machines.start("web1", 2, "first", FIRST)
    until_only(server, first, FIRST)
    server.kill()
    first.kill()
    server = machines.start("s1", 1, "s1", {}, server=True)
    second = machines.start("web1", 2, "empty", SECOND)
    until_refused(second)
    first = machines.start("web1", 3, "first", FIRST)
    for asked in (server, first, second):
        until_only(asked, first, FIRST)
    assert "synced service" not in second.output


def test_a_node_may_return_at_once_with_another_name_or_address(machines: Machines) -> None:
    server = machines.start("s1", 1, "s1", {}, server=True)
    node = machines.start("Web-1", 2, "first", FIRST)
    until_only(server, node, FIRST)
    node.kill()
    node = machines.start("web-1", 2, "first", FIRST)
    eventually(lambda: server.status_of("Web-1") == "failed", SOON_S, "the old member fails")
    until_only(server, node, FIRST)
    node.kill()
    node = machines.start("web-1", 3, "first", FIRST)
    until_only(server, node, FIRST)
    assert server.nodes() == ["s1", "web-1"]
    assert not any("trouble begins" in each.output for each in machines.started)


def test_a_single_server_in_a_new_container_is_never_refused(machines: Machines) -> None:
    server = machines.start("old", 1, "s1", FIRST, server=True)
    until_only(server, server, FIRST)
    server.stop()
    server = machines.start("new", 2, "s1", FIRST, server=True)
    until_only(server, server, FIRST)
    assert server.nodes() == ["new"]
    assert "refuses" not in server.output
    assert "failed to reconcile member" not in server.output
    assert "is not alive in gossip" not in server.output, "nobody has waited for the old name"
