"""Stops a ``grpc.aio`` server without using gRPC's own grace timer.

When that timer expires, gRPC cancels the calls without checking that the server still exists. If another ``stop`` has just destroyed the
server, the process crashes with SIGSEGV (grpcio 1.86). Servers that use threads are not affected.
"""

import asyncio
import math
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager

lazy from grpc import aio


@asynccontextmanager
async def draining(server: aio.Server) -> AsyncGenerator[asyncio.Task[None]]:
    """Refuses new calls, and cancels the remaining ones when the block ends or is cancelled. The block is the grace period.

    Yields a task that finishes when all connections have closed. Wait for it with ``asyncio.wait``, which does not cancel it."""
    drained = asyncio.create_task(server.stop(math.inf), name="drain the gRPC server")
    try:
        yield drained
    finally:
        stopped = asyncio.create_task(server.stop(None), name="stop the gRPC server")
        # Cancellation must not reach gRPC: it would cancel a future that every later stop of this server awaits.
        await asyncio.wait([drained, stopped])
    await asyncio.gather(drained, stopped)
