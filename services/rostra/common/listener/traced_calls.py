"""Traces the gRPC calls that arrive at a listener with ``x-request-id`` or ``traceparent`` (see ``rostra.common.tracing``).

The request ID is returned in the trailing metadata, because a gRPC client does not retry a failed call after it has received initial
metadata.
"""

import asyncio
from collections.abc import AsyncIterator, Generator, Iterable
from contextlib import aclosing, contextmanager
from typing import Any, Final

import grpc

from rostra.common.rpc.wrapping import behaviour_of, with_behaviour
from rostra.common.tracing.steps import SPANS, STEP, Step, start_step
from rostra.common.tracing.traces import ID_KEY, PARENT_KEY, STATE_KEY, accept, parts

_SERVER_ERROR_CODES: Final = ("UNKNOWN", "DEADLINE_EXCEEDED", "UNIMPLEMENTED", "INTERNAL", "UNAVAILABLE", "DATA_LOSS")
"""The codes that OpenTelemetry counts as errors of a server's span."""


def traced_handler(
    path: str, handler: Any, metadata: Iterable[tuple[str, Any]], *, is_public: bool
) -> grpc.RpcMethodHandler[Any, Any] | None:
    """Returns a tracing wrapper around the handler for one call, or None if the call is not traced. At the public listener, the call is a
    span of the gateway, and may start a trace."""
    request_id = parent = state = ""
    for key, value in metadata:
        if key == ID_KEY:
            request_id = request_id or value
        elif key == PARENT_KEY:
            parent = parent or value
        elif key == STATE_KEY:
            state = f"{state},{value}" if state else value
    if not (request_id or parent or (is_public and SPANS.start is not None)):
        return None
    behaviour, trace, name = behaviour_of(handler), accept(request_id, parent, state), path.removeprefix("/")

    @contextmanager
    def step_of(context: Any) -> Generator[Any]:
        step = start_step("gateway", name, trace) if is_public else Step(trace)
        traced_context = _TracedContext(context, parts(step.trace)[0])
        STEP.set(step)
        try:
            yield traced_context
        except asyncio.CancelledError, GeneratorExit:
            traced_context.error = traced_context.error or "CANCELLED"
            raise
        finally:
            if step.span is None:
                step.end(traced_context.error)
            else:
                attributes = {"rpc.system.name": "grpc", "rpc.method": name, "rpc.response.status_code": traced_context.error or "OK"}
                step.end(traced_context.error if traced_context.error in _SERVER_ERROR_CODES else "", **attributes)

    async def unary(request: Any, context: Any) -> Any:
        with step_of(context) as traced_context:
            return await behaviour(request, traced_context)

    async def stream(request: Any, context: Any) -> AsyncIterator[Any]:
        with step_of(context) as traced_context:
            async with aclosing(behaviour(request, traced_context)) as messages:
                async for message in messages:
                    yield message

    return with_behaviour(handler, unary, stream)


class _TracedContext:
    """Wraps the context of a call: adds the request ID to its trailing metadata, and records its error code."""

    def __init__(self, context: Any, request_id: str) -> None:
        self.error = ""
        self._context = context
        self._id_metadata = ((ID_KEY, request_id),) if request_id else ()
        context.set_trailing_metadata(self._id_metadata)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._context, name)

    async def abort(self, code: grpc.StatusCode, details: str = "", trailing_metadata: Iterable[tuple[str, Any]] = ()) -> None:
        self.error = code.name
        await self._context.abort(code, details, (*(item for item in trailing_metadata if item[0] != ID_KEY), *self._id_metadata))
