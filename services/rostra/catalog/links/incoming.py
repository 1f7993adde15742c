"""Serves the calls of other clusters that read this one through a link.

A *link* is such a cluster's read-only access, and is stored here as a token. The listener identifies the link by its certificate, and
*marks* the call: it sets ``LINK`` to a ``LinkMark`` with the link's member name and key. Each call acts for that link's token, whatever
token it carries itself. Its requests are filtered, and the number of open calls is limited.
"""

from collections import Counter
from collections.abc import AsyncIterator, Generator
from contextlib import ExitStack, aclosing, contextmanager
from typing import Any, Final

import grpc

from rostra.catalog import metrics
from rostra.catalog.serving.parts import CatalogParts
from rostra.common.listener.link_rules import LINK_METHODS, OPEN_CLUSTER, REVOKED, filtered
from rostra.common.loop.time_slices import in_slices
from rostra.common.model.admission import LINK_PREFIX
from rostra.common.rpc.caller import LINK, TOKEN_KEY, LinkMark
from rostra.common.rpc.handlers import Handlers, changed_request
from rostra.common.rpc.wrapping import behaviour_of, refuse, with_behaviour
from rostra.errors import Busy, NotReady, PermissionDenied, RostraError
from rostra.v1.catalog_stream_pb2 import WatchRequest

MAX_SHARED_CALLS: Final = 5000
"""Maximum number of open calls of all links together. It is half the server port's limit for each kind, because agents also need it."""
RESERVED_CALLS: Final = 16
"""Each link may have this many calls regardless of the others, so that its routes stay up."""


class IncomingCalls:
    """Wraps the catalog's handlers for calls from links. ``max_calls`` limits the open calls of each link."""

    def __init__(self, parts: CatalogParts, max_calls: int) -> None:
        self._parts = parts
        self._max_calls = max_calls
        self._open = Counter[str]()

    def methods(self, handlers: Handlers) -> Handlers:
        """Returns the catalog's methods that links may call. The listener must set ``LINK``."""
        return Handlers({path: self._for_links(path, handlers.methods[path]) for path in LINK_METHODS})

    def _for_links(self, path: str, handler: Any) -> grpc.RpcMethodHandler[Any, Any]:
        behaviour = behaviour_of(handler)

        async def admit(request: Any, context: Any, stack: ExitStack) -> Any:
            """Returns the arguments for the method, or aborts the call."""
            link = _current_link()
            try:
                secret = self._secret_of(link)
                stack.enter_context(self._counted(link.member))
                if handler.request_streaming:
                    return _watch_requests(request, link.member, secret), _WithToken(context, secret)
                return changed_request(request, lambda message: filtered(message, link.member)), _WithToken(context, secret)
            except RostraError as error:
                return await refuse(path, error, context)

        async def abort_if_revoked(context: Any) -> None:
            """Aborts the stream if the link has been revoked.

            Otherwise it would report the tokens of the other cluster's clients as unknown until the listener closes it.
            """
            try:
                self._secret_of(_current_link())
            except RostraError as error:
                await refuse(path, error, context)

        async def unary(request: Any, context: Any) -> Any:
            with ExitStack() as stack:
                return await behaviour(*await admit(request, context, stack))

        async def stream(request: Any, context: Any) -> AsyncIterator[Any]:
            with ExitStack() as stack:
                async with aclosing(behaviour(*await admit(request, context, stack))) as responses:
                    async for response in responses:
                        await abort_if_revoked(context)
                        yield response

        return with_behaviour(handler, unary, stream)

    def _secret_of(self, link: LinkMark) -> str:
        """Returns the secret of the link's token. Raises an error if the link is revoked, or if this cluster is open (does not enforce
        ACLs)."""
        if self._parts.access.is_open:
            raise PermissionDenied(f"{OPEN_CLUSTER} in the linked cluster")
        record = self._parts.driver.state.store.access.member(link.member)
        if record is not None and record.membership is not None and record.membership.is_link and record.membership.key.hex() == link.key:
            return record.secret_id
        if not self._parts.driver.is_caught_up(self._parts.leadership.commit_index):
            raise NotReady("the catalog has not caught up with the Raft log yet")
        raise PermissionDenied(REVOKED)

    @contextmanager
    def _counted(self, member: str) -> Generator[None]:
        name = member.removeprefix(LINK_PREFIX)
        if self._open[name] >= self._max_calls:
            raise Busy(
                f"the link has reached the limit of {self._max_calls} open calls at this server of the linked cluster "
                "(limits.max_link_calls)"
            )
        if self._open[name] >= RESERVED_CALLS and self._open.total() >= MAX_SHARED_CALLS:
            raise Busy(f"all links together have reached the limit of {MAX_SHARED_CALLS} open calls at this server of the linked cluster")
        self._open[name] += 1
        metrics.LINK_CALLS.labels(name).set(self._open[name])
        try:
            yield
        finally:
            self._open[name] -= 1
            metrics.LINK_CALLS.labels(name).set(self._open[name])
            if not self._open[name]:
                del self._open[name]
                metrics.LINK_CALLS.remove(name)


def _current_link() -> LinkMark:
    link = LINK.get()
    assert link is not None, "only marked calls reach these methods"
    return link


async def _watch_requests(requests: AsyncIterator[WatchRequest], member: str, secret: str) -> AsyncIterator[WatchRequest]:
    """Yields the filtered requests. A forbidden topic aborts the stream, because a well-behaved client requests none."""
    async for message in requests:
        async for request in in_slices(message.batch.requests if message.HasField("batch") else (message,)):
            permitted = filtered(request, member)
            for token in permitted.tokens.add:
                token.secret = secret
            yield permitted


class _WithToken:
    """The context of a call, with the link's token in place of its metadata."""

    def __init__(self, context: Any, secret: str) -> None:
        self._context = context
        self._secret = secret

    def __getattr__(self, name: str) -> Any:
        return getattr(self._context, name)

    def invocation_metadata(self) -> tuple[tuple[str, str], ...]:
        return ((TOKEN_KEY, self._secret),)
