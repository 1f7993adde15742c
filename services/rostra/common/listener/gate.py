"""Authorizes the callers of a listener's gRPC methods, including forwarded ones. A refused request never reaches its method.

The table in ``who_may_call`` has a row for each method. A row of the kind ``Only`` restricts the method to one kind of peer, such as a
server, and may also admit tokens with a certain permission. Its ``peer`` is that kind, and ``or_token`` that permission. This module
enforces those rows.
"""

import contextlib
import enum
import logging
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from typing import Any, Final, NamedTuple, Protocol
from urllib.parse import unquote

import grpc
from prometheus_client import Counter

from rostra.common.listener.who_may_call import CallerRule, ListenerKind, Only, Peer, Permission, offered
from rostra.common.log_limit import LogLimit
from rostra.common.rpc.caller import take_token
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.wrapping import behaviour_of, refuse, with_behaviour
from rostra.errors import PermissionDenied, RostraError

log = logging.getLogger("rostra.rpc")

RECHECK_S: Final = 1.0
"""A stream that was accepted provisionally is checked again before a message, if this much time has passed."""
MAX_LOGGED_HOSTS: Final = 16
"""Within an interval of ``LogLimit``, a listener logs the first refusal of each host, for this many hosts."""

_REFUSED = Counter(
    "rostra_door_refused",
    "Calls that a port refused because the caller is not a server, not a role of the node, or not a member",
    ["door", "service", "method"],
)


class PeerStatus(enum.Enum):
    """Whether a caller has proved that it is the kind of peer that a method requires."""

    NO = enum.auto()
    FOR_NOW = enum.auto()
    """Provisionally accepted: the caller has proved nothing, but no proof can be demanded currently, as while ACLs are off."""
    YES = enum.auto()


class TokenAuthorizer(Protocol):
    """Checks the permissions of the token that the current task acts for."""

    async def require(self, permission: Permission) -> None:
        """Raises ``PermissionDenied`` if the token lacks the permission, and ``Unavailable`` if that cannot be determined."""
        ...


class Authorizers(NamedTuple):
    """The checks with which a listener enforces the rows of the kind ``Only``."""

    peer_status: Callable[[Peer, Any], Awaitable[PeerStatus]]
    """Determines from the context of a call whether the caller is the given kind of peer."""
    tokens: TokenAuthorizer


def guarded(
    handlers: Handlers, listener: ListenerKind, authorizers: Authorizers | None = None, rows: Mapping[str, CallerRule] | None = None
) -> Handlers:
    """Returns the methods that the listener offers, each restricted to the callers that its row names. Without ``authorizers``, restricted
    methods are not offered at all. ``rows`` replaces the listener's own rules."""
    rows, permitted = rows or offered(listener), Handlers()
    gate = _Gate(listener, authorizers) if authorizers is not None else None
    for path in handlers.methods.keys() & rows.keys():
        who = rows[path]
        if not isinstance(who, Only):
            permitted.methods[path] = handlers.methods[path]
        elif gate is not None:
            permitted.methods[path] = gate.wrap(path, who, handlers.methods[path])
    return permitted


class Refusals:
    """Counts and logs the calls that a listener refuses."""

    def __init__(self, listener: ListenerKind) -> None:
        self._listener = listener
        self._limit = LogLimit(MAX_LOGGED_HOSTS)

    def report(self, path: str, only_for: str, context: Any, *, link: str = "") -> None:
        """Counts a refused call, and logs it within the log limit. ``link`` is the member name of the caller, if it is a linked cluster."""
        _, service, method = path.split("/")
        _REFUSED.labels(self._listener.value, service, method).inc()
        host = unquote(context.peer()).partition(":")[2].rpartition(":")[0]
        if self._limit.allows(host, time.monotonic()):
            fields = {"door": self._listener.value, "peer": host, "method": path.removeprefix("/rostra.v1."), "only_for": only_for}
            if link:
                log.warning("refused a call from a linked cluster", extra={**fields, "link": link})
            else:
                log.warning("refused a call from an unauthenticated caller", extra=fields)


class _Gate:
    def __init__(self, listener: ListenerKind, authorizers: Authorizers) -> None:
        self._listener = listener
        self._authorizers = authorizers
        self._refusals = Refusals(listener)

    def wrap(self, path: str, who: Only, handler: Any) -> grpc.RpcMethodHandler[Any, Any]:
        """Returns a handler that checks the caller, and then calls the method."""
        authorizers = self._authorizers
        assert who.or_token is None or not handler.stream_stream, "its requests would outlive the permissions of its token"

        async def unary(request: Any, context: Any) -> Any:
            await authorize(context)
            return await handler.unary_unary(request, context)

        async def stream(request: Any, context: Any) -> AsyncIterator[Any]:
            peer_status = await authorizers.peer_status(who.peer, context)
            if peer_status is PeerStatus.NO:
                await refuse(path, self._refusal(path, who, context), context)
            if peer_status is PeerStatus.FOR_NOW and handler.stream_stream:
                request = self._while_admitted(request, path, who, context)
            # At the listener for the node's own roles, ``Attach`` sends the log without further requests, so the caller is checked before
            # each response. The streams of the server port only respond to requests, which are checked above.
            checks_responses = peer_status is PeerStatus.FOR_NOW and self._listener is ListenerKind.ROLE_PORT
            async with contextlib.aclosing(behaviour_of(handler)(request, context)) as messages:
                async for message in messages:
                    if checks_responses and await authorizers.peer_status(who.peer, context) is PeerStatus.NO:
                        await refuse(path, self._refusal(path, who, context), context)
                    yield message

        async def authorize(context: Any) -> PeerStatus:
            """Refuses the call unless the caller or its token is permitted."""
            peer_status = await authorizers.peer_status(who.peer, context)
            if peer_status is PeerStatus.NO:
                try:
                    await self._require_token(path, who, context)
                except RostraError as error:
                    await refuse(path, error, context)
            return peer_status

        async def stream_for_tokens(request: Any, context: Any) -> AsyncIterator[Any]:
            peer_status = await authorize(context)
            async with contextlib.aclosing(behaviour_of(handler)(request, context)) as messages:
                async for message in messages:
                    if peer_status is not PeerStatus.YES:  # the token may have lost its permission
                        peer_status = await authorize(context)
                    yield message

        return with_behaviour(handler, unary, stream if who.or_token is None else stream_for_tokens)

    async def _require_token(self, path: str, who: Only, context: Any) -> None:
        if who.or_token is None:
            raise self._refusal(path, who, context)
        take_token(context)
        try:
            await self._authorizers.tokens.require(who.or_token)
        except PermissionDenied:
            self._refusals.report(path, who.peer.value, context)
            raise

    async def _while_admitted(self, requests: Any, path: str, who: Only, context: Any) -> AsyncIterator[Any]:
        """Yields the requests of a provisionally accepted stream, and checks the caller again periodically. Otherwise an unauthenticated
        caller could open a stream while ACLs are off, and keep using it afterwards."""
        peer_status, checked_at = PeerStatus.FOR_NOW, time.monotonic()
        async for request in requests:
            if peer_status is PeerStatus.FOR_NOW and time.monotonic() - checked_at >= RECHECK_S:
                peer_status, checked_at = await self._authorizers.peer_status(who.peer, context), time.monotonic()
            if peer_status is PeerStatus.NO:
                raise self._refusal(path, who, context)
            yield request

    def _refusal(self, path: str, who: Only, context: Any) -> PermissionDenied:
        self._refusals.report(path, who.peer.value, context)
        return PermissionDenied(f"Permission denied: {path.removeprefix('/rostra.v1.')} is only for {who.peer.value}")
