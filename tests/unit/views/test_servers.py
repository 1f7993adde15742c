"""Requests to the servers: which one is asked, how long a request is held, and what is repeated."""

import asyncio
import random
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import pytest

from rostra.common.model.access import AccessKind, Policy
from rostra.common.model.autopilot import AutopilotChange, AutopilotConfiguration
from rostra.common.model.consensus import RaftMember
from rostra.common.model.events import Event
from rostra.common.model.keys import Transaction
from rostra.common.model.queries import PreparedQuery
from rostra.common.model.sessions import Session
from rostra.common.role_clients.access import AccessClient
from rostra.common.role_clients.calls import RetryPolicy
from rostra.common.role_clients.catalog import CatalogClient
from rostra.common.role_clients.keys import KeyValueClient
from rostra.common.role_clients.queries import QueryClient
from rostra.common.role_clients.sessions import SessionClient
from rostra.common.role_clients.snapshot import SnapshotClient
from rostra.errors import (
    NoLeader,
    NoPath,
    NoServers,
    NotConnected,
    NotServed,
    Overloaded,
    Refused,
    RostraError,
    Unavailable,
    UnknownOutcome,
)
from rostra.views.failover.core import Reason
from rostra.views.failover.upstreams import FixedUpstreams, Upstream
from rostra.views.servers import Servers
from tests.support.virtual_time import in_virtual_time

from .moving_views import Views

LOST = Unavailable("connection reset")


class Reached(Exception):
    """A call came through."""


class Channel:
    """Each call fails with the next error, and then with ``Reached``. ``calls`` has the header and the time limit of each."""

    def __init__(self, *errors: RostraError) -> None:
        self.errors = list(errors)
        self.calls: list[tuple[Any, float | None]] = []

    def unary_unary(self, *_: object, **__: object) -> Any:
        return self._call

    unary_stream = stream_stream = unary_unary

    def _call(self, request: Any = None, timeout: float | None = None) -> None:
        self.calls.append((request and type(request).FromString(request.SerializeToString()).header, timeout))
        raise self.errors.pop(0) if self.errors else Reached


def servers_of(first: Any, second: Any = None, *, views: Any = None, hold_s: float = 60.0) -> Servers:
    catalogs = FixedUpstreams([Upstream("second", second or Channel()), Upstream("first", first)])
    views = views or Views()
    views.upstreams = catalogs.candidates()
    return Servers(catalogs, views, hold_s, random.Random(1))


async def no_chunks() -> AsyncIterator[bytes]:
    raise AssertionError("the file is read before a server is ready for it")
    yield b""


type Call = Callable[[Servers], Awaitable[Any]]
APPLIED_ONCE: list[Call] = [
    lambda servers: SessionClient(servers).create(Session("", "n1")),
    lambda servers: KeyValueClient(servers).transact(Transaction(())),
    lambda servers: QueryClient(servers).create(PreparedQuery()),
    lambda servers: CatalogClient(servers).set_autopilot(AutopilotChange(AutopilotConfiguration())),
    lambda servers: AccessClient(servers).delete(AccessKind.POLICY, "id"),
]
NOT_REPEATED: list[Call] = [
    lambda servers: CatalogClient(servers).remove_server(RaftMember("id", "store", "n1", "", True)),
    lambda servers: CatalogClient(servers).hand_over_leadership(),
    lambda servers: AccessClient(servers).bootstrap(),
    lambda servers: AccessClient(servers).set(Policy("", "new"), create=True),
    lambda servers: AccessClient(servers).clone("id"),
    lambda servers: AccessClient(servers).login("method", "bearer"),
    lambda servers: AccessClient(servers).logout(),
    lambda servers: anext(SnapshotClient(servers).restore(no_chunks())),
]
READS: list[Call] = [
    lambda servers: KeyValueClient(servers).get([b"a"]),
    lambda servers: KeyValueClient(servers).list(b"a"),
    lambda servers: CatalogClient(servers).get_autopilot(),
    lambda servers: CatalogClient(servers).get_servers(),
    lambda servers: SnapshotClient(servers).save(),
]
WITHOUT_LEADER: list[Call] = [
    lambda servers: CatalogClient(servers).fire_event(Event("id", "name")),
    lambda servers: CatalogClient(servers).get_servers(from_leader=False),
    lambda servers: CatalogClient(servers).list_node_coordinates(),
]


