"""Sends calls to an etcd cluster, and fails over to the next member when one does not respond.

Each member has its own channel, and this module chooses among them. A single gRPC channel with all addresses would stay with a member that
hangs (measured: 12 s without a response).
"""

import asyncio
import math
import random
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any, Final

from google.protobuf.message import Message
from grpc import aio

from rostra.common.loop.back_off import BackOff
from rostra.common.rpc.hold_time import HOLD_S
from rostra.consensus.etcd import methods
from rostra.consensus.etcd.failures import Declined, Failure, FailureKind, Forbidden, OutOfSpace
from rostra.consensus.etcd.login import Login
from rostra.consensus.etcd.member import Member
from rostra.consensus.etcd.methods import Method
from rostra.consensus.etcd.watching import Watch
from rostra.errors import NoLeader, Unavailable, UnknownOutcome
from rostra.etcd import wire_pb2

FAILOVER_S: Final = 0.7
"""How long to wait for a member before the request is also sent to the next one. The first attempt stays open: if etcd is only slow, its
response may still arrive first."""
BYTES_PER_S: Final = 2 << 20
"""A large request gets extra time before failover, at this rate. Duplicates of it would only slow etcd down further."""
STATUS_TIMEOUT_S: Final = 1.0

type Send[Response: Message] = Callable[[Member, float, str], Awaitable[Response]]
"""Sends a request to the member once: with a timeout in seconds, and a token."""


