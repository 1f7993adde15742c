"""A program that expires every timer while a gRPC server stops, once at each event loop iteration around the final ``stop``.

Usage: ``stop_race.py listener|application SOCKET``. It runs in its own process, because the failure is a SIGSEGV."""

import asyncio
import math
import selectors
import sys
from typing import Any
from unittest.mock import patch

import grpc
from grpc import aio

from rostra.client.serving import grpc as serving
from rostra.common.listener import grpc_listener
from rostra.common.rpc.handlers import Handlers

GRACE_PERIODS: set[float | None] = set()
"""The arguments of all calls of gRPC's ``stop``."""


class Selector(selectors.DefaultSelector):
    """While ``is_slow``, each iteration waits for gRPC's threads, like that of a process that gets little CPU."""

    is_slow = False

    def select(self, timeout: float | None = None) -> Any:
        return super().select(0.02 if self.is_slow else timeout)


class Loop(asyncio.SelectorEventLoop):
    def __init__(self) -> None:
        self.selector = Selector()
        self.skipped_s = 0.0
        super().__init__(self.selector)

    def time(self) -> float:
        return super().time() + self.skipped_s


async def race(owner: str, address: str, iterations: int) -> None:
    loop: Any = asyncio.get_running_loop()
    called, draining = asyncio.Event(), asyncio.Event()

    async def hang(request: bytes, context: Any) -> None:
        called.set()
        await asyncio.Event().wait()

    handlers = Handlers({"/test/Hang": grpc.unary_stream_rpc_method_handler(hang)})
    listener = grpc_listener.GrpcListener("door", [address], handlers, {})
    await listener.start()
    server: Any = listener._servers[0]
    real_stop = server.stop

    async def stop(grace: float | None) -> None:
        GRACE_PERIODS.add(grace)
        draining.set()
        if grace is None and not loop.selector.is_slow:
            loop.selector.is_slow = True
            for _ in range(6):  # the first stop starts its timer
                await asyncio.sleep(0)
            loop.skipped_s += 7200
            for _ in range(iterations):
                await asyncio.sleep(0)
        await real_stop(grace)

    server.stop = stop
    async with aio.insecure_channel(address) as channel:
        call = channel.unary_stream("/test/Hang")(b"", wait_for_ready=True)
        await called.wait()
        if owner == "door":
            await listener.stop()
        else:
            with patch.object(serving, "Presence"), patch.object(serving, "SigtermDelay") as hold:
                await serving.registered(server, "web").__aenter__()
            _, on_sigterm = hold.call_args.args
            on_sigterm()
            await draining.wait()
            await server.stop(None)
        assert await call.code() != grpc.StatusCode.OK
    loop.selector.is_slow = False


if __name__ == "__main__":
    with asyncio.Runner(loop_factory=Loop) as runner, patch.object(grpc_listener, "STOP_GRACE_S", 0.0):
        for count in range(4):
            runner.run(race(sys.argv[1], f"unix:{sys.argv[2]}{count}", count))
    # The crash also depends on gRPC's threads. Its cause does not.
    assert not GRACE_PERIODS - {None, math.inf}, "a grace timer ran during a second stop"
