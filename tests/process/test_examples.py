"""Each program in ``examples/`` is run as its README says."""

import ast
import re
import signal
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import httpx
import pytest

from tests.support.waiting import eventually

from .conftest import Start
from .harness.deployment import HOST, Deployment
from .harness.http import PLAIN
from .harness.program import Program, this_rostra
from .harness.running import Running

pytestmark = pytest.mark.process

EXAMPLES = Path(__file__).parents[2] / "examples"
NAMES = sorted(path.name for path in EXAMPLES.glob("*.py"))
LINES_MAX = 60
CLOSED_PROXY = dict.fromkeys(("http_proxy", "https_proxy"), "http://127.0.0.1:0")
"""An example that asks the proxy for its agent fails."""


def example(name: str) -> Program:
    return Program([sys.executable, str(EXAMPLES / name)], {**this_rostra().environment, **CLOSED_PROXY})


def run(name: str, directory: Path, *arguments: str) -> list[str]:
    """The lines that it prints; it must succeed and complain of nothing."""
    done = example(name).run(directory, *arguments)
    assert (done.returncode, done.stderr) == (0, ""), done.stdout + done.stderr
    return done.stdout.splitlines()


type Watch = Callable[..., Running]


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Watch]:
    """Starts an example that runs until Ctrl-C: ``start("name.py", "argument")``."""
    started: list[Running] = []

    def start(name: str, *arguments: str) -> Running:
        started.append(Running(example(name), tmp_path / "example", arguments))
        return started[-1]

    yield start
    for process in started:
        process.kill()


def interrupt(process: Running) -> None:
    """Ctrl-C, which must end it in good order."""
    process.send(signal.SIGINT)
    assert process.wait(5.0) == 0, process.output
    assert process.errors == []


@pytest.mark.parametrize("name", NAMES)
def test_an_example_is_short_listed_and_uses_what_is_public(name: str) -> None:
    text = (EXAMPLES / name).read_text()
    assert len(text.splitlines()) <= LINES_MAX
    assert f"`{name} " in (EXAMPLES / "README.md").read_text()
    tree = ast.parse(text)
    for statement in ast.walk(tree):
        modules = [statement.module or ""] if isinstance(statement, ast.ImportFrom) else []
        modules += [alias.name for alias in statement.names] if isinstance(statement, ast.Import) else []
        assert not [module for module in modules if module.startswith("rostra") and not module.startswith(("rostra.v1", "rostra.client"))]


def test_register_and_list(node: Deployment, tmp_path: Path) -> None:
    registered, instance, gone = run("register_and_list.py", tmp_path, node.grpc_address)
    assert registered.startswith("registered at log index ")
    assert instance == "printing on printer-1 at 127.0.0.41:631 (Paper: HEALTH_STATUS_PASSING)"
    assert gone == "deregistered"
    assert node.api.get("/v1/catalog/service/printing").json() == []


def test_dns_over_grpc(node: Deployment, tmp_path: Path) -> None:
    name = f"{node.node}.node.consul"
    assert run("dns_over_grpc.py", tmp_path, name, node.grpc_address) == ["NOERROR", f"{name}. 0 IN A {HOST}"]
    assert run("dns_over_grpc.py", tmp_path, "nobody.node.consul", node.grpc_address) == ["NXDOMAIN"]


def test_rest(node: Deployment, tmp_path: Path) -> None:
    shop, listed, gone = run("rest.py", tmp_path, node.http_address)
    assert shop == f"shop on {node.node}, {HOST}:8080"
    assert listed == f"node {node.node} at {HOST}"
    assert gone == "deregistered"
    eventually(lambda: node.api.get("/v1/catalog/service/shop").json() == [], 3.0, "the service is gone")


def test_dns_lookup(node: Deployment, tmp_path: Path) -> None:
    address = f"{HOST}:{node.ports.dns}"
    assert run("dns_lookup.py", tmp_path, "consul", address) == [f"consul at {HOST}:{node.ports.server}"]
    assert run("dns_lookup.py", tmp_path, "nothing", address) == ["no instance of nothing"]


def test_ttl_heartbeat(node: Deployment, start: Watch) -> None:
    worker = start("ttl_heartbeat.py", node.grpc_address)
    worker.wait_for_line(r"heartbeat: up for [1-9]\d* s")  # after a slow first call, 2 follows 0
    (entry,) = eventually(lambda: node.api.get("/v1/health/service/worker?passing").json(), 3.0, "the service is passing")
    assert entry["Service"]["Port"] == 9000
    interrupt(worker)
    assert worker.lines[-1] == "deregistered"
    eventually(lambda: node.api.get("/v1/catalog/service/worker").json() == [], 3.0, "the service is gone")


def test_without_agent(node: Deployment, start: Watch) -> None:
    program = start("without_agent.py", "queue", "80", node.grpc_address)
    name = program.wait_for_line("registered as ").removeprefix("registered as ")
    (entry,) = eventually(lambda: node.api.get("/v1/catalog/service/queue").json(), 3.0, "the service is there")
    assert (entry["Node"], entry["NodeMeta"], entry["Address"]) == (name, {"external-node": "true"}, HOST)
    eventually(lambda: "80 jobs" in node.api.get("/v1/health/checks/queue").text, 3.0, "its report is there")
    assert f"{name} (no agent)" in node.cli("explain", "-all", "queue")
    interrupt(program)
    assert program.lines[-1] == "left"
    assert node.api.get("/v1/catalog/service/queue").json() == []


