"""What all sources share: complete lists, groups that fail alone, a start, and a silence."""

import asyncio
import contextlib
import random
from collections.abc import AsyncGenerator, Mapping
from itertools import pairwise
from pathlib import Path

import pytest
from prometheus_client import REGISTRY

from rostra.common.model.catalog import Check, CheckDefinition, HealthStatus, Node, Service
from rostra.common.telemetry import troubles
from rostra.errors import BadRequest, RostraError
from rostra.local.checks.dialing import Dialer
from rostra.local.checks.docker_engine import DockerEngine
from rostra.local.core import Definitions, LocalState
from rostra.local.driver import LocalDriver
from rostra.local.records import Registered
from rostra.local.sources.container_endpoints import Rules
from rostra.local.sources.containers import Containers
from rostra.local.sources.feed import BATCH_SIZE, SILENCE_GRACE_S, Feed, Group, Receiver, stated_check
from rostra.local.storage import LocalStore
from rostra.local.ttl_states import TtlStates
from tests.support.virtual_time import in_virtual_time, skip
from tests.support.waiting import until
from tests.support.work import counted_lines
from tests.unit.local.push_bench import Cluster

from .recorded_engine import RecordedEngine, id_of

PASSING, WARNING, CRITICAL = HealthStatus.PASSING, HealthStatus.WARNING, HealthStatus.CRITICAL


def box(name: str, *ids: str, status: HealthStatus = PASSING, port: int = 80) -> Group:
    services = [(Service(each, "web", port=port), [stated_check(f"box:{each}", "box", status, "as stated")]) for each in ids or (name,)]
    return Group(f"box {name}", services)


class Boxes:
    """A source whose lists the test delivers."""

    name = "boxes"
    token = "secret-of-boxes"
    starts = 0
    fault: Exception | None = None

    async def run(self, receiver: Receiver) -> None:
        self.starts += 1
        if self.fault is not None:
            raise self.fault
        await asyncio.Event().wait()


class Disk(LocalStore):
    is_full = False

    def write(self, changes: Mapping[str, Registered | None]) -> None:
        if self.is_full:
            raise RostraError("the disk is full")
        super().write(changes)


class Life:
    def __init__(self, cluster: Cluster, directory: Path | None) -> None:
        self.cluster, self.state, self.disk, self.source = cluster, LocalState(Node("n1", "127.0.0.1")), Disk(directory), Boxes()
        self.driver = LocalDriver(
            state=self.state,
            store=self.disk,
            ttl_states=TtlStates(directory and directory / "ttl"),
            reader=cluster,
            writer=cluster,
            rng=random.Random(1),
            check_update_interval_s=300.0,
        )
        self.feed = Feed(self.source, self.driver)
        self.driver.load(Definitions(), with_scripts=False)

    async def deliver(self, *groups: Group) -> None:
        self.feed.deliver(groups)
        await asyncio.sleep(0.01)

    @property
    def in_catalog(self) -> list[str]:
        return sorted(self.cluster.catalog.services)

    @property
    def statuses(self) -> dict[str, HealthStatus]:
        return {check_id: check.status for check_id, check in self.cluster.catalog.checks.items()}


@contextlib.asynccontextmanager
async def living(cluster: Cluster | None = None, directory: Path | None = None) -> AsyncGenerator[Life]:
    life = Life(cluster or Cluster(), directory)
    tasks = [asyncio.create_task(life.driver.run()), asyncio.create_task(life.feed.run())]
    try:
        yield life
        assert not any(task.done() for task in tasks)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
        life.driver.close()


def present() -> dict[str, str]:
    return {each.kind: each.details for each in troubles.active()}


@in_virtual_time
async def test_the_catalog_follows_the_lists_and_the_stated_statuses() -> None:
    async with living() as life:
        await life.deliver(box("a"), box("b", status=CRITICAL))
        assert life.statuses == {"box:a": PASSING, "box:b": CRITICAL}
        assert life.cluster.catalog.services["a"].meta == {"external-source": "boxes"}
        assert life.cluster.catalog.checks["box:a"].output == "as stated"
        assert {life.state.token(each) for each in (*life.state.services().values(), *life.state.checks().values())} == {Boxes.token}
        assert all(map(life.state.is_defined, life.state.checks().values()))
        await life.deliver(box("b", port=81))
        assert (life.in_catalog, life.statuses, life.cluster.catalog.services["b"].port) == (["b"], {"box:b": PASSING}, 81)
        assert life.state.registered() == {}


