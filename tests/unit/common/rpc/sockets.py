"""Serves handlers on a unix socket."""

import contextlib
from collections.abc import AsyncGenerator
from pathlib import Path

from grpc import aio

from rostra.common.listener.grpc_listener import GrpcListener
from rostra.common.rpc.channels import connect
from rostra.common.rpc.handlers import Handlers


@contextlib.asynccontextmanager
async def channel_to(handlers: Handlers, directory: Path) -> AsyncGenerator[aio.Channel]:
    listener = GrpcListener("door", [f"unix:{directory}/d.sock"], handlers, {})
    await listener.start()
    try:
        async with connect(f"unix:{directory}/d.sock") as channel:
            yield channel
    finally:
        await listener.stop()
