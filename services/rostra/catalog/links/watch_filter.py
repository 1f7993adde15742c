"""Filters a Watch stream that goes through a link to another cluster, the provider.

One stream carries the requests of many tokens. If a token may not use the link, this cluster responds to that request itself instead of
forwarding it, and the stream continues. ``CallTokens`` decides whether a token may use the link, and watches for that to change.
``filtered`` returns a request without what must not reach the provider.
"""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import suppress
from typing import Any, Final

from grpc import aio

from rostra.catalog.links.call_tokens import CallTokens
from rostra.common.listener.link_rules import filtered
from rostra.common.loop.stream_tasks import StreamTasks
from rostra.common.loop.time_slices import in_slices
from rostra.common.model.secret import bounded_secret
from rostra.common.rpc.pipe import Pipe
from rostra.common.rpc.status import detail_from_error, require_decoded
from rostra.errors import NoLeader, PermissionDenied, RostraError, Unavailable, UnknownToken
from rostra.v1 import catalog_stream_pb2 as pb

CATCH_UP_TIMEOUT_S: Final = 0.5
"""How long an unknown token may delay the requests behind it while this cluster has no leader."""
MAX_JOINED_BYTES: Final = 64 << 20
MAX_FRAGMENTS: Final = 4096
"""Limits for one fragmented message from the provider, because its receiver keeps all fragments in memory."""


