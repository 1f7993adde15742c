"""Applies the access rules of the HTTP API to the gRPC port, if the configuration does not mention that port
(docs/design/channels.md#the-default-grpc-port). Each call is checked as its *counterparts*, the equivalent HTTP requests, would be."""

import asyncio
from collections.abc import AsyncIterator, Iterable
from contextlib import aclosing
from ipaddress import ip_address, ip_network
from typing import Any, Final

import grpc
from google.protobuf import descriptor_pool, message_factory
from google.protobuf.message import DecodeError

from rostra.common.loop.time_slices import in_slices
from rostra.common.rpc.caller import peer_address
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.wrapping import behaviour_of, refuse, until_refused, with_behaviour
from rostra.errors import BadRequest, PermissionDenied, RostraError
from rostra.gateway.grpc_port.http_counterparts import COUNTERPARTS, UNKNOWN
from rostra.gateway.settings import GrpcSettings

EXPLANATION: Final = "the gRPC port uses the access rules of the HTTP API"


def with_http_rules(handlers: Handlers, settings: GrpcSettings) -> Handlers:
    """Wraps the methods so that they check the rules first. If there are no rules, returns them unchanged."""
    if not (settings.block_endpoints or settings.allow_write_from or settings.refuses_ipv4):
        return handlers
    rules = _Rules(settings)
    return Handlers({path: _with_rules(path, handler, rules) for path, handler in handlers.methods.items()})


class _Rules:
    def __init__(self, settings: GrpcSettings) -> None:
        self._blocked = settings.block_endpoints
        self._writers = [ip_network(network) for network in settings.allow_write_from]
        self._refuses_ipv4 = settings.refuses_ipv4

    async def check(self, counterparts: Iterable[str], peer: str) -> None:
        """Raises ``PermissionDenied`` if HTTP would refuse one of these requests. ``peer`` is ``HOST:PORT`` of the client."""
        client = ip_address(peer.rpartition(":")[0].strip("[]"))
        if self._refuses_ipv4 and client.version == 4 and not client.is_loopback:
            raise PermissionDenied(f"Permission denied: the HTTP API listens on IPv6 only; {EXPLANATION}")
        may_write = not self._writers or any(client in network for network in self._writers)
        async for counterpart in in_slices(counterparts):
            method, _, path = counterpart.partition(" ")
            for blocked in self._blocked:
                if path.startswith(blocked) or (path.endswith("*") and blocked.startswith(path[:-1])):
                    raise PermissionDenied(f"Permission denied: http_config.block_endpoints blocks {blocked}; {EXPLANATION}")
            if method != "GET" and not may_write:
                raise PermissionDenied(f"Permission denied: {client} is not in http_config.allow_write_http_from; {EXPLANATION}")


def _with_rules(path: str, handler: Any, rules: _Rules) -> grpc.RpcMethodHandler[Any, Any]:
    """Wraps one method. The wrapper decodes requests itself, because a forwarded method takes bytes."""
    behaviour, row = behaviour_of(handler), COUNTERPARTS.get(path)
    decode = handler.request_deserializer or (lambda data: data)
    request_type = _request_type(path) if callable(row) else None

    def counterparts(data: bytes | None) -> Iterable[str]:
        """Returns the counterparts of a request. ``data`` is None at the start of a request stream."""
        if row is None:
            raise PermissionDenied(f"{UNKNOWN}; {EXPLANATION}")
        if isinstance(row, str):
            return row.split(", ")
        assert request_type is not None
        return () if data is None else row(request_type.FromString(data))

    async def check_and_decode(data: bytes | None, context: Any) -> Any:
        """Checks a request against the rules, and returns it in the form that the method takes."""
        try:
            await rules.check(counterparts(data), peer_address(context))
            return None if data is None else decode(data)
        except DecodeError as error:
            raise BadRequest(f"cannot decode the request: {error}") from None

    async def check_or_abort(data: bytes | None, context: Any) -> Any:
        try:
            return await check_and_decode(data, context)
        except RostraError as error:
            await refuse(path, error, context)

    async def checked_requests(requests: AsyncIterator[bytes], refusal: asyncio.Future[RostraError], context: Any) -> AsyncIterator[Any]:
        async for data in requests:
            try:
                request = await check_and_decode(data, context)
            except RostraError as error:
                refusal.set_result(error)
                # block forever, so that the method does not see a normal end of the requests
                await asyncio.get_running_loop().create_future()
            yield request

    async def unary(data: bytes, context: Any) -> Any:
        return await behaviour(await check_or_abort(data, context), context)

    async def stream(data: Any, context: Any) -> AsyncIterator[Any]:
        if handler.request_streaming:
            await check_or_abort(None, context)
            refusal: asyncio.Future[RostraError] = asyncio.get_running_loop().create_future()
            messages = until_refused(path, behaviour(checked_requests(data, refusal, context), context), refusal, context)
        else:
            messages = behaviour(await check_or_abort(data, context), context)
        async with aclosing(messages):
            async for message in messages:
                yield message

    return with_behaviour(handler, unary, stream, takes_bytes=True)


def _request_type(path: str) -> Any:
    _, service, method = path.split("/")
    return message_factory.GetMessageClass(descriptor_pool.Default().FindServiceByName(service).methods_by_name[method].input_type)
