"""Helpers for the checks that a listener puts in front of its gRPC methods: replacing a handler's function, and aborting a call or a
running stream."""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Any

import grpc

from rostra.common.loop.stream_tasks import StreamTasks
from rostra.common.rpc.handlers import abort
from rostra.errors import RostraError

_END = sentinel("_END")


def behaviour_of(handler: Any) -> Any:
    """Returns the function that handles a method's calls."""
    return handler.unary_unary or handler.unary_stream or handler.stream_stream


def with_behaviour(handler: Any, unary: Any, stream: Any, *, takes_bytes: bool = False) -> grpc.RpcMethodHandler[Any, Any]:
    """Returns a handler of the same kind that calls ``unary`` or ``stream`` instead. With ``takes_bytes``, they get undecoded requests."""
    serde = (None if takes_bytes else handler.request_deserializer, handler.response_serializer)
    if handler.unary_unary:
        return grpc.unary_unary_rpc_method_handler(unary, *serde)
    if handler.unary_stream:
        return grpc.unary_stream_rpc_method_handler(stream, *serde)
    return grpc.stream_stream_rpc_method_handler(stream, *serde)


async def refuse(path: str, error: Exception, context: Any) -> None:
    """Aborts a call of the method at ``path`` with the error."""
    _, service, method = path.split("/")
    await abort(service, method, error, context)


async def until_refused(
    path: str, messages: AsyncGenerator[Any], refusal: asyncio.Future[RostraError], context: Any
) -> AsyncGenerator[Any]:
    """Yields ``messages`` until ``refusal`` gets a result. Then closes the generator as if the client had left, and aborts the call with
    that error.

    The generator runs in its own task, so that it can be closed even while the client does not read. That task does not run ahead, because
    an error of the method must not overtake its last message.
    """
    queue: asyncio.Queue[Any] = asyncio.Queue(2)

    async def produce() -> None:
        async with aclosing(messages):
            async for message in messages:
                queue.put_nowait(message)
                await queue.join()

    async with StreamTasks() as tasks:
        task = tasks.start(produce(), f"messages of {path}")
        task.add_done_callback(lambda _: queue.put_nowait(_END))
        refusal.add_done_callback(lambda _: task.cancel())
        while (message := await queue.get()) is not _END:
            if not refusal.done():
                yield message
                queue.task_done()
    if refusal.done():
        await refuse(path, refusal.result(), context)
