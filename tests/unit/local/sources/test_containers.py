"""The source of containers follows an engine, whatever it answers."""

import asyncio
import contextlib
import socket
from collections.abc import AsyncGenerator, Callable, Iterable, Iterator
from pathlib import Path

import pytest

from rostra.common.model.catalog import Service
from rostra.local.checks.dialing import Dialer
from rostra.local.checks.docker_engine import DockerEngine
from rostra.local.sources.container_endpoints import Rules
from rostra.local.sources.container_reach import closed_instances
from rostra.local.sources.containers import INSPECT_TIMEOUT_S, LIST_INTERVAL_S, PROBE_S, RECONNECT_S, REINSPECT_S, Containers
from rostra.local.sources.feed import Group
from tests.support.pressure import stretched
from tests.support.virtual_time import skip
from tests.support.waiting import until

from .recorded_engine import RecordedEngine, id_of

RULES = Rules("n1", "127.0.0.1")


class Seen:
    """A receiver. ``lists`` has, by container, the status of its check or else its problem."""

    def __init__(self) -> None:
        self.lists: list[dict[str, str]] = []
        self.failure = ""

    def deliver(self, groups: Iterable[Group]) -> None:
        self.amend(groups)
        self.failure = ""

    def amend(self, groups: Iterable[Group]) -> None:
        self.lists.append(
            {each.name.split()[1]: each.services[0][1][-1].status.value if each.services else each.problem for each in groups}
        )

    def fail(self, reason: str) -> None:
        self.failure = reason

    def has(self, **expected: str) -> Callable[[], bool]:
        return lambda: self.lists[-1:] == [expected]


@contextlib.asynccontextmanager
async def following(engine: RecordedEngine, directory: Path, rules: Rules = RULES) -> AsyncGenerator[Seen]:
    seen, path = Seen(), directory / "engine"
    async with engine.serving(path):
        task = asyncio.create_task(Containers(DockerEngine({"DOCKER_HOST": f"unix://{path}"}, Dialer()), rules).run(seen))
        try:
            await until(lambda: bool(seen.lists or seen.failure) and bool(engine.streams or seen.failure))
            yield seen
            assert not task.done()
        finally:
            task.cancel()
            await asyncio.wait([task])
    assert all(each.startswith("GET ") for each in engine.asked)


