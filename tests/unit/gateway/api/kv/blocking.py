"""Starts and completes blocking KV queries."""

import asyncio

from tests.support.waiting import until

from ...conftest import Connection, Response, World


async def parked(world: World, target: str, count: int = 1) -> Connection:
    connection = await world.connect()
    connection.send("GET", target)
    await until(lambda: world.blocked == count)
    return connection


async def answered(connection: Connection) -> Response:
    return await asyncio.wait_for(connection.receive(), 60)