@in_virtual_time
async def test_a_wrong_group_is_left_out_whole_and_alone_with_one_line_in_the_log(caplog: pytest.LogCaptureFixture) -> None:
    async with living() as life:
        await life.deliver(box("a"), box("b", "b1", "b2"))
        wrong = Group("box b", [*box("b1").services, (Service("b2", "web", meta={"a\x1b[2J": "x" * 9000}), [])])
        for _ in range(3):
            await life.deliver(box("a"), wrong, box("c"))
        assert life.in_catalog == ["a", "c"]
        assert present()["left_out"].startswith("box b: ")
        assert "a\\x1b[2J" in present()["left_out"]
        assert [each.message for each in caplog.records].count("left out") == 1
        assert REGISTRY.get_sample_value("rostra_local_source_groups", {"source": "boxes", "state": "left_out"}) == 1
        await life.deliver(box("a"))
        assert present() == {}


@pytest.mark.parametrize(
    ("group", "reason"),
    [
        (box("a", "x", "X"), "service ID 'X' is used twice"),
        (Group("box a", [(Service("x", "x"), [stated_check("serfHealth", "n", PASSING, "")])]), "is reserved"),
        (Group("box a", problem="port 80 is bound to loopback"), "box a: port 80 is bound to loopback."),
    ],
)
@in_virtual_time
async def test_the_trouble_has_the_reason(group: Group, reason: str) -> None:
    async with living() as life:
        await life.deliver(group)
        assert life.in_catalog == []
        assert reason in present()["left_out"]


@in_virtual_time
async def test_a_group_takes_no_id_from_anybody_and_gets_it_when_it_is_free() -> None:
    async with living() as life:
        await life.driver.change(lambda state, now: state.register_service(Service("Asked", "db"), now=now))
        await life.deliver(box("a", "asked"), box("b", "shared"), box("c", "shared", port=81))
        assert [each.name for each in life.cluster.catalog.services.values()] == ["db", "web"]
        assert present()["left_out"] == "box a: service ID 'asked' belongs to a configuration file or a request. Also 1 more: box c."
        await life.deliver(box("a", "asked"), box("c", "shared", port=81))
        assert life.cluster.catalog.services["shared"].port == 81
        await life.driver.change(lambda state, now: state.deregister_service("Asked", now))
        await asyncio.sleep(6)
        assert (life.cluster.catalog.services["asked"].name, present()) == ("web", {})


@in_virtual_time
async def test_requests_cannot_remove_or_replace_an_instance_but_maintenance_works() -> None:
    ttl = Check("", "box:a", "mine", definition=CheckDefinition(ttl_s=10.0))
    async with living() as life:
        await life.deliver(box("a"))
        for change in (
            lambda state, now: state.deregister_service("a", now),
            lambda state, now: state.deregister_check("box:a", now),
            lambda state, now: state.register_service(Service("A", "other"), now=now),
            lambda state, now: state.register_service(Service("other", "other"), [ttl], now=now),
            lambda state, now: state.register_check(ttl, now),
        ):
            with pytest.raises(BadRequest, match="is managed by box a"):
                await life.driver.change(change)
        await life.driver.change(lambda state, now: state.set_maintenance("a", enable=True, reason="", now=now))
        await life.deliver(box("a", port=81))
        assert life.statuses == {"box:a": PASSING, "_service_maintenance:a": CRITICAL}


@in_virtual_time
async def test_a_reload_leaves_a_source_alone_unless_a_file_takes_an_id() -> None:
    async with living() as life:
        await life.deliver(box("a"), box("b", "b1", "b2"))
        await life.driver.change(lambda state, now: state.define(Definitions([(Service("b1", "filed"), [])]), now))
        life.feed.files_changed()
        await asyncio.sleep(0.01)
        assert (life.in_catalog, life.cluster.catalog.services["b1"].name) == (["a", "b1"], "filed")
        assert present()["left_out"].startswith("box b: service ID 'b1' belongs to a configuration file")
        await life.driver.change(lambda state, now: state.define(Definitions(), now))
        life.feed.files_changed()
        await asyncio.sleep(0.01)
        assert (life.in_catalog, present()) == (["a", "b1", "b2"], {})


