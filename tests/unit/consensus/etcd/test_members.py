"""What a caller receives when attempts end differently. Real clusters are in ``tests/process/etcd``."""

import asyncio
import contextlib
import gc
import random
import socket
from collections.abc import Awaitable, Callable, Mapping

import grpc
import pytest
from grpc import aio

from rostra.consensus.etcd import members as module
from rostra.consensus.etcd.access import connect_member
from rostra.consensus.etcd.failures import Forbidden, OutOfSpace
from rostra.consensus.etcd.login import LOGIN_TIMEOUT_S, Login
from rostra.consensus.etcd.members import Members
from rostra.errors import NoLeader, Unavailable, UnknownOutcome
from rostra.etcd.wire_pb2 import AuthenticateResponse, PutRequest, PutResponse, RangeRequest, WatchCreateRequest
from tests.support.virtual_time import in_virtual_time

FULL = (grpc.StatusCode.RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded")
DENIED = (grpc.StatusCode.PERMISSION_DENIED, "etcdserver: permission denied")
TOO_LARGE_HERE = (grpc.StatusCode.RESOURCE_EXHAUSTED, "Received message larger than max")
LOST = (grpc.StatusCode.UNAVAILABLE, "Socket closed")
NO_LEADER = (grpc.StatusCode.UNAVAILABLE, "etcdserver: no leader")
NOT_REACHED = (grpc.StatusCode.UNAVAILABLE, "failed to connect to all addresses; last error: refused")

type Response = Callable[[], Awaitable[PutResponse]]


class Channel:
    """A member whose calls all end in the same way."""

    def __init__(self, response: Response) -> None:
        self._response = response

    def unary_unary(self, *_: object, **__: object) -> Callable[..., Awaitable[PutResponse]]:
        return lambda *_, **__: self._response()


def members(**responses: Response) -> Members:
    by_name: Mapping[str, Response] = responses
    return Members(list(by_name), lambda name: Channel(by_name[name]), rng=random.Random(1))


async def succeeds() -> PutResponse:
    return PutResponse()


async def hangs() -> PutResponse:
    return await asyncio.get_running_loop().create_future()


def fails(code: grpc.StatusCode, text: str) -> Response:
    async def fail() -> PutResponse:
        raise aio.AioRpcError(code, aio.Metadata(), aio.Metadata(), text)

    return fail


@pytest.mark.parametrize(("failure", "error"), [(FULL, OutOfSpace), (DENIED, Forbidden)])
async def test_a_refusal_is_reported_immediately(failure: tuple, error: type[Exception]) -> None:
    with pytest.raises(error):
        await members(a=fails(*failure), b=succeeds).put(PutRequest())


@pytest.mark.parametrize("failure", [FULL, (grpc.StatusCode.FAILED_PRECONDITION, "etcdserver: an error of a later version")])
@in_virtual_time
async def test_only_errors_that_are_known_to_come_before_any_change_are_refusals(failure: tuple) -> None:
    with pytest.raises(UnknownOutcome):
        await members(a=fails(*failure)).put(PutRequest())


async def test_a_member_that_refuses_to_report_its_state_is_not_taken_for_a_silent_one() -> None:
    with pytest.raises(Forbidden):
        await members(a=fails(*DENIED)).status("a")


@pytest.mark.ci
@pytest.mark.parametrize("first", [hangs, fails(*LOST), fails(*TOO_LARGE_HERE)])
async def test_a_refusal_proves_nothing_if_an_earlier_attempt_may_have_been_carried_out(first: Response) -> None:
    with pytest.raises(UnknownOutcome, match="a retry: mvcc: database space exceeded"):
        await members(a=first, b=fails(*FULL)).put(PutRequest())


@pytest.mark.parametrize("first", [fails(*NOT_REACHED), fails(*NO_LEADER)])
async def test_a_refusal_counts_if_earlier_attempts_did_nothing(first: Response) -> None:
    with pytest.raises(OutOfSpace):
        await members(a=first, b=fails(*FULL)).put(PutRequest())


@pytest.mark.parametrize(("failure", "error"), [(LOST, UnknownOutcome), (NO_LEADER, NoLeader), (NOT_REACHED, NoLeader)])
async def test_the_outcome_is_unknown_only_if_an_attempt_may_have_been_carried_out(failure: tuple, error: type[Exception]) -> None:
    with pytest.raises(error):
        await members(a=fails(*failure), b=fails(*failure)).put(PutRequest(), within_s=0.1)


@in_virtual_time
async def test_a_read_has_no_unknown_outcome() -> None:
    with pytest.raises(NoLeader):
        await members(a=hangs, b=fails(*LOST)).range(RangeRequest(), within_s=module.FAILOVER_S + 0.2)


@in_virtual_time
async def test_the_first_attempt_counts_if_its_answer_comes_late() -> None:
    async def is_slow() -> PutResponse:
        await asyncio.sleep(module.FAILOVER_S + 0.1)
        return PutResponse()

    await members(a=is_slow, b=hangs).put(PutRequest(), within_s=5.0)


@in_virtual_time
async def test_a_large_request_is_not_sent_twice_while_it_is_on_its_way() -> None:
    async def is_slow() -> PutResponse:
        await asyncio.sleep(3)
        return PutResponse()

    await members(a=is_slow, b=fails(*DENIED)).put(PutRequest(value=bytes(8 << 20)))


class SlowLogin:
    """A member that takes the name in a certificate for the user, and is slow to check a password."""

    logins = 0

    def unary_unary(self, path: str, **_: object) -> Callable[..., Awaitable[object]]:
        async def call(request: object, metadata: tuple, timeout: float) -> object:
            if not path.endswith("Authenticate"):
                return await (succeeds if ("token", "t") in metadata else fails(*DENIED))()
            self.logins += 1
            await asyncio.sleep(min(timeout, 1.5 * LOGIN_TIMEOUT_S))
            return (
                AuthenticateResponse(token="t") if timeout > LOGIN_TIMEOUT_S else await fails(grpc.StatusCode.DEADLINE_EXCEEDED, "late")()
            )

        return call


@in_virtual_time
async def test_a_slow_login_gets_more_time_and_outlasts_its_callers() -> None:
    member = SlowLogin()
    etcd = Members(["a"], lambda _: member, Login("rostra", "word"))
    for _ in range(6):
        with contextlib.suppress(Unavailable):
            await etcd.put(PutRequest(), within_s=1.0)
    await etcd.put(PutRequest(), within_s=1.0)
    assert member.logins == 2


@pytest.mark.parametrize(("end", "error"), [("give_up", Unavailable), ("cancel", asyncio.CancelledError)])
async def test_a_watch_that_hangs_as_it_begins_ends_like_a_broken_one_unless_its_task_is_cancelled(end: str, error: type) -> None:
    with socket.create_server(("127.0.0.1", 0)) as hangs:
        one = Members([f"127.0.0.1:{hangs.getsockname()[1]}"], connect_member)
        watch = one.watch(WatchCreateRequest())
        beginning = asyncio.create_task(watch.__aenter__())
        await asyncio.sleep(0)
        (watch.give_up if end == "give_up" else beginning.cancel)()
        with pytest.raises(error):
            await beginning
        await one.close()


async def test_a_watch_can_be_given_up_again_while_it_ends() -> None:
    """A read, a write and the renewal of the lease may each find a reason."""
    with socket.create_server(("127.0.0.1", 0)) as hangs:
        one = Members([f"127.0.0.1:{hangs.getsockname()[1]}"], connect_member)
        watch = one.watch(WatchCreateRequest())
        beginning = asyncio.create_task(watch.__aenter__())
        while not beginning.done():
            await asyncio.sleep(0)
            watch.give_up()
        assert isinstance(beginning.exception(), Unavailable)
        await one.close()


@in_virtual_time
async def test_an_attempt_that_fails_while_the_call_ends_leaves_no_traceback(caplog: pytest.LogCaptureFixture) -> None:
    ends = asyncio.Event()

    async def fails_then() -> PutResponse:
        await ends.wait()
        return await fails(*LOST)()

    async def succeeds_then() -> PutResponse:
        ends.set()
        await asyncio.sleep(0)
        return PutResponse()

    for _ in range(20):  # the order of a set of tasks is not known
        ends.clear()
        await members(a=fails_then, b=succeeds_then).put(PutRequest())
    ends.clear()
    call = asyncio.ensure_future(members(a=fails_then).put(PutRequest()))
    await asyncio.sleep(0.1)
    ends.set()
    call.cancel()
    await asyncio.wait([call])
    del call
    gc.collect()
    assert "never retrieved" not in caplog.text


@in_virtual_time
async def test_a_server_is_stuck_from_a_call_about_keys_without_an_answer_until_one_with_an_answer() -> None:
    responses = [hangs]
    etcd = members(a=lambda: responses[0]())
    with pytest.raises(UnknownOutcome):
        await etcd.put(PutRequest())
    assert etcd.is_stuck
    responses[0] = succeeds
    await etcd.put(PutRequest())
    assert not etcd.is_stuck