def test_registered_app(node: Deployment, start: Watch) -> None:
    app = start("registered_app.py", node.http_address)
    (entry,) = eventually(lambda: node.api.get("/v1/health/service/hello?passing").json(), 10.0, "the service is passing")
    assert httpx.get(f"http://{HOST}:{entry['Service']['Port']}/", **PLAIN).text == "hello"
    interrupt(app)
    eventually(lambda: node.api.get("/v1/catalog/service/hello").json() == [], 3.0, "the service is gone")


def test_watch_members(start_dev: Start, start: Watch) -> None:
    stays, comes = start_dev(node="stays"), start_dev(node="comes")
    watch = start("watch_members.py", stays.grpc_address)
    watch.wait_for_line("watching from stays")
    watch.wait_for_line(rf"stays {HOST}:{stays.ports.serf_lan} MEMBER_STATUS_ALIVE")
    stays.cli("join", f"{HOST}:{comes.ports.serf_lan}")
    watch.wait_for_line("comes MEMBER_CHANGE_KIND_JOINED")
    comes.only.kill()
    watch.wait_for_line("comes MEMBER_CHANGE_KIND_FAILED")
    interrupt(watch)


def test_watch_events_shows_each_event_once(node: Deployment, start: Watch) -> None:
    node.cli("event", "-name=before", "v6")
    watch = start("watch_events.py", node.grpc_address)
    watch.wait_for_line("before: v6")
    node.cli("event", "-name=deploy", "v7")
    watch.wait_for_line("deploy: v7")
    interrupt(watch)
    assert watch.lines.count("deploy: v7") == 1


def test_watch_service_goes_on_after_a_restart_of_the_agent(start_durable: Start, start: Watch) -> None:
    agent = start_durable()
    watch = start("watch_service.py", "web", agent.grpc_address)
    watch.wait_for_line("^web:$")
    agent.api.register("db-1", "127.0.0.9", Service={"Service": "web", "Port": 80})
    watch.wait_for_line("^web: 127.0.0.9:80$")
    agent.only.kill()
    watch.wait_for_line("lost the agent")
    agent.start()
    agent.api.register("db-2", "127.0.0.10", Service={"Service": "web", "Port": 80})
    watch.wait_for_line("^web: 127.0.0.9:80 127.0.0.10:80$")
    agent.api.deregister("db-1")
    watch.wait_for_line("^web: 127.0.0.10:80$")
    interrupt(watch)


def test_watch_service_goes_on_after_the_loss_of_a_role(start_six: Start, start: Watch) -> None:
    node = start_six()
    watch = start("watch_service.py", "web", node.grpc_address)
    watch.wait_for_line("^web:$")
    node.running["catalog"].kill()
    watch.wait_for_line("lost the agent .UNAVAILABLE", 40.0)  # after the hold time
    node.start()
    node.api.register("db-2", "127.0.0.10", Service={"Service": "web", "Port": 80})
    watch.wait_for_line("^web: 127.0.0.10:80$")
    interrupt(watch)


def test_watch_service_ends_if_it_is_refused(agent: Deployment, start: Watch) -> None:
    watch = start("watch_service.py", "", agent.grpc_address)
    assert (watch.wait(20.0), watch.errors) == (1, ["INVALID_ARGUMENT: Missing service name"])


def test_take_turns(agent: Deployment, start: Watch) -> None:
    """Both wait while the test holds the lock. Then each acquires it once."""
    session = agent.api.put("/v1/session/create", {"LockDelay": "0s"}).json()["ID"]
    assert agent.api.put(f"/v1/kv/jobs/a?acquire={session}").json()
    first, second = (start("take_turns.py", "jobs/a", agent.grpc_address) for _ in range(2))
    for process in (first, second):
        process.wait_for_line("waiting")
    assert set(first.lines + second.lines) == {"waiting"}
    assert agent.api.put(f"/v1/session/destroy/{session}").is_success
    assert [process.wait(20.0) for process in (first, second)] == [0, 0], first.output + second.output
    steps = ["step 1", "step 2", "step 3", "done"]
    assert [line for process in (first, second) for line in process.lines if line != "waiting"] == steps * 2
    assert agent.api.get("/v1/kv/jobs/a").json()[0]["LockIndex"] == 3
    assert agent.api.get("/v1/session/list").json() == []
    agent.cli("kv", "delete", "jobs/a")


def test_elect_leader(agent: Deployment, start: Watch) -> None:
    first = start("elect_leader.py", "leader", "one", agent.grpc_address)
    token = int(first.wait_for_line("one leads with the token").split()[-1])
    second = start("elect_leader.py", "leader", "two", agent.grpc_address)
    second.wait_for_line("two follows one")
    interrupt(first)
    assert int(second.wait_for_line("two leads with the token").split()[-1]) > token
    assert agent.api.get("/v1/kv/leader?raw").text == "two"
    interrupt(second)
    eventually(lambda: agent.api.get("/v1/session/list").json() == [], 5.0, "the sessions have ended with their streams")
    agent.cli("kv", "delete", "leader")


def test_watch_config_goes_on_after_a_restart_of_the_agent(start_durable: Start, start: Watch) -> None:
    agent = start_durable()
    agent.cli("kv", "put", "config/color", "blue")
    watch = start("watch_config.py", "config/", agent.grpc_address)
    watch.wait_for_line(re.escape("{'config/color': 'blue'}"))
    agent.only.kill()
    watch.wait_for_line("lost the agent")
    agent.start()
    agent.cli("kv", "put", "config/size", "10")
    watch.wait_for_line(re.escape("{'config/color': 'blue', 'config/size': '10'}"))
    agent.cli("kv", "delete", "config/color")
    watch.wait_for_line(re.escape("{'config/size': '10'}"))
    agent.cli("kv", "put", "-base64", "config/size", "/w==")
    watch.wait_for_line("\N{REPLACEMENT CHARACTER}")
    interrupt(watch)
