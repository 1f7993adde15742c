"""Serves the requests (*rounds*) of one ReadIndex stream. Each gets its response as soon as its read index is known.

The first attempt only adds a callback to the engine's read batch. Without its own task and timer, a round takes half as many iterations of
the event loop. If the first attempt fails, because there is no leader yet or a response was lost, a task retries until the round times out.
"""

import asyncio

from rostra.common.loop.deadlines import Deadlines
from rostra.common.rpc.hold_time import HOLD_S
from rostra.common.rpc.status import detail_from_error
from rostra.consensus.core.model import ReadMode
from rostra.consensus.service.engine import Engine
from rostra.consensus.service.responses import Responses
from rostra.errors import RostraError
from rostra.v1 import common_pb2, consensus_pb2


class ReadRounds:
    """Serves read rounds. The caller must reserve a slot in ``responses`` before each ``start``."""

    def __init__(self, engine: Engine, responses: Responses[consensus_pb2.ReadIndexResponse]) -> None:
        self._engine = engine
        self._responses = responses
        self._deadlines: Deadlines[asyncio.Future[int]] = Deadlines(engine.forget_read)
        self._closed = False

    def start(self, request: consensus_pb2.ReadRound) -> None:
        """Starts a round, whose response is sent when its index is known or it times out."""
        now, timeout_s = asyncio.get_running_loop().time(), request.timeout_ms / 1000 or HOLD_S
        try:
            batch = self._engine.join_read(mode_of(request))
        except RostraError as error:
            self._responses.respond(_result(request, 0, error))
            return
        batch.add_done_callback(lambda batch: self._on_done(request, batch, now + timeout_s))
        self._deadlines.add(batch, now + min(timeout_s, self._engine.read_attempt_s))

    def close(self) -> None:
        """Drops all pending rounds, because the stream has closed."""
        self._closed = True
        self._deadlines.clear()

    def _on_done(self, request: consensus_pb2.ReadRound, batch: asyncio.Future[int], until: float) -> None:
        self._deadlines.discard(batch)
        if self._closed:
            return
        if index := batch.result():
            self._responses.respond(_result(request, index))
        else:
            self._responses.start(self._try_again(request, until))

    async def _try_again(self, request: consensus_pb2.ReadRound, until: float) -> consensus_pb2.ReadIndexResponse:
        timeout_s = until - asyncio.get_running_loop().time()
        try:
            index = await self._engine.read_index(mode_of(request), timeout_s=timeout_s)
        except RostraError as error:
            return _result(request, 0, error)
        return _result(request, index)


def mode_of(request: consensus_pb2.ReadRound | consensus_pb2.GetReadIndexRequest) -> ReadMode:
    """Returns how the leader must confirm its leadership for this request: by quorum, or by its lease."""
    return ReadMode.QUORUM if request.consistency == common_pb2.CONSISTENCY_CONSISTENT else ReadMode.LEASE


def _result(request: consensus_pb2.ReadRound, index: int, error: RostraError | None = None) -> consensus_pb2.ReadIndexResponse:
    detail = None if error is None else detail_from_error(error)
    return consensus_pb2.ReadIndexResponse(result=consensus_pb2.ReadRoundResult(round=request.round, index=index, error=detail))
