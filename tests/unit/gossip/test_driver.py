"""Streams whose peer disconnects or stalls."""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from socket import socketpair
from unittest.mock import patch

import uvloop
from msgspec import structs

from rostra.gossip.driver import Driver

from .running_pools import QUICK, Pools


@asynccontextmanager
async def connected(stream_timeout_s: float) -> AsyncGenerator[tuple[Driver, asyncio.StreamReader, asyncio.StreamWriter]]:
    """Yields the driver of a running pool, and a stream whose peer never reads."""
    pools = Pools()
    pool = await pools.start("a", timing=structs.replace(QUICK, stream_timeout_s=stream_timeout_s))
    ours, theirs = socketpair()
    reader, writer = await asyncio.open_connection(sock=ours)
    try:
        yield pool._driver, reader, writer
    finally:
        writer.transport.abort()
        theirs.close()
        await pools.stop(pool)


def test_a_connection_that_is_lost_while_its_request_is_decoded_is_only_counted() -> None:
    async def run() -> None:
        async with connected(stream_timeout_s=60.0) as (driver, reader, writer):
            writer.transport.abort()
            await writer.wait_closed()
            with patch.object(driver, "_handle_request", return_value=b"state"):
                await driver._serve(reader, writer)
            assert driver.counters["streams_broken"] == 1

    uvloop.run(run())


def test_a_response_that_is_not_read_in_time_is_discarded() -> None:
    async def run() -> None:
        async with connected(stream_timeout_s=0.01) as (driver, reader, writer):
            with patch.object(driver, "_handle_request", return_value=bytes(4 << 20)):
                await driver._serve(reader, writer)
            driver._close_inbound(writer)
            await asyncio.wait_for(writer.wait_closed(), 10)

    uvloop.run(run())
