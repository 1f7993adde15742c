"""Wraps a listener's gRPC methods with the rate limits and the write queue of the process.

Only listeners apply them. A call within the process belongs either to a request that was already counted, or to the process's own work.

The write queue limits how many client writes are in progress, and refuses those that would finish too late. In a write, ``client`` is the
address of the HTTP client for which an agent sends it. The second result of ``client_addresses`` is the agent that forwarded the current
call, if any.
"""

import contextlib
from collections.abc import AsyncIterator
from contextvars import ContextVar
from typing import Any, Final

import grpc
from google.protobuf.message import DecodeError

from rostra.common.listener.rates import Operation, Rates
from rostra.common.listener.who_may_call import ROWS
from rostra.common.listener.write_queue import WriteQueue
from rostra.common.rpc.caller import client_addresses
from rostra.common.rpc.handlers import Handlers, undecoded
from rostra.common.rpc.wrapping import behaviour_of, refuse, with_behaviour
from rostra.errors import Busy
from rostra.v1 import catalog_pb2, catalog_stream_pb2, common_pb2

OPERATIONS: Final = {path: row.operation for path, row in ROWS.items() if row.operation is not None}
WRITE_STREAM: Final = "/rostra.v1.CatalogStreamService/Write"
"""The stream on which a hub sends its writes. They are counted one by one, in ``admit_write``."""
_ANTI_ENTROPY_COMMANDS: Final = ("register", "deregister", "group")
QUEUED: Final = frozenset(
    f"/rostra.v1.{service}/{method}"
    for service, methods in {
        "AgentlessService": ("ChangeVirtualNode",),
        "CatalogService": ("Register", "Deregister"),
        "KeyValueService": ("PutKey", "DeleteKeys", "Transact"),
        "SessionService": ("CreateSession", "DestroySession"),
    }.items()
    for method in methods
)
"""The methods that use the write queue. ACL writes do not, so that an operator can revoke the token that causes an overload."""
_ONLY_HEADER: Final = catalog_pb2.GetAutopilotRequest
"""A message with only a header field, which is used to decode just the header of any other request."""

_LISTENER: Final[ContextVar[tuple[Rates, bool] | None]] = ContextVar("rates of the listener", default=None)
"""While a Write stream is served: the limits of its listener, and whether applications use that listener."""


def with_rates(handlers: Handlers, rates: Rates, *, for_clients: bool) -> Handlers:
    """Returns the methods wrapped with the limits. ``for_clients`` means that applications use this listener, not other agents."""
    rated = Handlers(handlers.methods)
    for path in rated.methods.keys() & {*OPERATIONS, WRITE_STREAM}:
        rated.methods[path] = _rate_limited(path, rated.methods[path], rates, for_clients)
    return rated


def admit_write(write: catalog_stream_pb2.Write) -> None:
    """Counts a write on the current Write stream against the rate limit. Raises ``Busy``.

    A registration that an agent sends on behalf of no client is its anti-entropy, and is not counted. A stream that an agent forwards names
    its client.
    """
    listener = _LISTENER.get()
    if listener is not None and listener[0].is_on:
        rates, for_clients = listener
        if for_clients or write.client or write.command.WhichOneof("kind") not in _ANTI_ENTROPY_COMMANDS or client_addresses()[1]:
            rates.admit(Operation.WRITE, is_direct_client=for_clients)


def queue_for(write: catalog_stream_pb2.Write) -> WriteQueue | None:
    """Returns the queue for a write of the current Write stream. An agent's own writes, such as health updates, have none."""
    listener = _LISTENER.get()
    if listener is not None and (write.client or is_client_stream()):
        return listener[0].writes
    return None


def is_client_stream() -> bool:
    """Whether an application has opened the current Write stream, directly or through an agent."""
    listener = _LISTENER.get()
    return listener is not None and (listener[1] or bool(client_addresses()[1]))


def _size_and_datacenter(request: Any) -> tuple[int, str]:
    data = undecoded(request)
    if data is None:
        return request.ByteSize(), request.header.datacenter
    try:
        return len(data), _ONLY_HEADER.FromString(data).header.datacenter
    except DecodeError:  # the method reports it
        return len(data), ""


def _rate_limited(path: str, handler: Any, rates: Rates, for_clients: bool) -> grpc.RpcMethodHandler[Any, Any]:
    behaviour = behaviour_of(handler)

    async def admit(request: Any, context: Any) -> None:
        operation = OPERATIONS[path]
        try:
            rates.admit(
                Operation.STALE_READ if operation is Operation.READ and _is_stale(request) else operation, is_direct_client=for_clients
            )
        except Busy as error:
            await refuse(path, error, context)

    async def unary(request: Any, context: Any) -> Any:
        if rates.is_on:
            await admit(request, context)
        return await behaviour(request, context)

    async def queued(request: Any, context: Any) -> Any:
        size, datacenter = _size_and_datacenter(request)
        if not rates.writes.covers(datacenter):
            return await unary(request, context)
        if rates.is_on:
            await admit(request, context)
        try:
            if not rates.writes.try_start(size):
                await rates.writes.wait(size)
        except Busy as error:
            del request  # gRPC keeps the error with this frame until the next garbage collection, which must not keep the request in memory
            return await refuse(path, error, context)
        try:
            return await behaviour(request, context)
        finally:
            del request
            rates.writes.finish(size)

    async def stream(request: Any, context: Any) -> AsyncIterator[Any]:
        if path == WRITE_STREAM:
            _LISTENER.set((rates, for_clients))
        elif rates.is_on:
            await admit(request, context)
        async with contextlib.aclosing(behaviour(request, context)) as messages:
            async for message in messages:
                yield message

    return with_behaviour(handler, queued if path in QUEUED else unary, stream)


def _is_stale(request: Any) -> bool:
    return getattr(getattr(request, "options", request), "consistency", None) == common_pb2.CONSISTENCY_STALE
