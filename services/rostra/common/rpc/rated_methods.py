"""The rate limits in front of the gRPC methods that count for them. Only doors have them: a call within the process belongs to a
request that was counted already, or to the process's own work."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator
from contextvars import ContextVar
from typing import Any, Final

import grpc

from rostra.common.rpc.caller import client_addresses
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.rates import Operation, Rates
from rostra.common.rpc.who_may_call import ROWS
from rostra.common.rpc.wrapping import behaviour_of, refuse, with_behaviour
from rostra.errors import Busy
from rostra.v1 import catalog_stream_pb2, common_pb2

OPERATIONS: Final = {path: row.operation for path, row in ROWS.items() if row.operation is not None}
WRITE_STREAM: Final = "/rostra.v1.CatalogStreamService/Write"
"""Its writes count one by one, in ``admit_write``."""
_OF_ANTI_ENTROPY: Final = ("register", "deregister", "group")

_DOOR: Final[ContextVar[tuple[Rates, bool] | None]] = ContextVar("rates of the door", default=None)


def with_rates(handlers: Handlers, rates: Rates, *, for_clients: bool) -> Handlers:
    """The same methods behind the limits. ``for_clients``: programs use this door, not other agents."""
    rated = Handlers(handlers.methods)
    for path in rated.methods.keys() & {*OPERATIONS, WRITE_STREAM}:
        rated.methods[path] = _rated(path, rated.methods[path], rates, for_clients)
    return rated


def admit_write(write: catalog_stream_pb2.Write) -> None:
    """Counts a write of the present Write stream. Raises ``Busy``. What an agent registers for no client is its anti-entropy. A stream
    that an agent passes on names its client."""
    door = _DOOR.get()
    if door is not None and door[0].is_on:
        rates, for_clients = door
        if for_clients or write.client or write.command.WhichOneof("kind") not in _OF_ANTI_ENTROPY or client_addresses()[1]:
            rates.admit(Operation.WRITE, of_own_client=for_clients)


def _rated(path: str, handler: Any, rates: Rates, for_clients: bool) -> grpc.RpcMethodHandler[Any, Any]:
    behaviour = behaviour_of(handler)

    async def admit(request: Any, context: Any) -> None:
        operation = OPERATIONS[path]
        try:
            rates.admit(
                Operation.STALE_READ if operation is Operation.READ and _is_stale(request) else operation, of_own_client=for_clients
            )
        except Busy as error:
            await refuse(path, error, context)

    async def unary(request: Any, context: Any) -> Any:
        if rates.is_on:
            await admit(request, context)
        return await behaviour(request, context)

    async def stream(request: Any, context: Any) -> AsyncIterator[Any]:
        if path == WRITE_STREAM:
            _DOOR.set((rates, for_clients))
        elif rates.is_on:
            await admit(request, context)
        async with contextlib.aclosing(behaviour(request, context)) as messages:
            async for message in messages:
                yield message

    return with_behaviour(handler, unary, stream)


def _is_stale(request: Any) -> bool:
    return getattr(getattr(request, "options", request), "consistency", None) == common_pb2.CONSISTENCY_STALE
