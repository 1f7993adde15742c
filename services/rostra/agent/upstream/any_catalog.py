"""Calls a catalog from a process that has no views."""

from collections.abc import Awaitable, Callable
from typing import Any

from grpc import aio

from rostra.agent.context import ProcessContext
from rostra.common.model.members import MemberStatus
from rostra.common.model.servers import is_server, server_address
from rostra.common.role_clients.calls import try_in_turn
from rostra.errors import NoServers


async def call_catalog(process: ProcessContext, call: Callable[[aio.Channel], Awaitable[Any]]) -> Any:
    """Calls ``call`` with a channel to this node's catalog or, if it has none, to each server in gossip until one responds."""
    wiring, datacenter = process.wiring, process.identity.datacenter
    if wiring.reaches("catalog"):
        return await call(wiring.channel("catalog"))

    async def call_at(address: str) -> Any:
        async with wiring.connector.connect(address) as channel:
            return await call(channel)

    members, _ = await process.gossip().list_members("lan", MemberStatus.ALIVE)
    addresses = [server_address(member) for member in members if is_server(member.tags, datacenter)]
    return await try_in_turn(addresses, call_at, NoServers())
