"""The table of a role's gRPC methods, each wrapped with request limits, error conversion, tracing and metrics. Listeners and the in-process
channel serve the same table.

A *time slice* is a millisecond of the event loop that is granted to long work, so that it cannot delay other tasks. ``LONG_CALLS`` limits
the total size of the large requests (over ``USUAL_BYTES``) that blocking reads and streams hold in memory. A *step* is one role's work on a
traced request, and ``STEP`` holds that of the current task.
"""

import contextlib
import functools
import logging
import math
import time
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from types import SimpleNamespace
from typing import Any, Final

import grpc
from google.protobuf.message import DecodeError
from grpc import aio
from msgspec import Struct
from prometheus_client import Counter, Gauge, Histogram

from rostra.common.loop.time_slices import start_request
from rostra.common.rpc.caller import take_token
from rostra.common.rpc.long_calls import LONG_CALLS, USUAL_BYTES, can_block, is_blocking
from rostra.common.rpc.request_fields import request_field
from rostra.common.rpc.request_lists import count_lists, has_counted_lists
from rostra.common.rpc.status import DETAIL_KEY, detail_from_error, drop_tracebacks, end_call, grpc_status
from rostra.common.tracing.steps import STEP, kind_of, start_step
from rostra.errors import BadRequest, PermissionDenied, RostraError, Unsupported

log = logging.getLogger("rostra.rpc")

SHORT_BYTES: Final = 1024
"""A longer request with lists may be slow to convert, so it waits for a time slice of the event loop (``time_slices``)."""
SMALL_REQUEST_BYTES: Final = 1 << 20
LARGE_REQUEST_METHODS: Final = (
    "rostra.v1.KeyValueService.PutKey",
    "rostra.v1.KeyValueService.Transact",
    "rostra.v1.CatalogStreamService.Write",
    "rostra.v1.ConsensusService.Propose",
    "rostra.v1.RaftService.Exchange",
)
"""The methods whose requests may exceed ``SMALL_REQUEST_BYTES``. For other methods, such a request is refused before it is decoded, because
decoding takes time and memory."""

_LATENCY = Histogram(
    "rostra_rpc_seconds",
    "Duration of unary calls",
    ["service", "method"],
    buckets=(0.0001, 0.0003, 0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1, 3, 10),
)
_LATENCY.labels("grpc.health.v1.Health", "Check")  # every process has this method, so the metric's names exist from the start
_FAILURES = Counter("rostra_rpc_failures", "Calls that failed", ["service", "method", "code"])
_REFUSED = Counter(
    "rostra_access_refused", "Calls that were refused because the token is unknown or lacks a permission", ["service", "method"]
)
_OPEN_STREAMS = Gauge("rostra_rpc_open_streams", "Streams being served", ["service", "method"])


class Encoded(Struct, frozen=True):
    """An encoded response whose pieces are joined only while it is sent. gRPC keeps the last response of each idle stream, so joined bytes
    would cost a copy for each stream. ``shared`` has the pieces that many streams send, and ``own`` the piece of this stream."""

    shared: Sequence[bytes]
    own: bytes

    def __bytes__(self) -> bytes:
        return b"".join((*self.shared, self.own))


class Handlers:
    """A table of method path to handler. Generated ``add_…Servicer_to_server`` functions accept it in place of a server, and add the
    methods of the servicer. A method may return or yield an encoded response, as ``bytes`` or ``Encoded``."""

    def __init__(self, methods: Mapping[str, grpc.RpcMethodHandler[Any, Any]] | None = None) -> None:
        self.methods: dict[str, grpc.RpcMethodHandler[Any, Any]] = dict(methods or {})

    def add(self, add_to_server: Callable[[Any, Any], None], servicer: object) -> None:
        """Adds the methods of a servicer. ``add_to_server`` is its generated function."""
        add_to_server(servicer, self)

    def add_generic_rpc_handlers(self, handlers: object) -> None:
        """Called by generated code. Does nothing, since ``add_registered_method_handlers`` gets the same methods."""

    def add_registered_method_handlers(self, service: str, handlers: Mapping[str, grpc.RpcMethodHandler[Any, Any]]) -> None:
        """Called by generated code. Wraps and adds the methods."""
        for method, handler in handlers.items():
            self.methods[f"/{service}/{method}"] = _wrap(service, method, handler)

    @property
    def services(self) -> tuple[str, ...]:
        """The full names of the services, sorted."""
        return tuple(sorted({path.split("/")[1] for path in self.methods}))

    def merge(self, other: Handlers) -> None:
        """Adds the methods of another table."""
        self.methods.update(other.methods)


