"""Collects the responses to one Serf query that this member has sent, and adds up the responses to a keyring query."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Collection, Mapping

from msgspec import Struct

from rostra.gossip.serf.queries import QueryAcked, QueryClosed, QueryEvent, QueryResponded
from rostra.gossip.wire.errors import WireError
from rostra.gossip.wire.serf_messages import KeyResponse, decode_query_payload

type Response = QueryAcked | QueryResponded


class QueryRun(AsyncIterator[Response]):
    """Yields acks and responses as they arrive, once for each member, until the timeout of the query. It cannot stop earlier, because the
    number of responses is not known."""

    def __init__(self) -> None:
        self._events: asyncio.Queue[QueryEvent] = asyncio.Queue()  # at most two for each member, plus ``QueryClosed``

    def put(self, event: QueryEvent) -> None:
        self._events.put_nowait(event)

    async def __anext__(self) -> Response:
        event = await self._events.get()
        if isinstance(event, QueryClosed):
            self._events.put_nowait(event)  # further calls stop immediately, too
            raise StopAsyncIteration
        return event


class KeyringResult(Struct, frozen=True):
    """The result of one keyring operation on all members. ``keys`` and ``primary_keys`` map each key (base64) to the number of members that
    have it."""

    members: int
    responses: int
    errors: Mapping[str, str]
    messages: Mapping[str, str]
    keys: Mapping[str, int]
    primary_keys: Mapping[str, int]


async def collect_key_responses(run: QueryRun, members: Collection[str]) -> KeyringResult:
    """Adds up responses until all ``members`` have responded or the query times out. A missing response counts as an error."""
    silent = set(members)
    errors: dict[str, str] = {}
    messages: dict[str, str] = {}
    keys: Counter[str] = Counter()
    primary_keys: Counter[str] = Counter()
    responses = 0
    async for reply in run:
        if not isinstance(reply, QueryResponded):
            continue
        responses += 1
        silent.discard(reply.responder)
        response = _key_response(reply)
        if not response.result:
            errors[reply.responder] = response.message
        elif response.message:
            messages[reply.responder] = response.message
        keys.update(response.keys)
        if response.primary_key:
            primary_keys[response.primary_key] += 1
        if not silent:
            break
    errors.update(dict.fromkeys(sorted(silent), "timed out waiting for a response"))
    return KeyringResult(len(members), responses, errors, messages, dict(keys), dict(primary_keys))


def _key_response(reply: QueryResponded) -> KeyResponse:
    try:
        response = decode_query_payload(reply.payload)
    except WireError as error:
        return KeyResponse(result=False, message=f"cannot decode the response: {error}")
    if not isinstance(response, KeyResponse):
        return KeyResponse(result=False, message="unexpected response type")
    return response
