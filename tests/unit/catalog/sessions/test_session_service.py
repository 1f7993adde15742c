"""SessionService: sessions, their time to live, and elections."""

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from grpc import aio

from rostra.catalog.sessions import servicer
from rostra.common.model.catalog import SERF_HEALTH, HealthStatus
from rostra.common.model.keys import KeyOperation, KeyVerb
from rostra.common.model.sessions import Session
from rostra.common.rpc.caller import acting_for
from rostra.common.rpc.status import error_from_rpc
from rostra.errors import BadRequest, Busy, Conflict, NotFound, NotReady, PermissionDenied, RostraError
from rostra.v1 import common_pb2, sessions_pb2
from rostra.v1.sessions_pb2_grpc import SessionServiceStub
from tests.support.virtual_time import skip, stopped_clock

from ..conftest import World, stop
from ..fake_consensus_servicer import IDENTITY
from ..guarded import MANAGEMENT, SESSION, settings, start
from ..helpers import alive, check, member, registration

TTL = "10s"


@pytest.fixture
async def ready(world: World) -> World:
    """This server leads, and there is a node for the sessions."""
    world.consensus.lead(1, here=True)
    await world.client.register(registration("a"))
    return world


def session(**more) -> Session:
    return Session("", "a", **more)


async def ids(world: World) -> list[str]:
    return [each.id for each in (await world.sessions.list())[0]]


async def test_a_session_is_created_found_and_destroyed(ready: World) -> None:
    made, index = await ready.sessions.create(session(name="worker", ttl=TTL, lock_delay_ns=5))
    (found,), meta = await ready.sessions.list(session_id=made.upper())
    assert found == Session(made, "a", "worker", 5, ttl=TTL, create_index=index, modify_index=index)
    assert meta.index == index
    assert (await ready.sessions.list(node="A"))[0] == [found]
    assert (await ready.sessions.list(node="b"))[0] == []
    assert (await ready.sessions.list(session_id=made, node="b"))[0] == []
    await ready.sessions.destroy(made)
    await ready.sessions.destroy(made)
    assert await ids(ready) == []


async def test_a_session_without_a_node_is_bound_to_the_server_that_answers(ready: World) -> None:
    await ready.client.register(registration(IDENTITY.name, checks=alive()))
    made, _ = await ready.sessions.create(Session("", ""))
    (found,), _ = await ready.sessions.list(session_id=made)
    assert (found.node, found.node_checks) == (IDENTITY.name, (SERF_HEALTH,))


@pytest.mark.parametrize("node", [IDENTITY.name, "New"])
async def test_a_session_waits_for_the_check_of_a_new_member(world: World, node: str, monkeypatch: pytest.MonkeyPatch) -> None:
    world.consensus.lead(1, here=False)
    world.gossip.change(member("New"))
    await world.until(lambda: "New" in world.role.members.members)
    wanted = Session("", node, node_checks=(SERF_HEALTH,))
    monkeypatch.setattr(servicer, "NEW_MEMBER_WAIT_S", 0.01)
    with pytest.raises(BadRequest, match="Missing node"):
        await world.sessions.create(wanted)
    monkeypatch.setattr(servicer, "NEW_MEMBER_WAIT_S", 600.0)
    creation = asyncio.create_task(world.sessions.create(wanted))
    with pytest.raises(BadRequest, match="Missing node"):
        await world.sessions.create(Session("", "no-member"))
    await world.client.register(registration(node))
    await world.client.register(registration(node, checks=alive()))
    assert [(await creation)[0]] == await ids(world)


async def test_a_repeated_creation_has_the_session_of_the_first(ready: World) -> None:
    first = await ready.sessions.create(session(), request_id=b"0123456789abcdef")
    assert await ready.sessions.create(session(), request_id=b"0123456789abcdef") == first
    assert await ids(ready) == [first[0]]


@pytest.mark.ci
@pytest.mark.parametrize(
    ("ttl", "text"),
    [
        ("9s", r"Invalid Session TTL '9000000000', must be between \[10s=24h0m0s\]"),
        ("25h", r"Invalid Session TTL '90000000000000', must be between \[10s=24h0m0s\]"),
        ("10", "Invalid Session TTL: .* needs a unit"),
    ],
)
async def test_a_time_to_live_outside_the_limits_is_refused(ready: World, ttl: str, text: str) -> None:
    with pytest.raises(BadRequest, match=text):
        await ready.sessions.create(session(ttl=ttl))
    assert await ids(ready) == []