@pytest.mark.parametrize("responses", [True, False])
@in_virtual_time
async def test_after_a_start_the_instances_stay_until_the_first_list_or_for_a_minute(responses: bool) -> None:
    async with living() as life:
        await life.driver.change(lambda state, now: state.register_service(Service("unstored", "db"), now=now))
        await life.deliver(box("a"), box("b"))
    async with living(life.cluster) as life:
        life.feed.fail("The engine is off.")
        await asyncio.sleep(59)
        assert (life.in_catalog, life.statuses) == (["a", "b"], {"box:a": PASSING, "box:b": PASSING})
        assert present() == {"source_silent": "The engine is off."}
        writes = life.cluster.writes
        await (life.deliver(box("a")) if responses else asyncio.sleep(2))
        assert life.in_catalog == (["a"] if responses else [])
        assert life.cluster.writes == writes + 1


@in_virtual_time
async def test_a_silent_source_keeps_its_instances_and_after_a_minute_they_are_warnings() -> None:
    async with living() as life:
        await life.deliver(box("a"), box("b", status=CRITICAL))
        await asyncio.sleep(100)
        for _ in range(59):
            life.feed.fail("The engine is off.")
            await asyncio.sleep(1)
        assert (life.statuses, present()) == ({"box:a": PASSING, "box:b": CRITICAL}, {})
        await asyncio.sleep(2)
        assert (life.statuses, present()) == ({"box:a": WARNING, "box:b": CRITICAL}, {"source_silent": "The engine is off."})
        assert life.cluster.catalog.checks["box:a"].output == "The status is unknown. The engine is off."
        assert REGISTRY.get_sample_value("rostra_local_source_up", {"source": "boxes"}) == 0
        await life.deliver(box("a"))
        assert REGISTRY.get_sample_value("rostra_local_source_up", {"source": "boxes"}) == 1
        assert (life.statuses, present()) == ({"box:a": PASSING}, {})


@in_virtual_time
async def test_what_a_source_learns_in_a_silence_is_no_first_list_and_does_not_end_the_silence() -> None:
    async with living() as life:
        life.feed.amend([box("a")])
        await asyncio.sleep(1)
        assert life.in_catalog == []
        await life.deliver(box("a"), box("b"))
        life.feed.fail("The engine is off.")
        await asyncio.sleep(58)
        life.feed.amend([box("a")])
        await asyncio.sleep(1)
        assert life.statuses == {"box:a": PASSING}
        await asyncio.sleep(2)
        assert (life.statuses, present()) == ({"box:a": WARNING}, {"source_silent": "The engine is off."})


@in_virtual_time
async def test_a_source_that_raises_is_started_again() -> None:
    async with living() as life:
        life.source.fault = KeyError("Id")
        await asyncio.sleep(6)
        assert (life.source.starts, present()) == (2, {"source_silent": "KeyError: 'Id'"})


@pytest.mark.ci
async def test_maintenance_and_heartbeats_survive_a_restart_only_with_their_instance(tmp_path: Path) -> None:
    timed = Group("box t", [(Service("t", "web"), [Check("", "beat", "beat", definition=CheckDefinition(ttl_s=1000.0))])])
    async with living(directory=tmp_path) as life:
        life.feed.deliver([box("a"), box("b"), timed])
        await until(lambda: len(life.in_catalog) == 3)
        await life.driver.change(lambda state, now: state.set_maintenance("a", enable=True, reason="", now=now))
        await life.driver.change(lambda state, now: state.set_maintenance("b", enable=True, reason="", now=now))
        await life.driver.update_ttl("beat", PASSING, "well")
    async with living(life.cluster, tmp_path) as life:
        assert life.state.count() == (0, 0)  # and this life ends before the first list
    async with living(life.cluster, tmp_path) as life:
        life.feed.deliver([box("a"), timed])
        await until(lambda: life.in_catalog == ["a", "t"])
        assert life.statuses == {"box:a": PASSING, "_service_maintenance:a": CRITICAL, "beat": PASSING}
    store = LocalStore(tmp_path)
    assert list(store.open()) == ["check\0_service_maintenance:a"]
    store.close()


