"""A gRPC server stops without a crash, whatever its calls and its callers do."""

import asyncio
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import grpc
import pytest
from grpc import aio

from rostra.common.listener import grpc_listener
from rostra.common.rpc.handlers import Handlers
from tests.support.waiting import until


class Stubborn:
    """A listener with one running call, whose handler ignores cancellation."""

    def __init__(self, socket: Path, kind: str) -> None:
        self.socket = socket
        self.released = asyncio.Event()
        self.handler: asyncio.Task[Any] | None = None
        self.call: Any = None
        method = getattr(grpc, f"{kind}_rpc_method_handler")(self._respond)
        self.listener = grpc_listener.GrpcListener("door", [f"unix:{socket}"], Handlers({"/test/Hang": method}), {})

    async def _respond(self, request: bytes, context: Any) -> bytes:
        self.handler = asyncio.current_task()
        while not self.released.is_set():
            with suppress(asyncio.CancelledError):
                await self.released.wait()
        return b"late"


@pytest.fixture(params=["unary_unary", "unary_stream"])
async def stubborn(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Stubborn]:
    monkeypatch.setattr(grpc_listener, "FINISH_S", 0.0)
    monkeypatch.setattr(grpc_listener, "STOP_GRACE_S", 0.0)
    server = Stubborn(tmp_path / "s", request.param)
    await server.listener.start()
    async with aio.insecure_channel(server.listener.addresses[0]) as channel:
        server.call = getattr(channel, request.param)("/test/Hang")(b"")
        await until(lambda: server.handler is not None)
        yield server
        server.released.set()
        assert server.handler is not None
        await asyncio.wait([server.handler])


@pytest.mark.ci
@pytest.mark.parametrize("owner", ["door", "application"])
def test_a_grace_period_that_expires_during_the_final_stop_does_not_crash(owner: str, tmp_path: Path) -> None:
    program = Path(__file__).with_name("stop_race.py")
    result = subprocess.run([sys.executable, program, owner, tmp_path / "s"], capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stderr


@pytest.mark.parametrize("callers", [1, 3])
async def test_a_handler_that_ignores_cancellation_does_not_block_the_stop(stubborn: Stubborn, callers: int) -> None:
    await asyncio.gather(*(stubborn.listener.stop() for _ in range(callers)))
    assert await stubborn.call.code() == grpc.StatusCode.UNAVAILABLE
    assert not stubborn.socket.exists()


@pytest.mark.ci
@pytest.mark.parametrize("iterations", range(1, 12))
async def test_a_cancelled_stop_closes_the_listener_and_can_be_repeated(stubborn: Stubborn, iterations: int) -> None:
    stopping = asyncio.create_task(stubborn.listener.stop())
    for _ in range(iterations):
        await asyncio.sleep(0)
    while stopping.cancel():
        await asyncio.wait([stopping], timeout=0)
    assert await stubborn.call.code() == grpc.StatusCode.UNAVAILABLE
    await until(lambda: not stubborn.socket.exists())  # a cancelled stop does not wait for the thread that closes the listener
    await stubborn.listener.stop()