async def test_the_sessions_of_one_renewal_share_their_read_rounds(tmp_path: Path) -> None:
    world = await start(settings(tmp_path))
    ended = {f"00000000-0000-4000-8000-{number:012}" for number in range(50)}
    try:
        before = len(world.consensus.rounds)
        with acting_for(MANAGEMENT):
            assert await world.sessions.renew_all([*ended, SESSION]) == ended
        assert 0 < len(world.consensus.rounds) - before < len(ended)
        with pytest.raises(PermissionDenied):
            await world.sessions.renew_all([*ended, SESSION])
    finally:
        await stop(world.task)


async def test_a_renewal_reports_when_the_session_ends(ready: World) -> None:
    made, _ = await ready.sessions.create(session(ttl=TTL))
    renewed, ends_in_s = await ready.sessions.renew(made)
    assert (renewed.id, ends_in_s) == (made, 20.0)
    endless, _ = await ready.sessions.create(session())
    assert (await ready.sessions.renew(endless))[1] is None
    with pytest.raises(NotFound, match="Session id 'none' not found"):
        await ready.sessions.renew("none")


async def test_a_session_that_is_not_renewed_ends(ready: World, monkeypatch: pytest.MonkeyPatch) -> None:
    lasting, _ = await ready.sessions.create(session())
    monkeypatch.setattr("rostra.catalog.sessions.timers.parse_duration", lambda text: 0.05)
    await ready.sessions.create(session(ttl=TTL))
    await ready.until(lambda: len(ready.role.driver.state.store.sessions) == 1)
    assert await ids(ready) == [lasting]


async def pass_time(seconds: float) -> None:
    for _ in range(round(seconds * 2)):
        await skip(0.5)


@pytest.mark.ci
@pytest.mark.parametrize(
    ("cause", "outage_s", "ends_within_s"),
    [("the process stands still", 4, 3), ("the process stands still", 60, 21), ("the state is not fresh", 6, 21)],
)
async def test_a_time_in_which_the_leader_could_not_renew_does_not_count(
    in_process_world: World, cause: str, outage_s: int, ends_within_s: int
) -> None:
    in_process_world.consensus.lead(1, here=True)
    await in_process_world.client.register(registration("a"))
    await in_process_world.sessions.create(session(ttl=TTL))
    await in_process_world.until(lambda: in_process_world.role.session_expiry._timers.next_deadline is not None)
    await pass_time(17)
    if cause == "the process stands still":
        with stopped_clock() as move:
            move(outage_s)
    else:
        in_process_world.role.driver.applied.index, in_process_world.role.driver.applied.is_unconfirmed = 0, True
        await pass_time(outage_s)
        in_process_world.role.driver.applied.advance(in_process_world.role.driver.state.applied_index)
    await pass_time(1)
    assert len(await ids(in_process_world)) == 1
    await pass_time(ends_within_s)
    assert await ids(in_process_world) == []


