"""The way from one server to the etcd in memory, with faults drawn from a seed. It keeps the promises of ``Members``, and no others."""

import asyncio
import contextlib
import math
from collections.abc import Callable
from dataclasses import dataclass
from random import Random
from typing import Any

from rostra.consensus.etcd.failures import Forbidden, OutOfSpace
from rostra.errors import NoLeader, Unavailable, UnknownOutcome
from rostra.etcd import wire_pb2 as wire

from .store import Store

MOVE_ON_S = 0.7


@dataclass
class Faults:
    """Probabilities, for each attempt."""

    lost_request: float = 0.0
    lost_response: float = 0.0
    late: float = 0.0
    """Carried out later, when nobody waits for the response any more."""
    late_s: tuple[float, float] = (0.0, 20.0)
    broken_watch: float = 0.0
    delay_s: float = 0.002


class Link:
    """Implements ``Access``."""

    def __init__(self, store: Store, rng: Random, faults: Faults | None = None) -> None:
        self.store = store
        self.rng = rng
        self.faults = faults or Faults()
        self.responded_at = -math.inf
        self.cut = False
        self.refusal = ""
        self.is_stuck = False
        self.may_write = True
        """As for a user whose role was changed. Leases need no right."""
        self.transactions = 0

    async def range(self, request: wire.RangeRequest, *, within_s: float = 7.0) -> wire.RangeResponse:
        return await self._ask(lambda: self.store.range(request), within_s, changes=False)

    async def txn(self, request: wire.TxnRequest, *, within_s: float = 7.0) -> wire.TxnResponse:
        self.transactions += 1
        if not self.may_write and not all(each.HasField("request_range") for each in request.success):
            await self._travel()
            self.refusal = "etcd rejected the request: permission denied"
            raise Forbidden(self.refusal)
        return await self._ask(lambda: self.store.txn(request), within_s)

    async def put(self, request: wire.PutRequest, *, within_s: float = 7.0) -> wire.PutResponse:
        operation = wire.TxnRequest(success=[wire.RequestOp(request_put=request)])
        return wire.PutResponse(header=(await self._ask(lambda: self.store.txn(operation), within_s)).header)

    async def compact(self, revision: int, *, within_s: float = 7.0) -> None:
        await self._ask(lambda: self.store.compact(revision), within_s)

    async def lease_grant(self, ttl_s: int, *, within_s: float = 7.0) -> int:
        return await self._ask(lambda: self.store.grant(ttl_s), within_s)

    async def lease_revoke(self, lease: int, *, within_s: float = 7.0) -> None:
        await self._ask(lambda: self.store.revoke(lease), within_s)

    async def lease_keep_alive(self, lease: int, *, within_s: float = 7.0) -> int:
        return await self._ask(lambda: self.store.keep_alive(lease), within_s, changes=False)

    def watch(self, request: wire.WatchCreateRequest) -> Watch:
        return Watch(self, request)

    async def _ask[Response](self, operation: Callable[[], Response], within_s: float, *, changes: bool = True) -> Response:
        loop = asyncio.get_running_loop()
        end, is_open = loop.time() + within_s, False
        while loop.time() < end:
            await self._travel()
            fate = self.rng.random()
            if self.cut or fate < self.faults.lost_request:
                await asyncio.sleep(MOVE_ON_S)
                continue
            fate -= self.faults.lost_request
            if changes and fate < self.faults.late:
                loop.call_later(self.rng.uniform(*self.faults.late_s), _quietly, operation)
                is_open = True
                await asyncio.sleep(MOVE_ON_S)
                continue
            fate -= self.faults.late
            try:
                response = operation()
            except Unavailable as error:
                if isinstance(error, OutOfSpace):
                    self.responded_at = loop.time()
                if is_open:
                    raise UnknownOutcome("an earlier attempt is open") from None
                raise
            if fate < self.faults.lost_response:
                is_open |= changes
                await asyncio.sleep(MOVE_ON_S)
                continue
            await self._travel()
            self.responded_at = loop.time()
            return response
        raise UnknownOutcome("etcd did not respond") if is_open else NoLeader

    async def _travel(self) -> None:
        await asyncio.sleep(self.rng.expovariate(1 / self.faults.delay_s))


class Watch:
    """Reports changes, after a delay. Breaks now and then."""

    def __init__(self, link: Link, request: wire.WatchCreateRequest) -> None:
        self._link = link
        self._request = request
        self._seen = request.start_revision - 1
        self._starts = link.store.starts
        self._wake = asyncio.Event()
        self._is_given_up = False

    async def __aenter__(self) -> Watch:
        self._link.store.on_change[self] = self._wake.set
        self._wake.set()
        return self

    async def __aexit__(self, *_: Any) -> None:
        self._link.store.on_change.pop(self, None)

    def give_up(self) -> None:
        self._is_given_up = True
        self._wake.set()

    async def read(self) -> wire.WatchResponse:
        while True:
            await self._wake.wait()
            await self._link._travel()
            self._wake.clear()
            store = self._link.store
            is_broken = self._is_given_up or self._link.cut or store.starts != self._starts
            if is_broken or self._link.rng.random() < self._link.faults.broken_watch:
                raise Unavailable("the watch broke")
            if events := store.events(self._request, self._seen):
                self._seen = store.revision
                return wire.WatchResponse(header=wire.Header(revision=self._seen), events=events)


def _quietly(operation: Callable[[], object]) -> None:
    with contextlib.suppress(Unavailable):
        operation()