@pytest.mark.parametrize(
    ("repeat", "reason", "after_s", "expected"),
    [
        *((RetryPolicy.FREELY, reason, 0.0, "to the second") for reason in Reason),
        (RetryPolicy.WITH_ID, Reason.CHOICE, 0.0, "to the first"),
        (RetryPolicy.WITH_ID, Reason.ENDED, 0.0, "to the second"),
        (RetryPolicy.WITH_ID, Reason.LATE, 0.0, "to the second"),
        (RetryPolicy.FREELY, Reason.CHOICE, 61.0, "to the first"),
        (RetryPolicy.FREELY, Reason.BEHIND, 61.0, "the server has no contact with a leader"),
        (RetryPolicy.NEVER, Reason.BEHIND, 0.0, "to the first"),
        (RetryPolicy.NEVER, Reason.SILENT, 0.0, "the server stopped responding (i/o timeout)"),
    ],
)
@in_virtual_time
async def test_a_call_follows_the_views_unless_it_cannot_be_repeated_and_may_still_succeed(
    repeat: RetryPolicy, reason: Reason, after_s: float, expected: str
) -> None:
    views = Views()

    async def attempt(channel: Any, hold_s: float) -> Any:
        if channel == "to the first":
            await asyncio.sleep(after_s)
            views.leave(reason)
            await asyncio.sleep(1.0)
        return channel

    asked = servers_of("to the first", "to the second", views=views).call_with_retries(attempt, repeat)
    assert str(*await asyncio.gather(asked, return_exceptions=True)) == expected


@pytest.mark.ci
@pytest.mark.parametrize("call", [*APPLIED_ONCE, *NOT_REPEATED, *READS])
async def test_a_request_waits_until_the_views_have_found_a_leader(call: Call) -> None:
    views, first = Views(), Channel(NoLeader())
    views.has_leader.clear()
    asked = asyncio.ensure_future(call(servers_of(first, views=views)))
    await views.asked.wait()
    views.upstream = "second"
    views.has_leader.set()
    with pytest.raises(Reached):
        await asked
    assert len(first.calls) == 1


async def test_a_request_waits_until_the_views_have_a_catalog() -> None:
    views = Views()
    views.upstream = ""
    asked = asyncio.ensure_future(SnapshotClient(servers_of(Channel(), views=views)).save())
    await asyncio.sleep(0)
    assert not asked.done()
    views.upstream = "first"
    with pytest.raises(Reached):
        await asked


async def test_without_one_it_is_refused_in_the_end_with_the_cause_that_the_views_know() -> None:
    views = Views()
    views.upstream = ""
    with pytest.raises(NoServers):
        await SnapshotClient(servers_of(Channel(), views=views, hold_s=0.0)).save()


async def test_a_server_that_cannot_be_reached_gets_the_text_after_which_clients_try_again() -> None:
    with pytest.raises(NotServed, match=r"^rpc error getting client: no catalog answers this agent: refused$"):
        await KeyValueClient(servers_of(Channel(NotConnected("a", "refused")), hold_s=0.0)).get([b"a"])


@pytest.mark.parametrize("call", APPLIED_ONCE)
async def test_a_repeated_write_has_the_same_request_id(call: Call) -> None:
    channel = Channel(LOST)
    with pytest.raises(Reached):
        await call(servers_of(channel))
    first, second = (header.request_id for header, _ in channel.calls)
    assert first == second != b""


async def test_a_transaction_whose_result_is_forgotten_is_not_repeated_until_the_hold_time():
    channel = Channel(LOST, UnknownOutcome("the transaction took effect at index 7, but its result is no longer known"))
    with pytest.raises(UnknownOutcome, match="took effect at index 7"):
        await KeyValueClient(servers_of(channel)).transact(Transaction(()))


@pytest.mark.parametrize("call", NOT_REPEATED)
async def test_what_is_not_safe_to_repeat_is_sent_once(call: Call) -> None:
    with pytest.raises(Unavailable, match="connection reset"):
        await call(servers_of(Channel(LOST)))