def _wrap(service: str, method: str, handler: grpc.RpcMethodHandler[Any, Any]) -> grpc.RpcMethodHandler[Any, Any]:
    read: Any = handler.request_deserializer
    is_counted = read is not None and has_counted_lists(f"{service}.{method}", read(b""))
    if is_counted:
        read = _with_list_limits(read)
    if read is not None and f"{service}.{method}" not in LARGE_REQUEST_METHODS:
        read = _with_size_limit(read)
    serde = {"request_deserializer": read, "response_serializer": _unless_encoded(handler.response_serializer)}
    may_run_long = read is not None and bool(handler.unary_stream or can_block(read(b"")))
    max_eager_bytes = SHORT_BYTES if is_counted else USUAL_BYTES if may_run_long else math.inf
    single_request_serde = {**serde, "request_deserializer": _deferring(read, max_eager_bytes)}
    if handler.unary_unary:
        return grpc.unary_unary_rpc_method_handler(_unary(service, method, handler.unary_unary), **single_request_serde)
    if handler.unary_stream:
        return grpc.unary_stream_rpc_method_handler(_stream(service, method, handler.unary_stream), **single_request_serde)
    return grpc.stream_stream_rpc_method_handler(_stream(service, method, handler.stream_stream), **serde)


def _unless_encoded(serialize: Any) -> Callable[[Any], bytes]:
    return lambda response: bytes(response) if type(response) in (bytes, Encoded) else serialize(response)


def _with_size_limit(deserialize: Any) -> Callable[[bytes], Any]:
    def read(data: bytes) -> Any:
        if len(data) > SMALL_REQUEST_BYTES:
            raise BadRequest(f"the request is {len(data)} bytes, which exceeds the limit of {SMALL_REQUEST_BYTES}")
        return deserialize(data)

    return read


def _with_list_limits(deserialize: Any) -> Callable[[bytes], Any]:
    """Wraps a deserializer to raise ``BadRequest`` for a request with too many list items. Requests within the process are not counted
    again."""

    def read(data: bytes) -> Any:
        request = deserialize(data)
        count_lists(request)
        return request

    return read


class _DeferredRequest(Struct):
    """A request that gRPC has not decoded. The method's wrapper decodes it."""

    data: bytes
    deserialize: Callable[[bytes], Any]

    async def read(self) -> Any:
        if len(self.data) > SHORT_BYTES:
            await start_request()
        data, self.data = self.data, b""  # the callers' frames keep this object alive, after an error until the next garbage collection
        return self.deserialize(data)


def undecoded(request: Any) -> bytes | None:
    """Returns the bytes of a request that is being forwarded or whose decoding was deferred. Returns None for a decoded message."""
    if type(request) is _DeferredRequest:
        return request.data
    return request if isinstance(request, bytes) else None


def changed_request(request: Any, change: Callable[[Any], Any]) -> Any:
    """Returns the request with ``change`` applied. If decoding was deferred, the change is applied after decoding."""
    if type(request) is _DeferredRequest:
        deserialize = request.deserialize
        request.deserialize = lambda data: change(deserialize(data))
        return request
    return change(request)


def _deferring(deserialize: Any, max_eager_bytes: float) -> Callable[[bytes], Any]:
    """Wraps a deserializer to defer decoding to the method's wrapper for two kinds of requests.

    A request over ``max_eager_bytes`` must wait for a time slice, and may count against ``LONG_CALLS``. For an invalid request, gRPC itself
    would report an unexpected server error, and would fail if the caller has disconnected.
    """

    def read(data: bytes) -> Any:
        if len(data) > max_eager_bytes:
            return _DeferredRequest(data, deserialize)
        try:
            return deserialize(data)
        except DecodeError, BadRequest:
            return _DeferredRequest(data, deserialize)

    return read


