"""The gRPC channel through which this cluster reads a linked cluster, the provider
(docs/design/admission.md#links-between-secure-clusters).

It authorizes each call against this cluster's tokens, and strips what must not reach the provider: tokens, client addresses, traces and
other metadata. An open call is aborted when one of its tokens gains or loses the permission to use the link, this cluster's connection to
the provider. ``CallTokens`` watches the tokens of one call for such a change, and ``filtered`` returns a request as it may be sent.
"""

import asyncio
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing, closing
from functools import partial
from typing import Any, Final

import grpc
from grpc import aio

from rostra.catalog.authorization.access_control import AccessControl
from rostra.catalog.authorization.token_watches import TokenWatches
from rostra.catalog.links.call_tokens import CallTokens
from rostra.catalog.links.watch_filter import WatchFilter
from rostra.common.listener.link_rules import OPEN_CLUSTER, check_link_method, filtered
from rostra.common.loop.stream_tasks import StreamTasks
from rostra.common.rpc.caller import CLIENT, TOKEN
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.inprocess import Channel, InProcessChannel
from rostra.common.rpc.status import error_from_failure, error_from_rpc, require_decoded, rpc_from_error
from rostra.common.rpc.wrapping import until_refused
from rostra.common.tracing.steps import STEP, Step
from rostra.errors import NotReady, PermissionDenied, RostraError, Unavailable, UnknownToken

TOKEN_CHANGED: Final = "a token on this stream has gained or lost the permission to use the link"  # noqa: S105 (no secret)

type Exchange = Callable[[Any, Any, CallTokens, str], AsyncGenerator[Any]]
"""Yields the responses of one call. Takes the provider's method, the request or requests, the call's tokens, and the caller's secret."""


class LinkChannel(Channel):
    """Wraps ``channel``, which leads to the provider, for use with generated stubs. ``member`` is the link's name at the provider.

    A call acts for the token of its task, and a denial looks like an error from a server. The call's metadata is never sent.
    """

    def __init__(self, channel: aio.Channel, member: str, access: AccessControl, token_watches: TokenWatches) -> None:
        self._channel = channel
        self._member = member
        self._access = access
        self._token_watches = token_watches
        self._handlers = Handlers()
        self._front = InProcessChannel(self._handlers, stream_limit=1)
        """Calls enter this in-process channel. Its handlers authorize them, and then call the provider."""

    def unary_unary(self, method: str, *serde: Any, **options: Any) -> Any:
        if method not in self._handlers.methods:
            serve = partial(self._serve, method, self._unary, self._channel.unary_unary(method, *serde, **options))
            self._handlers.methods[method] = grpc.unary_unary_rpc_method_handler(partial(_only_response, serve))
        return self._front.unary_unary(method)

    def unary_stream(self, method: str, *serde: Any, **options: Any) -> Any:
        if method not in self._handlers.methods:
            serve = partial(self._serve, method, self._stream, self._channel.unary_stream(method, *serde, **options))
            self._handlers.methods[method] = grpc.unary_stream_rpc_method_handler(serve)
        return self._front.unary_stream(method)

    def stream_stream(self, method: str, *serde: Any, **options: Any) -> Any:
        if method not in self._handlers.methods:
            serve = partial(self._serve, method, self._watch, self._channel.stream_stream(method, *serde, **options), is_shared=True)
            self._handlers.methods[method] = grpc.stream_stream_rpc_method_handler(serve)
        return self._front.stream_stream(method)

    async def close(self, grace: float | None = None) -> None:
        await self._channel.close(grace)

    def get_state(self, try_to_connect: bool = False) -> grpc.ChannelConnectivity:
        return self._channel.get_state(try_to_connect)

    async def wait_for_state_change(self, last_observed_state: grpc.ChannelConnectivity) -> None:
        await self._channel.wait_for_state_change(last_observed_state)

    async def channel_ready(self) -> None:
        await self._channel.channel_ready()

    async def _serve(
        self, path: str, exchange: Exchange, method: Any, request: Any, context: Any, *, is_shared: bool = False
    ) -> AsyncGenerator[Any]:
        """Yields the responses of a call until one of its tokens gains or loses its permission.

        ``is_shared`` says that the call serves many tokens. It then fails with a retryable error, so that its client resumes.
        """
        abort_reason: asyncio.Future[RostraError] = asyncio.get_running_loop().create_future()

        async def follow(tokens: CallTokens) -> None:
            refusal = await tokens.first_change()
            abort_reason.set_result(NotReady(TOKEN_CHANGED) if is_shared or refusal is None else refusal)

        try:
            check_link_method(path)
            # An open cluster lets any token read everything, so it cannot restrict who uses the link.
            if self._access.is_open:
                raise PermissionDenied(f"{OPEN_CLUSTER} in this cluster")
            with closing(CallTokens(self._access, self._token_watches)) as tokens:
                responses = _isolated(exchange(partial(method, timeout=context.time_remaining()), request, tokens, TOKEN.get()))
                async with StreamTasks() as tasks, aclosing(until_refused(path, responses, abort_reason, context)) as permitted:
                    tasks.start(follow(tokens), "catalog: tokens on a link")
                    async for response in permitted:
                        yield response
        except RostraError as error:
            raise rpc_from_error(error) from None

    async def _unary(self, method: Any, request: Any, tokens: CallTokens, secret: str) -> AsyncGenerator[Any]:
        await _authorize(tokens, secret)
        yield require_decoded(await method(filtered(request, self._member)))

    async def _stream(self, method: Any, request: Any, tokens: CallTokens, secret: str) -> AsyncGenerator[Any]:
        await _authorize(tokens, secret)
        call = method(filtered(request, self._member))
        try:
            while (response := await call.read()) is not aio.EOF:
                yield require_decoded(response)
        finally:
            call.cancel()

    async def _watch(self, method: Any, requests: Any, tokens: CallTokens, secret: str) -> AsyncGenerator[Any]:
        call = method()
        try:
            async with aclosing(WatchFilter(call, self._member, tokens, secret).responses(requests)) as responses:
                async for response in responses:
                    yield response
        finally:
            call.cancel()


async def _authorize(tokens: CallTokens, secret: str) -> None:
    if (refusal := await tokens.refusal(secret, catches_up=True)) is not None:
        raise refusal
    tokens.follow(secret, is_permitted=True)


async def _isolated(responses: AsyncGenerator[Any]) -> AsyncGenerator[Any]:
    """Runs a call without the caller's token, address and trace, so that no channel can add them. It needs a task of its own."""
    TOKEN.set("")
    CLIENT.set("")
    STEP.set(Step(""))
    try:
        async with aclosing(responses):
            async for response in responses:
                yield response
    except aio.AioRpcError as error:
        if isinstance(error_from_rpc(error), UnknownToken):  # a client would conclude that its own token was deleted
            raise Unavailable("the other cluster has revoked the link") from None
        raise
    except (aio.UsageError, asyncio.CancelledError) as failure:
        raise error_from_failure(failure) from None


async def _only_response(serve: Callable[[Any, Any], AsyncGenerator[Any]], request: Any, context: Any) -> Any:
    async with aclosing(serve(request, context)) as responses:
        return await anext(responses)