class Members:
    """The client for an etcd cluster. Calls start at the first endpoint, and stay with a member as long as it responds.

    A call is retried at the next member until ``within_s`` has passed. So a request that changes something **may be applied more than
    once**, and must be idempotent. Every method raises

    - ``Declined``, or a subclass: etcd did nothing, and gives the reason
    - ``OutOfSpace``: the database is full; the request is no longer in progress, and may have been applied
    - ``NoLeader``: no member handled the request in time, and nothing was done
    - ``UnknownOutcome``, only for a request that changes something: an attempt may have been applied, or may still be
    """

    def __init__(
        self, endpoints: Sequence[str], connect: Callable[[str], aio.Channel], login: Login | None = None, rng: random.Random | None = None
    ) -> None:
        """``connect`` opens a channel to HOST:PORT (``access.connect_member``)."""
        self._members = [Member(endpoint, connect) for endpoint in endpoints]
        self._current = 0
        self._login = login or Login()
        self._rng = rng or random.Random()
        self.responded_at = -math.inf
        """When etcd last responded, by the clock of the event loop."""
        self.refusal = ""
        """The reason why etcd rejected this server's user, or an empty string. It stays set until a caller clears it."""
        self.is_stuck = False
        """Whether a key request timed out after the full default timeout (``HOLD_S``), and etcd has responded to no key request since. Such
        an etcd may still renew leases."""
        self._key_responses = 0
        """The number of key requests (range, put, txn) to which etcd has responded."""
        self.is_full = False
        """Whether etcd has rejected a request for lack of space since it last granted a lease."""

    @property
    def endpoints(self) -> Sequence[str]:
        """All members, as HOST:PORT."""
        return [member.endpoint for member in self._members]

    @property
    def current(self) -> str:
        """The member that gets the next request."""
        return self._members[self._current].endpoint

    async def close(self) -> None:
        """Closes the channels."""
        await asyncio.gather(*(member.close() for member in self._members))

    def reconnect(self, connect: Callable[[str], aio.Channel]) -> None:
        """Sends further calls over new channels. Watches break; other open calls finish on the old channels."""
        for member in self._members:
            member.reconnect(connect)

    async def range(self, request: wire_pb2.RangeRequest, *, within_s: float = HOLD_S) -> wire_pb2.RangeResponse:
        """Reads keys."""
        return await self._request_keys(methods.RANGE, request, within_s)

    async def txn(self, request: wire_pb2.TxnRequest, *, within_s: float = HOLD_S) -> wire_pb2.TxnResponse:
        """Executes a transaction (``methods.transaction``)."""
        return await self._request_keys(methods.TXN, request, within_s)

    async def put(self, request: wire_pb2.PutRequest, *, within_s: float = HOLD_S) -> wire_pb2.PutResponse:
        """Writes a key."""
        return await self._request_keys(methods.PUT, request, within_s)

    async def compact(self, revision: int, *, within_s: float = HOLD_S) -> None:
        """Discards the history of the whole etcd cluster before this revision. Raises ``Compacted`` if that was done before."""
        await self._request(methods.COMPACT, wire_pb2.CompactionRequest(revision=revision), within_s)

    async def lease_grant(self, ttl_s: int, *, within_s: float = HOLD_S) -> int:
        """Creates a lease and returns its ID. If a response is lost, a second lease may be created, which expires unused."""
        lease = (await self._request(methods.LEASE_GRANT, wire_pb2.LeaseGrantRequest(ttl=ttl_s), within_s)).id
        self.is_full = False
        return lease

    async def lease_revoke(self, lease: int, *, within_s: float = HOLD_S) -> None:
        """Revokes a lease, and deletes its keys. Raises ``Declined`` if it does not exist."""
        await self._request(methods.LEASE_REVOKE, wire_pb2.LeaseRevokeRequest(id=lease), within_s)

    async def lease_keep_alive(self, lease: int, *, within_s: float = HOLD_S) -> int:
        """Renews a lease. Returns its TTL in seconds, or 0 if the lease has already expired."""
        return (await self._send_with_retries(partial(_keep_alive, lease), within_s, changes=False)).ttl

    def watch(self, request: wire_pb2.WatchCreateRequest) -> Watch:
        """Returns a watch on the current member: ``async with members.watch(…) as watch: await watch.read()``. The watch breaks when calls
        fail over to another member."""
        return self._members[self._current].watch(request, self._login.token)

    async def status(self, endpoint: str) -> wire_pb2.StatusResponse:
        """Returns the status of one member. Raises ``Declined`` if the member refuses the request, and ``Unavailable`` if it does not
        respond."""
        member = next(member for member in self._members if member.endpoint == endpoint)
        try:
            return await self._send_authenticated(
                partial(_send_request, methods.STATUS, wire_pb2.StatusRequest()), member, STATUS_TIMEOUT_S
            )
        except Failure as failure:
            if failure.is_wrong_login:
                self.refusal = str(failure.error())
            raise failure.error() if failure.is_final else Unavailable(f"{endpoint} is not responding: {failure}") from None

    async def _request[Request: Message, Response: Message](
        self, method: Method[Request, Response], request: Request, within_s: float
    ) -> Response:
        failover_s = FAILOVER_S + request.ByteSize() / BYTES_PER_S
        return await self._send_with_retries(
            partial(_send_request, method, request), within_s, changes=method.changes, failover_s=failover_s
        )

    async def _request_keys[Request: Message, Response: Message](
        self, method: Method[Request, Response], request: Request, within_s: float
    ) -> Response:
        """Sends a key request, and updates ``is_stuck`` and ``refusal``. Key requests need the login, so only they show whether this server
        can use etcd."""
        responses = self._key_responses
        try:
            response = await self._request(method, request, within_s)
        except (Declined, OutOfSpace) as error:
            self._key_responses, self.is_stuck = self._key_responses + 1, False
            if isinstance(error, Forbidden):
                self.refusal = str(error)
            raise
        except Unavailable:
            self.is_stuck |= within_s >= HOLD_S and responses == self._key_responses
            raise
        self._key_responses, self.is_stuck = self._key_responses + 1, False
        return response

    async def _send_with_retries[Response: Message](
        self, send: Send[Response], within_s: float, *, changes: bool, failover_s: float = FAILOVER_S
    ) -> Response:
        """Returns the first successful response. The next attempt starts when one fails, or has no response for ``failover_s``. ``changes``
        is whether the request modifies etcd."""
        clock = asyncio.get_running_loop().time
        deadline = clock() + within_s
        running: set[asyncio.Task[Response]] = set()
        pause, failures, may_be_applied, reason = BackOff(self._rng), 0, False, "no response"
        try:
            while (left_s := deadline - clock()) > 0:
                member = self._members[self._current]
                running.add(asyncio.create_task(self._attempt(send, member, left_s), name="etcd: request"))
                done, running = await asyncio.wait(running, timeout=min(failover_s, left_s), return_when=asyncio.FIRST_COMPLETED)
                if not done:
                    self._fail_over(member, "no response")
                    self._login.renew_if_suspect(self._members[self._current])
                if succeeded := [task for task in done if task.exception() is None]:  # asyncio logs exceptions that were never retrieved
                    return succeeded[0].result()
                found = [_failure(task) for task in done]
                may_be_applied |= changes and any(failure.kind is FailureKind.MAYBE_PENDING for failure in found)
                for failure in found:
                    failures, reason = failures + 1, str(failure)
                    # A final failure is one that a retry would repeat. It says nothing about another attempt, which may have been applied.
                    if failure.is_final and (may_be_applied or (changes and running)):
                        raise UnknownOutcome(f"etcd rejected a retry: {reason}")
                    if failure.is_final:
                        raise failure.error()
                if done and failures >= len(self._members):
                    await asyncio.sleep(pause.next_delay_s())
            if may_be_applied or (changes and running):
                raise UnknownOutcome(f"etcd did not respond in time: {reason}")
            raise NoLeader(f"No cluster leader: etcd did not respond in time: {reason}")
        finally:
            for task in running:
                task.cancel()
            await asyncio.gather(*running, return_exceptions=True)

    async def _attempt[Response: Message](self, send: Send[Response], member: Member, timeout_s: float) -> Response:
        """Makes one attempt. If the member fails, the next attempt goes to another member."""
        try:
            response = await self._send_authenticated(send, member, timeout_s)
        except Failure as failure:
            if failure.kind is FailureKind.MAYBE_APPLIED:
                self.responded_at, self.is_full = asyncio.get_running_loop().time(), True
            elif failure.kind in (FailureKind.NOT_DONE, FailureKind.MAYBE_PENDING):
                self._fail_over(member, str(failure))
            raise
        self.responded_at = asyncio.get_running_loop().time()
        member.record_response()
        return response

    async def _send_authenticated[Response: Message](self, send: Send[Response], member: Member, timeout_s: float) -> Response:
        """Sends the request. If etcd rejects the token, logs in and sends the request again."""
        token = self._login.token
        try:
            return await send(member, timeout_s, token)
        except Failure as failure:
            if not self._login.may_fix(failure, token):
                raise
        await self._login.renew(token, member)
        return await send(member, timeout_s, self._login.token)

    def _fail_over(self, member: Member, reason: str) -> None:
        """Records the failure of ``member``, and switches to the next member if ``member`` is still the current one."""
        member.record_failure(reason)
        if member is self._members[self._current]:
            self._current = (self._current + 1) % len(self._members)


def _failure(task: asyncio.Task[Any]) -> Failure:
    """Returns the ``Failure`` of an attempt. Raises any other exception, because that is a bug."""
    error = task.exception()
    if not isinstance(error, Failure):
        raise error or AssertionError("the attempt did not fail")
    return error


async def _send_request[Request: Message, Response: Message](
    method: Method[Request, Response], request: Request, member: Member, timeout_s: float, token: str
) -> Response:
    return await member.send(method, request, timeout_s, token)


async def _keep_alive(lease: int, member: Member, timeout_s: float, token: str) -> wire_pb2.LeaseKeepAliveResponse:
    return await member.keep_alive(lease, timeout_s, token)
