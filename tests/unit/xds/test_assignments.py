"""The endpoints that clients share: when they are sent, and when not."""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence

import pytest

from rostra.common.model.catalog import Check, HealthStatus, Node, Service, ServiceInstance
from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.topics import Entry, Topic, TopicKind
from rostra.envoy.v3.discovery_pb2 import ClusterLoadAssignment
from rostra.errors import Busy, NoLeader, PermissionDenied
from rostra.views.access.callers import TokenUnchecked
from rostra.views.reader import Reading
from rostra.views.view import View
from rostra.xds.assignments import MAX_ASSIGNMENTS, AssignmentKey, Assignments
from rostra.xds.names import Names
from rostra.xds.resources import Endpoints
from tests.support.virtual_time import stopped_clock

WEB = AssignmentKey("web", "", "")


class Views:
    """The view of one service. Reads fail until ``has_caught_up``, and waits raise ``refusal`` if there is one."""

    def __init__(self) -> None:
        self.view = View(Topic(TopicKind.SERVICE, "web"))
        self.view.load("cluster", 1, ())
        self.has_caught_up = True
        self.refusal: Exception | None = None
        self.contact = Contact(known_leader=True)
        self.changes = 0
        self.waits: asyncio.Queue[Exception | None] = asyncio.Queue()

    def add(self, address: str, output: str = "") -> None:
        check = Check("n", "up", "", HealthStatus.PASSING, output=output)
        instance = ServiceInstance(Node("n", address), Service("web", "web", port=80), (check,))
        self.view.apply(self.view.index + 1, [Entry(address, 1, instance)])

    def mark_used(self) -> None:
        pass

    def peek(self, topics: Sequence[Topic]) -> Reading | None:
        return Reading((self.view,), self.contact, Consistency.STALE)

    async def read(self, topics: Sequence[Topic], consistency: Consistency, *, timeout_s: float | None = None) -> Reading:
        assert consistency is Consistency.DEFAULT
        if not self.has_caught_up:
            raise NoLeader
        return Reading((self.view,), self.contact, consistency)

    async def wait(
        self, topics: Sequence[Topic], consistency: Consistency, changed: Callable[[Reading], bool], *, timeout_s: float
    ) -> Reading:
        self.waits.put_nowait(self.refusal)
        if self.refusal is not None:
            raise self.refusal
        reading = Reading((self.view,), self.contact, Consistency.STALE)
        while not changed(reading):
            event = asyncio.Event()
            stop = self.view.listen(event.set)
            await event.wait()
            stop()
        return reading


class Client:
    """Keeps what it is sent."""

    def __init__(self) -> None:
        self.lists: asyncio.Queue[list[str]] = asyncio.Queue()
        self.failure: asyncio.Future[Exception] = asyncio.get_running_loop().create_future()

    def change(self, name: str, endpoints: Endpoints) -> None:
        if endpoints.resource is None:
            self.lists.put_nowait([f"refused: {endpoints.refusal}"])
            return
        found = ClusterLoadAssignment.FromString(endpoints.resource.value).endpoints
        self.lists.put_nowait([each.endpoint.address.socket_address.address for group in found for each in group.lb_endpoints])

    def fail(self, error: Exception) -> None:
        self.failure.set_result(error)

    async def next(self) -> list[str]:
        return await asyncio.wait_for(self.lists.get(), 60)


@pytest.fixture
def views() -> Views:
    return Views()


@pytest.fixture
async def assignments(views: Views) -> AsyncIterator[Assignments]:
    found = Assignments(views, lambda token: views, Names("dc1", ("consul",)), only_passing=False)
    running = asyncio.create_task(found.run())
    await asyncio.sleep(0)
    yield found
    running.cancel()
    await asyncio.wait([running])


async def turns(count: int = 20) -> None:
    for _ in range(count):
        await asyncio.sleep(0)


async def test_a_client_gets_the_endpoints_at_once_and_each_change_that_it_can_see(views: Views, assignments: Assignments) -> None:
    first, second = Client(), Client()
    assignments.watch(WEB, first)
    assert await first.next() == []
    views.add("10.0.0.1")
    assert await first.next() == ["10.0.0.1"]
    assignments.watch(WEB, second)
    assert await second.next() == ["10.0.0.1"]
    views.add("10.0.0.1", output="another text")
    views.add("10.0.0.2")
    for client in (first, second):
        assert await client.next() == ["10.0.0.1", "10.0.0.2"]