def _unary(service: str, method: str, behaviour: Any) -> Any:
    role, name = _role_of(behaviour), f"{service}/{method}"
    # A method has 15 series, and most methods are never called. So they are created by the first call.
    latency = functools.cache(lambda: _LATENCY.labels(service, method))

    @functools.wraps(behaviour)
    async def handle(request: Any, context: Any) -> Any:
        started = time.perf_counter()
        take_token(context)
        outer, failure = STEP.get(), ""
        if step := outer.trace and start_step(role, name, outer.trace):
            STEP.set(step)
        try:
            if type(request) is _DeferredRequest:
                size, request = len(request.data), await request.read()
                with LONG_CALLS.counted(size if is_blocking(request) else 0):
                    return await behaviour(request, context)
            return await behaviour(request, context)
        except aio.AbortError:
            failure = "AbortError"
            raise
        except Exception as error:  # the edge of the process: every error becomes a status
            failure = kind_of(error)
            await abort(service, method, error, context, request)
        finally:
            del request  # gRPC keeps an error, and with it this frame, until the next garbage collection
            if step:
                step.end(failure)
                STEP.set(outer)
            latency().observe(time.perf_counter() - started)

    return handle


def _stream(service: str, method: str, behaviour: Any) -> Any:
    open_streams, role, name = _OPEN_STREAMS.labels(service, method), _role_of(behaviour), f"{service}/{method}"

    async def handle(request: Any, context: Any) -> AsyncIterator[Any]:
        open_streams.inc()
        take_token(context)
        trace, failure = STEP.get().trace, ""
        step = trace and start_step(role, name, trace)  # not stored in STEP, because this may run in the task of the stream's reader
        try:
            size = 0
            if type(request) is _DeferredRequest:
                size, request = len(request.data), await request.read()
            with LONG_CALLS.counted(size):
                async with contextlib.aclosing(behaviour(request, context)) as messages:
                    async for message in messages:
                        yield message
        except aio.AbortError:
            failure = "AbortError"
            raise
        except Exception as error:  # as above
            failure = kind_of(error)
            await abort(service, method, error, context, request)
        finally:
            del request
            if step:
                step.end(failure)
            open_streams.dec()

    return handle


def _role_of(behaviour: Any) -> str:
    """Returns the package below ``rostra`` that has the method, such as ``catalog``."""
    package = str(getattr(behaviour, "__module__", "")).partition(".")[2].partition(".")[0]
    return "rpc" if package in ("", "common") else package


def count_refusal(service: str, method: str) -> None:
    """Counts a call that access control refused. A method calls this itself only if it reports the refusal without an error."""
    _REFUSED.labels(service, method).inc()


async def abort(service: str, method: str, error: Exception, context: Any, request: object = None) -> None:
    """Aborts a call with the status of the error, and counts it. gRPC keeps the error in a reference cycle until the next garbage
    collection, so its frames must not keep the request."""
    trailing: tuple[tuple[str, bytes], ...] = ()
    if isinstance(error, DecodeError):
        error = BadRequest(f"cannot decode the request: {error}")
    if isinstance(error, PermissionDenied):
        count_refusal(service, method)
    if isinstance(error, RostraError):
        code, text = grpc_status(error), str(error)
        detail = detail_from_error(error)
        if detail.field:
            detail.request_field = request_field(f"{service}.{method}", request, detail.field)
        trailing = ((DETAIL_KEY, detail.SerializeToString()),)
    else:
        code, text = grpc.StatusCode.INTERNAL, "internal error"
        log.error("rpc failed", extra={"service": service, "method": method}, exc_info=error)
    _FAILURES.labels(service, method, code.name).inc()
    drop_tracebacks(error)
    del request
    await end_call(context, code, text, trailing)


def refusing_the_rest(contract: Any, advice: str, servicer: object = None, **further: object) -> object:
    """Returns a servicer for a generated ``contract`` module. Methods in neither ``servicer`` nor ``further`` raise ``Unsupported``."""

    async def unary(request: Any, context: Any) -> None:
        raise Unsupported(advice)

    async def stream(request: Any, context: Any) -> AsyncIterator[None]:
        await unary(request, context)
        yield

    methods = [method for service in contract.DESCRIPTOR.services_by_name.values() for method in service.methods]
    found = {each.name: getattr(servicer, each.name, stream if each.server_streaming else unary) for each in methods}
    return SimpleNamespace(**found | further)
