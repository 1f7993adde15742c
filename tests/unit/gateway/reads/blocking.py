"""Starts blocking queries, and checks that they still wait."""

import asyncio

from tests.support.waiting import until

from ..conftest import Connection, World


async def block(world: World, target: str) -> Connection:
    """A query that is parked."""
    parked = world.blocked
    connection = await world.connect()
    connection.send("GET", target)
    await until(lambda: world.blocked > parked)
    return connection


async def still_blocked(connection: Connection) -> bool:
    for _ in range(20):
        await asyncio.sleep(0)
    return not connection.reader._buffer