async def test_a_full_disk_does_not_keep_an_instance_that_has_something_stored(tmp_path: Path) -> None:
    async with living(directory=tmp_path) as life:
        life.feed.deliver([box("a"), box("b")])
        await until(lambda: len(life.in_catalog) == 2)
        await life.driver.change(lambda state, now: state.set_maintenance("a", enable=True, reason="", now=now))
        life.disk.is_full = True
        life.feed.deliver([box("c")])
        await until(lambda: life.in_catalog == ["c"])


@in_virtual_time
@pytest.mark.ci
async def test_a_long_list_is_applied_in_steps_and_one_change_in_it_is_cheap() -> None:
    groups = [box(str(number)) for number in range(1000)]
    async with living() as life:
        life.feed.deliver(groups)
        counts = [0]
        while counts[-1] < len(groups):
            await asyncio.sleep(0)
            counts.append(life.state.count()[0])
        assert max(after - before for before, after in pairwise(counts)) == BATCH_SIZE
        await asyncio.sleep(1)
        with counted_lines("rostra.") as lines:  # the lines of logging depend on what earlier tests configured
            await life.deliver(box("0", status=CRITICAL), *groups[1:])
        assert life.statuses["box:0"] is CRITICAL
        assert lines() < 4 * len(groups)


@pytest.mark.ci
async def test_maintenance_survives_a_restart_during_a_long_silence_of_the_source(tmp_path: Path) -> None:
    async with living(directory=tmp_path) as life:
        life.feed.deliver([box("a"), box("b")])
        await until(lambda: len(life.in_catalog) == 2)
        await life.driver.change(lambda state, now: state.set_maintenance("a", enable=True, reason="", now=now))
        await life.driver.change(lambda state, now: state.set_maintenance("b", enable=True, reason="", now=now))
    async with living(life.cluster, tmp_path) as life:
        await until(lambda: life.driver.synced)
        await skip(SILENCE_GRACE_S)
        await until(lambda: life.in_catalog == [])
        life.feed.deliver([box("a")])
        await until(lambda: life.in_catalog == ["a"])
        assert life.statuses == {"box:a": PASSING, "_service_maintenance:a": CRITICAL}
        await until(lambda: list(life.state.registered()) == ["check\0_service_maintenance:a"])


async def test_maintenance_survives_a_restart_after_which_the_engine_cannot_inspect_the_container(
    tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    directory, engine = tmp_path_factory.mktemp("e"), RecordedEngine()  # the path of a socket must be short
    source = Containers(DockerEngine({"DOCKER_HOST": f"unix://{directory}/engine"}, Dialer()), Rules("n1", "127.0.0.1"))
    monkeypatch.setattr(Boxes, "run", lambda self, receiver: source.run(receiver))
    for name in ("a", "gone", "other"):
        engine.add(name)["Config"]["Labels"] = {"SERVICE_NAME": "web", "SERVICE_ID": name}
    async with engine.serving(directory / "engine"):
        async with living(directory=directory) as life:
            await until(lambda: life.in_catalog == ["a", "gone", "other"])
            await life.driver.change(lambda state, now: state.set_maintenance("a", enable=True, reason="", now=now))
            await life.driver.change(lambda state, now: state.set_maintenance("gone", enable=True, reason="", now=now))
        del engine.containers[id_of("gone")]
        engine.statuses[f"/containers/{id_of('a')}/json"] = 500
        async with living(life.cluster, directory) as life:
            await until(lambda: life.in_catalog == ["other"])
            engine.statuses.clear()
            engine.announce("health_status", "a")
            await until(lambda: life.in_catalog == ["a", "other"])
            assert life.statuses.get("_service_maintenance:a") is CRITICAL
            await until(lambda: list(life.state.registered()) == ["check\0_service_maintenance:a"])
