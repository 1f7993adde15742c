"""RegistrationService: programs without an agent."""

import asyncio
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import pytest
from grpc import aio

from rostra.catalog import metrics
from rostra.catalog.sessions.expiry import SessionExpiry
from rostra.common.model.catalog import EXTERNAL_NODE, Deregistration, HealthStatus
from rostra.common.rpc.caller import acting_for
from rostra.common.rpc.status import error_from_rpc
from rostra.errors import BadRequest, Conflict, PermissionDenied, RostraError
from rostra.v1 import catalog_pb2, registration_pb2
from rostra.v1.registration_pb2_grpc import RegistrationServiceStub

from ..conftest import World, stop
from ..guarded import settings, start, token
from ..helpers import ID_1, ID_2, registration

PASSING, CRITICAL = catalog_pb2.HEALTH_STATUS_PASSING, catalog_pb2.HEALTH_STATUS_CRITICAL


def program(node: str = "p", node_id: str = ID_1, status: Any = PASSING, **service: Any) -> catalog_pb2.Registration:
    return catalog_pb2.Registration(
        node=catalog_pb2.Node(id=node_id, name=node, address="10.0.0.7", meta={"rack": "a"}),
        service=catalog_pb2.Service(name="web", **{"port": 80, **service}),
        checks=[catalog_pb2.Check(name="queue", status=status, output="3 jobs")],
    )


class Program:
    """A program with an open stream."""

    def __init__(self, world: World) -> None:
        self.call = RegistrationServiceStub(world.channel).RegisterProgram()

    async def say(self, registration: catalog_pb2.Registration | None = None, **more: Any) -> registration_pb2.RegisterProgramResponse:
        """Sends a message and returns the response. Raises the error that ends the stream."""
        try:
            await self.call.write(registration_pb2.RegisterProgramRequest(registration=registration, **more))
            async with asyncio.timeout(60):
                return await self.call.read()
        except aio.AioRpcError as error:
            raise error_from_rpc(error) from None


@pytest.fixture
async def ready(world: World) -> World:
    world.consensus.lead(1, here=True)
    return world


def on_record(world: World) -> list[tuple[str, int, HealthStatus]]:
    return [(each.node.name, each.service.port, each.status) for each in world.role.driver.state.store.instances("web")]


async def test_a_program_is_an_instance_on_a_node_that_has_no_agent(ready: World) -> None:
    response = await Program(ready).say(program())
    assert response.index == ready.role.driver.state.applied_index
    assert response.next_within_ms == 3333
    (instance,) = ready.role.driver.state.store.instances("web")
    assert instance.node.meta == {"rack": "a", **EXTERNAL_NODE}
    assert (instance.service.id, instance.status) == ("web", HealthStatus.PASSING)
    assert [(check.check_id, check.service_id, check.output, check.type) for check in instance.checks] == [
        ("queue", "web", "3 jobs", "program")
    ]


async def test_a_program_chooses_its_grace_period(ready: World) -> None:
    assert (await Program(ready).say(program(), grace_ms=6000)).next_within_ms == 2000


async def test_a_report_without_news_writes_nothing(ready: World) -> None:
    one = Program(ready)
    first = await one.say(program())
    assert await one.say() == first
    assert ready.role.driver.state.applied_index == first.index
    assert (await one.say(program(status=CRITICAL, port=81))).index > first.index
    assert on_record(ready) == [("p", 81, HealthStatus.CRITICAL)]


async def test_after_a_break_a_program_continues_and_nobody_sees_a_change(ready: World) -> None:
    one = Program(ready)
    await one.say(program())
    topics = ready.role.driver.state.store.nodes, ready.role.driver.state.store.services, ready.role.driver.state.store.sessions
    before = [list(table) for table in topics]
    one.call.cancel()
    two = Program(ready)
    await two.say(program())
    await two.call.done_writing()  # a closed stream is a break too
    assert await two.call.read() is aio.EOF
    assert [list(table) for table in topics] == before


async def test_a_program_that_leaves_is_gone_at_once(ready: World) -> None:
    one = Program(ready)
    await one.say(program())
    response = await one.say(leaves=True)
    assert response.index == ready.role.driver.state.applied_index
    assert await one.call.read() is aio.EOF
    assert not len(ready.role.driver.state.store.nodes)
    assert not len(ready.role.driver.state.store.sessions)


