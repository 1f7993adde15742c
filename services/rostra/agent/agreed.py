"""Holds back the calls that a gateway with access control forwards to a catalog in another process. They are not parsed here, so a catalog
without the ``acl`` block would answer them for anybody."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import grpc

from rostra.agent.assembly import Assembly
from rostra.agent.current_catalog import CurrentCatalog
from rostra.errors import NotServed, RostraError
from rostra.rpc.handlers import Handlers, abort


def if_agreed(forwarded: Handlers, assembly: Assembly) -> Handlers:
    """The same methods. Each call waits until the views have a catalog, because they accept only one that agrees."""
    acl, hub, upstreams = assembly.settings.acl, assembly.hub, assembly.upstreams
    if not acl.enabled or acl.report_only or hub is None or upstreams is None:
        return forwarded
    current = CurrentCatalog(upstreams, hub)

    async def wait() -> None:
        if hub.callers.refusal:
            raise NotServed(hub.callers.refusal)
        await current.channel()

    return Handlers({path: _after(wait, path, handler) for path, handler in forwarded.methods.items()})


def _after(wait: Callable[[], Awaitable[None]], path: str, handler: Any) -> grpc.RpcMethodHandler[Any, Any]:
    behaviour = handler.unary_unary or handler.unary_stream or handler.stream_stream

    async def admit(context: Any) -> None:
        try:
            await wait()
        except RostraError as error:
            _, service, method = path.split("/")
            await abort(service, method, error, context)

    async def unary(request: Any, context: Any) -> Any:
        await admit(context)
        return await behaviour(request, context)

    async def stream(request: Any, context: Any) -> AsyncIterator[Any]:
        await admit(context)
        async with contextlib.aclosing(behaviour(request, context)) as messages:
            async for message in messages:
                yield message

    if handler.unary_unary:
        return grpc.unary_unary_rpc_method_handler(unary)
    return (grpc.unary_stream_rpc_method_handler if handler.unary_stream else grpc.stream_stream_rpc_method_handler)(stream)