@pytest.mark.ci
async def test_nothing_is_said_before_the_catalog_has_caught_up(views: Views) -> None:
    views.has_caught_up = False
    assignments = Assignments(views, lambda token: views, Names("dc1", ()), only_passing=False)
    running = asyncio.create_task(assignments.run())
    await turns()
    client = Client()
    assignments.watch(WEB, client)
    await turns()
    assert client.lists.empty()
    views.add("10.0.0.1")
    views.has_caught_up = True
    assert await client.next() == ["10.0.0.1"]
    running.cancel()
    await asyncio.wait([running])


async def test_a_flapping_service_is_sent_less_often_to_many_clients_and_always_the_newest_state(
    views: Views, assignments: Assignments
) -> None:
    clients = [Client() for _ in range(200)]
    for client in clients:
        assignments.watch(WEB, client)
    for client in clients:
        await client.next()
    with stopped_clock():
        for number in range(20):
            views.add(f"10.0.0.{number}")
            await turns()
    lists = [await clients[0].next()]
    while len(lists[-1]) < 20:
        lists.append(await clients[0].next())
    assert len(lists) <= 3


async def test_an_assignment_goes_with_its_last_client(assignments: Assignments) -> None:
    first, second = Client(), Client()
    for client in (first, second):
        assignments.watch(WEB, client)
    assignments.unwatch(WEB, first)
    assert assignments.stats()["xds"]["names"] == "1"
    assignments.unwatch(WEB, second)
    assert assignments.stats()["xds"]["names"] == "0"


@pytest.mark.ci
async def test_there_is_a_limit_for_names(assignments: Assignments) -> None:
    client = Client()
    for number in range(MAX_ASSIGNMENTS):
        assignments.watch(AssignmentKey(f"web-{number}", "", ""), client)
    with pytest.raises(Busy):
        assignments.watch(WEB, client)


@pytest.mark.ci
async def test_new_clients_get_nothing_while_nobody_can_check_the_token(views: Views, assignments: Assignments) -> None:
    old, new = Client(), Client()
    views.add("10.0.0.1")
    assignments.watch(WEB, old)
    await old.next()
    views.contact, views.refusal = Contact(known_leader=False), TokenUnchecked()
    views.add("10.0.0.2")
    while await asyncio.wait_for(views.waits.get(), 60) is None:
        pass
    await turns()
    assignments.watch(WEB, new)
    await turns()
    assert new.lists.empty()
    views.refusal = None
    assert await new.next() == ["10.0.0.1", "10.0.0.2"]


async def test_an_unknown_token_ends_the_stream_unless_there_is_no_server_to_ask(views: Views, assignments: Assignments) -> None:
    views.refusal = PermissionDenied("ACL not found")
    client = Client()
    assignments.watch(AssignmentKey("web", "", "own"), client)
    assert isinstance(await asyncio.wait_for(client.failure, 60), PermissionDenied)
    assert assignments.stats()["xds"]["names"] == "0"
    views.contact, views.refusal = Contact(known_leader=False), TokenUnchecked()
    patient = Client()
    assignments.watch(AssignmentKey("web", "", "own"), patient)
    await turns()
    assert not patient.failure.done()
    views.refusal = None
    assert await patient.next() == []


@pytest.mark.ci
async def test_an_unknown_token_of_the_agent_is_a_refusal_until_it_is_known(views: Views, assignments: Assignments) -> None:
    views.refusal = PermissionDenied("ACL not found")
    client = Client()
    assignments.watch(WEB, client)
    assert await client.next() == ["refused: ACL not found"]
    views.refusal = None
    assert await client.next() == []


async def test_open_streams_follow_the_agents_token_and_a_refusal_is_no_empty_list(views: Views) -> None:
    reasons = {"": "lacks a right", "own": ""}
    assignments = Assignments(views, lambda token: views, Names("dc1", ()), only_passing=False, refusal=lambda token, _: reasons[token])
    running = asyncio.create_task(assignments.run())
    await turns()
    client, other = Client(), Client()
    assignments.watch(WEB, client)
    assignments.watch(AssignmentKey("web", "", "own"), other)
    assert (await client.next(), await other.next()) == (["refused: lacks a right"], [])
    reasons[""] = ""
    assignments.tokens_changed()
    assert await client.next() == []
    assert other.lists.empty()
    running.cancel()
    await asyncio.wait([running])
