"""Forwards the calls of linked clusters from the server port to a catalog in another process.

A link is another cluster that may read this one. ``member_check`` identifies it by its certificate, and sets a *mark* (``LinkMark``) with
its member name and key. The catalog does not see that certificate, so the mark is forwarded in the call's metadata. The catalog accepts
marks only from a server.
"""

from collections.abc import AsyncIterator, Callable
from contextlib import aclosing
from functools import cache
from typing import Any

import grpc

from rostra.agent.context import ProcessContext
from rostra.common.listener.forward import forward
from rostra.common.listener.link_rules import LINK_METHODS
from rostra.common.listener.rate_limited_methods import with_rates
from rostra.common.rpc.caller import LINK, LINK_KEY, LinkMark
from rostra.common.rpc.channels import TokenChannel
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.hold_time import call_limit_s
from rostra.common.rpc.wrapping import behaviour_of, refuse, with_behaviour
from rostra.errors import PermissionDenied

type LinkMethods = Callable[[], Handlers] | None
"""A function that returns the methods that the catalog serves to linked clusters, or None if the catalog is in another process."""


def forwarding_marks(channel: grpc.aio.Channel, limit_s: float) -> Handlers:
    """Returns the server port's methods for links. They forward each call, with its mark, to the catalog behind ``channel``."""
    services = {path.split("/")[1].removeprefix("rostra.v1.") for path in LINK_METHODS}
    methods = forward(services, _MarkingChannel(channel), limit_s).methods
    return Handlers({path: methods[path] for path in LINK_METHODS})


def accepting_marks(for_links: Handlers, may_mark: Callable[[Any], bool]) -> Handlers:
    """Returns the catalog's methods for forwarded link calls. ``may_mark`` decides from a call's context whether to trust its mark."""
    return Handlers({path: _accepting_mark(path, handler, may_mark) for path, handler in for_links.methods.items()})


def _accepting_mark(path: str, handler: Any, may_mark: Callable[[Any], bool]) -> grpc.RpcMethodHandler[Any, Any]:
    behaviour = behaviour_of(handler)

    async def accept_mark(context: Any) -> None:
        if not may_mark(context):
            await refuse(path, PermissionDenied("Permission denied: only a server may forward requests from a linked cluster"), context)
        member, _, key = next(value for name, value in context.invocation_metadata() if name == LINK_KEY).partition(" ")
        LINK.set(LinkMark(member, key))

    async def unary(request: Any, context: Any) -> Any:
        await accept_mark(context)
        return await behaviour(request, context)

    async def stream(request: Any, context: Any) -> AsyncIterator[Any]:
        await accept_mark(context)
        async with aclosing(behaviour(request, context)) as responses:
            async for response in responses:
                yield response

    return with_behaviour(handler, unary, stream)


class _MarkingChannel(TokenChannel):
    """A channel that adds the current task's mark to each call."""

    def _with_metadata(self, method: Any) -> Any:
        def call(*request: Any, **options: Any) -> Any:
            mark = LINK.get()
            assert mark is not None
            return method(*request, metadata=((LINK_KEY, f"{mark.member} {mark.key}"),), **options)

        return call


def for_links(process: ProcessContext, link_methods: LinkMethods) -> Handlers:
    """Returns the methods that the server port serves to linked clusters."""
    if link_methods is not None:
        methods = link_methods()
    else:
        methods = forwarding_marks(process.wiring.channel("catalog"), call_limit_s(process.settings.server.rpc_hold_timeout_s))
    return with_rates(methods, process.rates, for_clients=False)


def for_marks(
    process: ProcessContext,
    link_methods: Callable[[], Handlers],
    may_mark: Callable[[Any], bool],
    guard: Callable[[Handlers], Handlers] = lambda methods: methods,
) -> Callable[[], Handlers]:
    """Returns a function that builds a role listener's methods for forwarded link calls at first use."""

    def build() -> Handlers:
        return guard(accepting_marks(with_rates(link_methods(), process.rates, for_clients=False), may_mark))

    return cache(build)