class WatchFilter:
    """One Watch stream. ``call`` is the stream to the provider, and ``secret`` is the token for subscriptions that name none. ``member`` is
    the link's name at the provider."""

    def __init__(self, call: Any, member: str, tokens: CallTokens, secret: str) -> None:
        self._call = call
        self._member = member
        self._tokens = tokens
        self._secret = secret
        self._responses: Pipe[pb.WatchResponse] = Pipe(1)
        self._send_lock = asyncio.Lock()
        """Held while a response is sent. No response may precede the provider's first message, or come between two fragments of a large
        message."""
        self._permitted: set[str] = set()
        """The permitted tokens that the stream has used. They are watched for changes until it closes."""
        self._refused: dict[int, int] = {}
        """Maps the client's number for each refused token to its handle in ``CallTokens``."""
        self._unknown_token_error: RostraError | None = None
        """The error for further unknown tokens in the current message. This server catches up with the leader only once per message."""
        self._index = 0
        """The highest log index of the provider that the client is known to have seen."""

    async def responses(self, requests: AsyncIterator[pb.WatchRequest]) -> AsyncGenerator[pb.WatchResponse]:
        """Forwards the permitted requests. Yields the provider's responses, and those to refused requests."""
        async with StreamTasks() as tasks:
            receiver = tasks.start(self._receive(), "catalog: responses from a link")
            sender = tasks.start(self._send(requests), "catalog: requests to a link")
            for task in (receiver, sender):
                task.add_done_callback(lambda _: self._responses.close())
            async for response in self._responses:
                yield response
            if receiver.cancelled() or sender.cancelled():  # gRPC cancels the users of a channel that is closed
                raise Unavailable("the link was closed during the call: connection reset")

    async def _receive(self) -> None:
        async with self._send_lock:
            await self._forward_response(await self._call.read())
        while (response := await self._call.read()) is not aio.EOF:
            async with self._send_lock:
                await self._forward_response(response)

    async def _forward_response(self, response: Any) -> None:
        """Sends a response of the provider to the client, with all its remaining fragments."""
        fragments = size = 0
        while response is not aio.EOF:
            # ``place`` is the log position of a message, and ``contact`` the server's heartbeat.
            self._index = max(self._index, require_decoded(response).place.index, response.contact.applied_index, response.tokens.index)
            fragments += 1
            size += len(response.fragment.data)
            if fragments > MAX_FRAGMENTS or size > MAX_JOINED_BYTES:
                raise Unavailable(f"a message from the linked cluster exceeds the limit of {MAX_JOINED_BYTES >> 20} MiB")
            await self._responses.send(response)
            if not response.fragment.more:
                return
            response = await self._call.read()

    async def _respond(self, response: pb.WatchResponse) -> None:
        async with self._send_lock:
            await self._responses.send(response)

    async def _send(self, requests: AsyncIterator[pb.WatchRequest]) -> None:
        """Forwards the client's requests. Exits only on an invalid request; the receiver handles the call's errors and its end."""
        with suppress(aio.AioRpcError, asyncio.InvalidStateError):
            async for message in requests:
                self._unknown_token_error = None
                self._index = max(self._index, message.place.index)
                forwarded = await (self._filter_batch(message.batch) if message.HasField("batch") else self._filter_request(message))
                if forwarded is not None:
                    await self._call.write(forwarded)
            await self._call.done_writing()
        await asyncio.Event().wait()

    async def _filter_batch(self, batch: pb.WatchRequests) -> pb.WatchRequest | None:
        message = pb.WatchRequest()
        async for request in in_slices(iter(batch.requests)):
            if (forwarded := await self._filter_request(request)) is not None:
                message.batch.requests.append(forwarded)
        return message if message.batch.requests else None

    async def _filter_request(self, request: pb.WatchRequest) -> pb.WatchRequest | None:
        """Returns the request as it is sent to the provider, or None if it has been handled here."""
        match request.WhichOneof("content"):
            case "subscribe":
                return await self._subscribe(request)
            case "tokens":
                return await self._watch_tokens(request)
            case "keep":
                return await self._keep(request)
            case _:
                return filtered(request, self._member)

    async def _subscribe(self, request: pb.WatchRequest) -> pb.WatchRequest | None:
        try:
            forwarded = filtered(request, self._member)
            refusal = await self._refusal(bounded_secret(request.subscribe.token or self._secret))
        except PermissionDenied as error:
            refusal = error
        if refusal is None:
            return forwarded
        ended = pb.SubscriptionEnded(subscription=request.subscribe.subscription, error=detail_from_error(refusal))
        await self._respond(pb.WatchResponse(ended=ended))
        return None

    async def _keep(self, request: pb.WatchRequest) -> pb.WatchRequest | None:
        """Filters a ``Keep`` request, with which a client that has cached a service or node requests a notice of its next change.

        The request has no token, but its response reveals when the name changed, so the stream must already have used a permitted token.
        Otherwise the response says that the cached entry, whose ID is ``mark``, is not tracked.
        """
        if self._permitted:
            with suppress(PermissionDenied):
                return filtered(request, self._member)
        await self._respond(pb.WatchResponse(kept=pb.KeptNotice(mark=request.keep.mark)))
        return None

    async def _watch_tokens(self, request: pb.WatchRequest) -> pb.WatchRequest:
        """Filters a request to watch tokens.

        A permitted token is forwarded without its secret, and the provider describes it as the link's own token. A refused one is reported
        as unknown.
        """
        forwarded = filtered(request, self._member)
        del forwarded.tokens.add[:]
        async for number in in_slices(iter(request.tokens.remove)):
            self._forget(number)
        refused = pb.TokenStates(index=self._index)
        async for token in in_slices(iter(request.tokens.add)):
            self._forget(token.number)
            secret = bounded_secret(token.secret)
            if await self._refusal(secret) is None:
                forwarded.tokens.add.add(number=token.number)
            else:
                self._refused[token.number] = self._tokens.follow(secret, is_permitted=False)
                refused.states.add(number=token.number)
        if refused.states:
            await self._respond(pb.WatchResponse(tokens=refused))
        return forwarded

    def _forget(self, number: int) -> None:
        if number in self._refused:
            self._tokens.forget(self._refused.pop(number))

    async def _refusal(self, secret: str) -> RostraError | None:
        """Returns why the token may not use the link, or None."""
        if self._unknown_token_error is None and not self._tokens.is_known(secret):
            self._unknown_token_error = await self._catch_up(secret)
        refusal = await self._tokens.refusal(secret)
        if isinstance(refusal, UnknownToken):
            return self._unknown_token_error or refusal
        if refusal is None and secret not in self._permitted:
            self._tokens.follow(secret, is_permitted=True)
            self._permitted.add(secret)
        return refusal

    async def _catch_up(self, secret: str) -> RostraError:
        """Waits for a token that may be new. Returns the error for tokens that are still unknown."""
        try:
            async with asyncio.timeout(CATCH_UP_TIMEOUT_S):
                refusal = await self._tokens.refusal(secret, catches_up=True)
        except TimeoutError:
            return NoLeader()
        return UnknownToken() if refusal is None or isinstance(refusal, PermissionDenied) else refusal
