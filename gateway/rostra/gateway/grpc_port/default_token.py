"""Applies the agent's default token to gRPC calls that have no token. Streams that use it are closed when it changes."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import aclosing
from typing import Any, Final

import grpc

from rostra.common.listener.who_may_call import XDS_SERVICE
from rostra.common.rpc.caller import DEFAULT_TOKEN, own_token
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.wrapping import behaviour_of, until_refused, with_behaviour
from rostra.errors import RostraError, Unavailable
from rostra.gateway.api.base.upstreams import OwnTokens

CHANGED: Final = "the agent's default token has changed: retry the call"


def with_default_token(handlers: Handlers, tokens: OwnTokens) -> Handlers:
    """Wraps the methods so that they use the default token. When that token is set, changed or removed, each stream without its own token
    is closed with ``UNAVAILABLE``. xDS is not wrapped: it looks up the agent's DNS token at each read."""
    streams: set[asyncio.Future[RostraError]] = set()
    secret = tokens.for_requests

    def close_streams() -> None:
        nonlocal secret
        if tokens.for_requests != secret:
            secret = tokens.for_requests
            while streams:
                streams.pop().set_result(Unavailable(CHANGED))

    def wrap(path: str, handler: Any) -> grpc.RpcMethodHandler[Any, Any]:
        behaviour = behaviour_of(handler)

        async def unary(request: Any, context: Any) -> Any:
            DEFAULT_TOKEN.set(secret)
            return await behaviour(request, context)

        async def stream(request: Any, context: Any) -> AsyncIterator[Any]:
            DEFAULT_TOKEN.set(secret)
            messages = behaviour(request, context)
            changed: asyncio.Future[RostraError] = asyncio.get_running_loop().create_future()
            if not own_token(context):
                streams.add(changed)
                messages = until_refused(path, messages, changed, context)
            try:
                async with aclosing(messages):
                    async for message in messages:
                        yield message
            finally:
                streams.discard(changed)

        return with_behaviour(handler, unary, stream)

    tokens.listen(close_streams)
    xds_prefix = f"/{XDS_SERVICE}/"
    return Handlers({path: each if path.startswith(xds_prefix) else wrap(path, each) for path, each in handlers.methods.items()})