async def test_the_leader_removes_a_program_that_is_silent(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """It registers at the worst moment: the new leader has scanned the sessions, and does not watch them yet."""
    has_scanned, has_registered, watch = asyncio.Event(), asyncio.Event(), SessionExpiry._watch_sessions

    async def watch_late(*arguments: Any) -> None:
        has_scanned.set()
        await has_registered.wait()
        await watch(*arguments)

    monkeypatch.setattr(SessionExpiry, "_watch_sessions", watch_late)
    monkeypatch.setattr("rostra.catalog.sessions.timers.parse_duration", lambda text: {"13.333s": 0.05}[text])
    before = metrics.PROGRAMS_LOST._value.get()
    world.consensus.lead(1, here=True)
    await world.until(has_scanned.is_set)
    await Program(world).say(program())
    has_registered.set()
    await world.until(lambda: on_record(world) == [] and metrics.PROGRAMS_LOST._value.get() == before + 1)


async def test_what_others_remove_or_change_is_registered_again_with_the_next_report(ready: World) -> None:
    one = Program(ready)
    await one.say(program())
    await ready.role.writes.write(Deregistration("p", service_id="web"))
    await one.say()
    assert on_record(ready) == [("p", 80, HealthStatus.PASSING)]
    await ready.client.register(registration("p", "10.0.0.8"))
    await one.say()
    assert ready.role.driver.state.store.nodes.get("p").address == "10.0.0.7"
    await ready.role.writes.write(Deregistration("p"))
    await one.say()
    assert on_record(ready) == [("p", 80, HealthStatus.PASSING)]


async def test_the_name_of_another_node_is_refused(ready: World) -> None:
    await ready.client.register(registration("a"))
    with pytest.raises(Conflict, match='node "a" is already registered'):
        await Program(ready).say(program("a"))
    await Program(ready).say(program())
    with pytest.raises(Conflict, match='node "p" is already registered'):
        await Program(ready).say(program(node_id=ID_2))
    assert on_record(ready) == [("p", 80, HealthStatus.PASSING)]


def without(*path: str) -> catalog_pb2.Registration:
    message = program()
    inner: Any = message
    for name in path[:-1]:
        inner = getattr(inner, name)
    inner.ClearField(path[-1])
    return message


def with_definition() -> catalog_pb2.Registration:
    message = program()
    message.checks[0].definition.http = "http://127.0.0.1/"
    return message


@pytest.mark.ci
@pytest.mark.parametrize(
    ("asked", "more", "field"),
    [
        (None, {}, "registration"),
        (without("node"), {}, "registration.node"),
        (without("node", "id"), {}, "registration.node.id"),
        (program(node_id="x"), {}, "ID"),
        (without("node", "name"), {}, "Node"),
        (without("node", "address"), {}, "Address"),
        (without("service"), {}, "registration.service"),
        (program(port=70000), {}, "Service.Port"),
        (with_definition(), {}, "registration.checks.definition"),
        (program(), {"grace_ms": 2999}, "grace_ms"),
        (program(), {"grace_ms": 3600001}, "grace_ms"),
    ],
)
async def test_bad_input_is_named_and_changes_nothing(ready: World, asked: Any, more: Any, field: str) -> None:
    before = ready.role.driver.state.applied_index
    with pytest.raises(BadRequest) as refused:
        await Program(ready).say(asked, **more)
    assert refused.value.field == field
    assert ready.role.driver.state.applied_index == before


async def test_a_stream_is_for_one_program(ready: World) -> None:
    one = Program(ready)
    await one.say(program())
    with pytest.raises(BadRequest, match="must not change"):
        await one.say(program("q"))


async def test_it_needs_the_permissions_of_a_registration(tmp_path: Path) -> None:
    world = await start(settings(tmp_path))
    node, service = 'node "p" { policy = "write" }', 'service "web" { policy = "write" }'
    try:
        for too_few in (node, service):
            with acting_for(await token(world, too_few)), pytest.raises(PermissionDenied):
                await Program(world).say(program())
        with acting_for(await token(world, node + service)):
            one = Program(world)
            await one.say(program())
            await one.say()
            await one.say(leaves=True)
    finally:
        await stop(world.task)


@pytest.mark.ci
@pytest.mark.parametrize("has_noticed", [False, True])
async def test_without_a_leader_the_program_hears_it(ready: World, has_noticed: bool) -> None:
    one = Program(ready)
    await one.say(program(), grace_ms=3000)
    ready.consensus.lead(0)
    if has_noticed:
        await ready.until(lambda: not ready.role.leadership.current.is_leader)
    with ready.short_hold(), pytest.raises(RostraError, match="No cluster leader"):
        await one.say()


@pytest.mark.parametrize(("is_detected", "of_service", "is_refused"), [(True, "", True), (False, "", False), (True, "10.0.0.7", False)])
async def test_a_server_with_a_network_address_refuses_a_detected_loopback_address(
    ready: World, is_detected: bool, of_service: str, is_refused: bool
) -> None:
    wanted = program(address=of_service)
    wanted.node.address = "127.0.0.1"
    with pytest.raises(BadRequest, match=r"cannot reach 127\.0\.0\.1") if is_refused else nullcontext():
        await Program(ready).say(wanted, address_is_detected=is_detected)
    assert len(on_record(ready)) == (0 if is_refused else 1)