@pytest.mark.ci
async def test_a_renewal_saves_a_session_whose_end_the_log_has_refused(in_process_world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    async def refuse(*_: object, **__: object) -> None:
        raise Busy("the disk is full")

    in_process_world.consensus.lead(1, here=True)
    await in_process_world.client.register(registration("a"))
    made, _ = await in_process_world.sessions.create(session(ttl=TTL))
    with monkeypatch.context() as full:
        full.setattr(in_process_world.role.writes, "write", refuse)
        await pass_time(22)
        await in_process_world.sessions.renew(made)
    await pass_time(2)
    assert await ids(in_process_world) == [made]


@pytest.mark.ci
async def test_a_session_whose_expiry_is_being_written_is_not_renewed(in_process_world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    write, committed = in_process_world.role.writes.write, asyncio.Event()

    async def slow(*arguments: Any, **options: Any) -> int:
        await committed.wait()
        return await write(*arguments, **options)

    in_process_world.consensus.lead(1, here=True)
    await in_process_world.client.register(registration("a"))
    made, _ = await in_process_world.sessions.create(session(ttl=TTL))
    other, _ = await in_process_world.sessions.create(session(ttl="60s"))
    monkeypatch.setattr(in_process_world.role.writes, "write", slow)
    await pass_time(22)
    assert await in_process_world.role.session_expiry.renew_all([made, other]) == {made}
    committed.set()
    await pass_time(1)
    assert await ids(in_process_world) == [other]


async def test_only_the_leader_ends_sessions(in_process_world: World) -> None:
    await in_process_world.client.register(registration("a"))
    await in_process_world.sessions.create(session(ttl=TTL))
    assert in_process_world.role.session_expiry._timers.next_deadline is None
    in_process_world.consensus.lead(1, here=True)
    await in_process_world.until(lambda: in_process_world.role.session_expiry._timers.next_deadline is not None)


async def test_a_new_leader_gives_every_session_its_whole_time_again(ready: World) -> None:
    await ready.sessions.create(session(ttl=TTL))
    timers = ready.role.session_expiry._timers
    await ready.until(lambda: timers.next_deadline is not None)
    before = timers.next_deadline
    ready.consensus.lead(2, here=True)
    await ready.until(lambda: (timers.next_deadline or 0.0) > before)


async def test_a_blocking_list_waits_for_the_next_change(ready: World) -> None:
    made, index = await ready.sessions.create(session())
    waiting = asyncio.create_task(ready.sessions.list(common_pb2.ReadOptions(wait_index=index)))
    await ready.keys.write(KeyOperation(KeyVerb.SET, b"k"))
    assert not waiting.done()
    await ready.sessions.destroy(made)
    found, meta = await waiting
    assert (found, meta.index) == ([], index + 2)


# --- elections ---


class Candidacy:
    """One open election stream, and what it heard last."""

    def __init__(self, world: World, value: bytes, **more: Any) -> None:
        self.call = SessionServiceStub(world.channel).Elect()
        self.first = sessions_pb2.ElectRequest(key=b"leader", value=value, **more)

    async def start(self) -> sessions_pb2.ElectResponse:
        await self.call.write(self.first)
        return await self.call.read()

    async def until(self, condition: Callable[[sessions_pb2.ElectResponse], bool]) -> sessions_pb2.ElectResponse:
        async with asyncio.timeout(60):
            while not condition(response := await self.call.read()):
                pass
        return response

    async def end(self) -> RostraError:
        """The error that ends the stream. What was said before it may be lost, and must not be that the candidate leads."""
        try:
            while True:
                assert not (await self.call.read()).leads
        except aio.AioRpcError as error:
            return error_from_rpc(error)


def in_session(**more: Any) -> Any:
    return sessions_pb2.Session(node="a", ttl=TTL, **more)


@pytest.mark.ci
async def test_one_candidate_leads_and_the_next_follows_when_it_leaves(ready: World) -> None:
    one, two = Candidacy(ready, b"one", session=in_session(lock_delay_ns=10**10)), Candidacy(ready, b"two", session=in_session())
    await one.start()
    first = await one.until(lambda response: response.leads)
    assert first.leader_value == b"one"
    second = await two.start()
    if not second.leader_value:
        second = await two.until(lambda response: response.leader_value != b"")
    assert (second.leads, second.lock_index, second.leader_value) == (False, 0, b"one")
    await one.call.done_writing()
    taken = await two.until(lambda response: response.leads)
    assert (taken.lock_index > first.lock_index > 0, taken.leader_value) == (True, b"two")
    two.call.cancel()
    await ready.until(lambda: not len(ready.role.driver.state.store.sessions))


async def test_the_leader_can_change_its_value(ready: World) -> None:
    one = Candidacy(ready, b"one", session=in_session())
    await one.start()
    first = await one.until(lambda response: response.leads)
    await one.call.write(sessions_pb2.ElectRequest(value=b"new"))
    assert (await one.until(lambda response: response.leader_value == b"new")).lock_index == first.lock_index
    one.call.cancel()


async def test_the_fencing_token_rises_although_the_key_is_deleted_between_leaders(ready: World) -> None:
    tokens = []
    for _ in range(2):
        candidacy = Candidacy(ready, b"one", session=in_session(behavior=sessions_pb2.SESSION_BEHAVIOR_DELETE, lock_delay_ns=1))
        await candidacy.start()
        tokens.append((await candidacy.until(lambda response: response.leads)).lock_index)
        candidacy.call.cancel()
        await ready.until(lambda: not len(ready.role.driver.state.store.keys))
    assert tokens[1] > tokens[0]


async def test_a_session_of_an_election_has_the_default_lock_delay(ready: World) -> None:
    one = Candidacy(ready, b"one", session=in_session())
    session = (await one.start()).session
    assert ready.role.driver.state.store.sessions.get(session).lock_delay_ns == 15 * 10**9
    one.call.cancel()


async def test_a_broken_stream_frees_the_key_after_the_lock_delay(ready: World) -> None:
    one = Candidacy(ready, b"one", session=in_session(lock_delay_ns=10**15))
    await one.start()
    await one.until(lambda response: response.leads)
    one.call.cancel()
    await ready.until(lambda: not len(ready.role.driver.state.store.sessions))
    made, _ = await ready.sessions.create(session())
    refused = await ready.keys.write(KeyOperation(KeyVerb.LOCK, b"leader", session=made))
    assert not refused.applied
    assert "lock delay" in refused.reason


async def test_a_stream_that_breaks_while_its_session_is_created_leaves_none(ready: World, monkeypatch: pytest.MonkeyPatch) -> None:
    servicer, is_created, is_broken = ready.role.sessions_servicer, asyncio.Event(), asyncio.Event()
    create = servicer._create

    async def create_slowly(*arguments: Any) -> Any:
        created = await create(*arguments)
        is_created.set()
        await is_broken.wait()
        return created

    async def requests() -> Any:
        yield sessions_pb2.ElectRequest(key=b"leader", session=sessions_pb2.Session(node="a", ttl="1h"))

    monkeypatch.setattr(servicer, "_create", create_slowly)
    response = asyncio.ensure_future(anext(servicer.Elect(requests(), None)))
    await is_created.wait()
    response.cancel()
    is_broken.set()
    await ready.until(lambda: not len(ready.role.driver.state.store.sessions))


async def test_a_destroyed_session_ends_the_candidacy(ready: World) -> None:
    one = Candidacy(ready, b"one", session=in_session())
    response = await one.start()
    await one.until(lambda response: response.leads)
    await ready.sessions.destroy(response.session)
    assert isinstance(await one.end(), Conflict)


async def test_who_cannot_renew_stops_leading_before_its_session_ends(ready: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("rostra.views.elections.candidate.parse_duration", lambda text: 30.0)
    one = Candidacy(ready, b"one", session=in_session())
    await one.start()
    await one.until(lambda response: response.leads)
    ready.consensus.lead(0)
    await skip(30)
    assert (await one.until(lambda response: not response.leads)).lock_index == 0
    ready.consensus.lead(2, here=True)
    await one.until(lambda response: response.leads)
    one.call.cancel()


async def test_a_stopping_catalog_gives_the_locks_back(ready: World) -> None:
    one = Candidacy(ready, b"one", session=in_session(lock_delay_ns=10**15))
    await one.start()
    await one.until(lambda response: response.leads)
    await ready.role.sessions_servicer.elections.stop()
    assert isinstance(await one.end(), NotReady)
    late = Candidacy(ready, b"two", session=in_session())
    await late.call.write(late.first)
    assert isinstance(await late.end(), NotReady)
    made, _ = await ready.sessions.create(session())
    assert (await ready.keys.write(KeyOperation(KeyVerb.LOCK, b"leader", session=made))).applied


async def test_an_election_needs_a_key(ready: World) -> None:
    call = SessionServiceStub(ready.channel).Elect()
    await call.write(sessions_pb2.ElectRequest(value=b"one"))
    with pytest.raises(aio.AioRpcError, match="Missing key name"):
        await call.read()
    assert await ids(ready) == []


@pytest.mark.parametrize(
    "wanted",
    [
        Session("", IDENTITY.name, checks=("app",)),
        Session("", IDENTITY.name, checks=("app",), node_checks=(SERF_HEALTH,)),
        Session("", "", checks=("app",)),
        Session("", "", node_checks=("app",)),
    ],
)
async def test_a_session_depends_on_every_check_that_it_names(in_process_world: World, wanted: Session) -> None:
    in_process_world.consensus.lead(1, here=False)
    await in_process_world.client.register(registration(IDENTITY.name, checks=(*alive(), check("app"))))
    await in_process_world.sessions.create(wanted)
    await in_process_world.client.register(registration(IDENTITY.name, checks=(check("app", HealthStatus.CRITICAL),)))
    assert await ids(in_process_world) == []
    with pytest.raises(BadRequest, match="critical"):
        await in_process_world.sessions.create(wanted)


@pytest.mark.parametrize("ttl", ["", "0", "0s", "0h0m", "-0s"])
async def test_an_election_with_a_zero_ttl_has_the_default(ready: World, ttl: str) -> None:
    one = Candidacy(ready, b"one", session={"node": "a", "ttl": ttl})
    (created,), _ = await ready.sessions.list(session_id=(await one.start()).session)
    assert created.ttl == "15s"
    one.call.cancel()


@pytest.mark.parametrize("ttl", ["-1s", "1ns", "soon"])
async def test_an_election_with_an_invalid_ttl_is_refused(in_process_world: World, ttl: str) -> None:
    call = SessionServiceStub(in_process_world.channel).Elect()
    await call.write(sessions_pb2.ElectRequest(key=b"leader", session={"ttl": ttl}))
    with pytest.raises(aio.AioRpcError, match="Invalid Session TTL"):
        await call.read()


@pytest.mark.ci
@pytest.mark.parametrize("is_leader", [False, True])
async def test_an_election_ends_with_the_error_if_its_value_cannot_be_stored(ready: World, is_leader: bool) -> None:
    too_large = bytes(600_000)
    one = Candidacy(ready, b"one" if is_leader else too_large, session=in_session())
    await one.call.write(one.first)
    if is_leader:
        await one.until(lambda response: response.leads)
        await one.call.write(sessions_pb2.ElectRequest(value=too_large))
    async with asyncio.timeout(20):
        assert isinstance(await one.end(), BadRequest)
    await ready.until(lambda: not len(ready.role.driver.state.store.sessions))