@pytest.mark.parametrize(
    ("first", "call", "expected"),
    [(LOST, APPLIED_ONCE[0], UnknownOutcome), (LOST, READS[0], NoPath), (NotConnected("a", "refused"), APPLIED_ONCE[0], NoPath)],
)
async def test_a_client_is_not_advised_to_repeat_what_may_have_been_done(first: RostraError, call: Call, expected: type) -> None:
    with pytest.raises(expected):
        await call(servers_of(Channel(first, NoPath())))


@pytest.mark.parametrize("call", WITHOUT_LEADER)
async def test_what_needs_no_leader_asks_each_server_once_and_is_not_held(call: Call) -> None:
    first, second = Channel(Unavailable("starting")), Channel(NotConnected("b", "refused"))
    with pytest.raises(Unavailable, match="starting"):
        await call(servers_of(first, second))
    assert (len(first.calls), len(second.calls)) == (1, 1)


@pytest.mark.parametrize(("hold_s", "limit_s"), [(1000.0, 1003.0), (0.5, 10.0)])
async def test_the_server_is_sent_the_hold_time_and_the_call_may_take_longer(hold_s: float, limit_s: float) -> None:
    channel = Channel()
    with pytest.raises(Reached):
        await CatalogClient(servers_of(channel, hold_s=hold_s)).get_servers(from_leader=False)
    assert [(header.timeout_ms, timeout) for header, timeout in channel.calls] == [(hold_s * 1000, limit_s)]


@in_virtual_time
async def test_a_refusal_after_a_lost_attempt_is_an_unknown_outcome() -> None:
    with pytest.raises(Overloaded):
        await KeyValueClient(servers_of(*[Channel(Overloaded())] * 2)).transact(Transaction(()))
    with pytest.raises(UnknownOutcome):
        await KeyValueClient(servers_of(*[Channel(LOST, Overloaded())] * 2)).transact(Transaction(()))


@pytest.mark.parametrize(("earlier", "expected"), [((), Refused), ((LOST,), UnknownOutcome)])
@in_virtual_time
async def test_a_write_that_a_full_store_refuses_is_not_repeated(earlier: tuple[RostraError, ...], expected: type) -> None:
    with pytest.raises(expected):
        await KeyValueClient(servers_of(Channel(*earlier, Refused("database space exceeded")))).transact(Transaction(()))


@pytest.mark.parametrize(
    ("reason", "count", "expected"), [(Reason.SILENT, 2, "second"), (Reason.BEHIND, 2, "first"), (Reason.SILENT, 1, "first")]
)
@in_virtual_time
async def test_what_needs_no_leader_leaves_a_silent_server_if_there_is_another(reason: Reason, count: int, expected: str) -> None:
    views = Views()
    views.upstreams = [Upstream(name, name) for name in ("first", "second")[:count]]
    connection = views.connection

    async def attempt(channel: Any, hold_s: float) -> Any:
        connection.close(reason)
        await asyncio.sleep(1.0)
        return channel

    servers = Servers(FixedUpstreams(views.upstreams), views, 7.0, random.Random(1))
    assert await servers.call_with_retries(attempt, RetryPolicy.AT_EACH_SERVER) == expected


@pytest.mark.parametrize("listed", [(), ("second",)])
@in_virtual_time
async def test_what_needs_no_leader_uses_the_catalog_of_the_views_although_gossip_has_failed_it(listed: tuple[str, ...]) -> None:
    views = Views()
    views.upstreams = [Upstream("first", "first")]

    async def attempt(channel: Any, hold_s: float) -> Any:
        return channel

    servers = Servers(FixedUpstreams([Upstream(name, name) for name in listed]), views, 7.0, random.Random(1))
    assert await servers.call_with_retries(attempt, RetryPolicy.AT_EACH_SERVER) == "first"


@in_virtual_time
async def test_an_agent_that_has_just_started_waits_for_its_first_catalog() -> None:
    views = Views()
    views.upstream = ""
    asyncio.get_running_loop().call_later(0.1, setattr, views, "upstream", "first")
    assert await servers_of(Channel(), views=views).connection() is views.connection