@pytest.fixture
def directory(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The path of a socket must be short."""
    return tmp_path_factory.mktemp("e")


@pytest.fixture
def ports() -> Iterator[dict[str, socket.socket]]:
    """The published port of each container. It is closed until the test calls ``listen``."""
    with socket.socket() as a, socket.socket() as b:
        a.bind((RULES.address, 0))
        b.bind((RULES.address, 0))
        yield {"a": a, "b": b}


@pytest.fixture
def engine(ports: dict[str, socket.socket]) -> RecordedEngine:
    engine = RecordedEngine()
    for name, port in ports.items():
        engine.add(name)["NetworkSettings"]["Ports"] = {"80/tcp": [{"HostPort": str(port.getsockname()[1])}]}
    return engine


async def test_the_first_list_is_complete_and_an_event_costs_no_list(engine: RecordedEngine, directory: Path) -> None:
    async with following(engine, directory) as seen:
        assert seen.lists == [{"a": "passing", "b": "passing"}]
        engine.asked.clear()
        engine.announce("exec_died", "b")
        engine.add("c")
        engine.announce("start", "c")
        engine.containers[id_of("a")]["State"]["Status"] = "exited"
        engine.announce("die", "a")
        await until(seen.has(b="passing", c="passing"))
        assert set(engine.asked) == {f"GET /containers/{id_of(each)}/json" for each in "ac"}


async def test_a_list_makes_up_for_lost_events(engine: RecordedEngine, directory: Path) -> None:
    engine.add("unregistered", {"SERVICE_IGNORE": "1"})
    async with following(engine, directory) as seen:
        engine.asked.clear()
        engine.add("c")
        del engine.containers[id_of("a")]
        engine.containers[id_of("b")]["State"]["Health"]["Status"] = "unhealthy"
        await skip(LIST_INTERVAL_S)
        await until(seen.has(b="critical", c="passing"))
        assert f"GET /containers/{id_of('unregistered')}/json" not in engine.asked


async def test_a_health_that_podman_stores_after_its_event_is_seen(engine: RecordedEngine, directory: Path) -> None:
    async with following(engine, directory) as seen:
        engine.asked.clear()
        engine.announce("health_status", "a")
        await until(lambda: bool(engine.asked))
        engine.containers[id_of("a")]["State"]["Health"]["Status"] = "unhealthy"
        await skip(REINSPECT_S)
        await until(seen.has(a="critical", b="passing"))


async def test_dockers_stop_signal_is_critical_until_the_next_start(engine: RecordedEngine, directory: Path) -> None:
    async with following(engine, directory) as seen:
        engine.announce("kill", "b", signal="1")
        engine.announce("kill", "a", signal="15")
        await until(seen.has(a="critical", b="passing"))
        engine.announce("start", "a")
        await until(seen.has(a="passing", b="passing"))


async def test_a_container_that_dies_is_gone_before_the_engine_can_inspect_it(engine: RecordedEngine, directory: Path) -> None:
    async with following(engine, directory) as seen:
        engine.statuses[f"/containers/{id_of('a')}/json"] = 0
        engine.announce("die", "a")
        await until(seen.has(b="passing"))


async def test_a_container_follows_the_one_whose_network_it_uses(engine: RecordedEngine, directory: Path) -> None:
    engine.containers[id_of("b")] |= {"HostConfig": {"NetworkMode": f"container:{id_of('a')}"}, "NetworkSettings": {}}
    async with following(engine, directory) as seen:
        await until(seen.has(a="passing", b="passing"))
        del engine.containers[id_of("a")]
        engine.announce("die", "a")
        await until(lambda: "whose network it uses has exited" in seen.lists[-1]["b"])
        engine.add("a")["State"]["StartedAt"] = "2099-01-01T00:00:00.123456789Z"
        engine.announce("start", "a")
        await until(seen.has(a="passing", b="it lost its network when a restarted: restart it too"))


async def test_huge_labels_cost_only_their_container(engine: RecordedEngine, directory: Path) -> None:
    huge = {"Id": id_of("nobody"), "x": "y" * (2 << 20)}
    too_large = "its labels and settings exceed the limit of 1048576 bytes"
    engine.add("c", huge)
    async with following(engine, directory) as seen:
        assert seen.lists == [{"a": "passing", "b": "passing", id_of("c")[:12]: too_large}]
        del engine.containers[id_of("c")]
        engine.announce("die", "c", **huge)
        await until(seen.has(a="passing", b="passing"))
        assert engine.asked.count("GET /containers/json") == 1


@pytest.mark.parametrize("status", [500, 0])
async def test_a_container_that_cannot_be_inspected_is_a_warning_until_it_can(engine: RecordedEngine, directory: Path, status: int) -> None:
    async with following(engine, directory) as seen:
        engine.statuses[f"/containers/{id_of('a')}/json"] = status
        engine.announce("health_status", "a")
        del engine.containers[id_of("b")]
        engine.announce("die", "b")
        await until(lambda: "b" not in seen.lists[-1])
        await skip(0 if status else INSPECT_TIMEOUT_S)
        await until(seen.has(a="warning"))
        engine.statuses.clear()
        await skip(LIST_INTERVAL_S)
        await until(seen.has(a="passing"))


@pytest.mark.ci
async def test_after_a_broken_stream_all_are_inspected_again(engine: RecordedEngine, directory: Path) -> None:
    async with following(engine, directory) as seen:
        engine.streams.pop().transport.abort()
        await until(lambda: bool(seen.failure))
        engine.containers[id_of("a")]["State"]["Status"] = "paused"
        await skip(RECONNECT_S)
        await until(seen.has(a="critical", b="passing"))
        assert (len(seen.lists), seen.failure) == (2, "")


async def test_a_refused_list_is_a_silence_and_no_empty_list(engine: RecordedEngine, directory: Path) -> None:
    engine.statuses["/containers/json"] = 403
    async with following(engine, directory) as seen:
        assert (seen.lists, seen.failure) == (
            [],
            "The container engine is not responding: failed to get a complete container list (status 403).",
        )


async def test_a_docker_that_has_closed_its_socket_is_heard_to_the_end(
    engine: RecordedEngine, directory: Path, ports: dict[str, socket.socket]
) -> None:
    for port in ports.values():
        port.listen()
    async with following(engine, directory) as seen:
        (directory / "engine").unlink()
        engine.announce("kill", "a", signal="15")
        await until(lambda: bool(seen.failure))
        assert seen.lists[-1] == {"a": "critical", "b": "passing"}
        await skip(LIST_INTERVAL_S)
        engine.announce("die", "a")
        engine.announce("kill", "b", signal="15")
        await until(seen.has(b="critical"))
        engine.announce("die", "b")
        await until(seen.has())
        assert "dial unix" in seen.failure


@pytest.mark.ci
@pytest.mark.parametrize("status", [200, 500])
async def test_a_late_inspection_does_not_bring_back_a_dead_container(engine: RecordedEngine, directory: Path, status: int) -> None:
    async with following(engine, directory) as seen:
        engine.statuses[f"/containers/{id_of('a')}/json"] = status
        engine.asked.clear()
        engine.may_response.clear()
        engine.announce("kill", "a", signal="15")
        await until(lambda: bool(engine.asked))
        (directory / "engine").unlink()
        engine.announce("die", "a")
        await until(seen.has(b="passing"))
        engine.may_response.set()
        await until(lambda: bool(seen.failure))
        assert "a" not in seen.lists[-1]


@pytest.mark.ci
async def test_in_a_silence_a_closed_port_is_critical_until_the_engine_is_back(
    engine: RecordedEngine, directory: Path, ports: dict[str, socket.socket]
) -> None:
    ports["b"].listen()
    async with following(engine, directory) as seen:
        (directory / "engine").rename(directory / "away")
        engine.announce("health_status", "a")
        await until(lambda: bool(seen.failure))
        await skip(PROBE_S)
        await until(seen.has(a="critical", b="passing"))
        assert seen.failure
        (directory / "away").rename(directory / "engine")
        await until(seen.has(a="passing", b="passing"))
        assert not seen.failure


@pytest.mark.parametrize(("network", "registered"), [("", {"bound"}), ("shop", {"agent", "published", "bound"})])
async def test_an_agent_in_a_container_does_not_take_its_address_for_the_machines(
    directory: Path, network: str, registered: set[str]
) -> None:
    engine = RecordedEngine()
    engine.add("host")["HostConfig"]["NetworkMode"] = "host"
    for number, name in enumerate(("published", "bound", "agent"), start=1):
        engine.add(name)["NetworkSettings"]["Networks"] = {"shop": {"IPAddress": f"192.0.2.{number}"}}
    engine.containers[id_of("bound")]["NetworkSettings"]["Ports"]["80/tcp"][0]["HostIp"] = "192.0.2.99"
    async with following(engine, directory, Rules("n1", "192.0.2.3", network=network)) as seen:
        [found] = seen.lists
        assert {name for name, status in found.items() if status == "passing"} == registered
        assert found["host"].startswith("the agent needs network_mode: host")
        assert found["host"].endswith("192.0.2.3 belongs not to the host but to the container agent")


@pytest.mark.ci
async def test_a_udp_port_is_closed_only_if_the_machine_says_so(ports: dict[str, socket.socket], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("rostra.local.sources.container_reach.CONNECT_S", stretched(0.5))
    ports["a"].listen()
    with socket.socket(type=socket.SOCK_DGRAM) as silent, socket.socket(type=socket.SOCK_DGRAM) as closed:
        silent.bind((RULES.address, 0))
        closed.connect(silent.getsockname())  # it keeps its port, and refuses all other senders
        sockets = {"silent:udp": silent, "closed:udp": closed, "tcp-with-the-tag": ports["a"]}
        services = [Service(key, "a", tags=("udp",), address=RULES.address, port=each.getsockname()[1]) for key, each in sockets.items()]
        assert await closed_instances([Group("a", [(each, []) for each in services])], RULES.address) == {"closed:udp"}
