"""Tracks Serf queries: requests that are gossiped to all members, with responses that go directly to the sender
(docs/design/gossip-wire.md, section 12.6).

It deduplicates received queries, and matches responses to this member's own queries.
"""

import math
import random
from collections.abc import Sequence
from typing import Final

from msgspec import Struct, field

from rostra.errors import BadRequest
from rostra.gossip.serf.lamport import LamportClock
from rostra.gossip.serf.ring import Ring
from rostra.gossip.wire.address import Address
from rostra.gossip.wire.errors import Reason, WireError
from rostra.gossip.wire.filters import Filter, encode_filters
from rostra.gossip.wire.serf_messages import Query, QueryFlag, QueryResponse, encode_serf

QUERY_BYTES: Final = 1024
RESPONSE_BYTES: Final = 1024
"""Limits on the encoded size, as in Serf."""

_RECORD_BYTES: Final = 100
"""Memory that Python needs to record the ID of one query."""

_OPEN_MAX: Final = 1024

type QueryKey = tuple[int, int]
"""The Lamport time and the ID of a query, which identify it together."""


class QueryRequest(Struct, frozen=True):
    """A query to send. For networks that lose packets, every response is also sent through ``relay_factor`` other members."""

    name: str
    payload: bytes = b""
    filters: Sequence[Filter] = ()
    wants_acks: bool = False
    relay_factor: int = 0
    timeout_s: float = 0.0
    """0 selects the default, which grows with the logarithm of the pool size."""

    only: Sequence[str] = ()
    """If not empty, each of these members gets the query in one datagram, and does not pass it on."""


class QueryAcked(Struct, frozen=True):
    """A member has received this member's query. Reported once for each member."""

    key: QueryKey
    responder: str


class QueryResponded(Struct, frozen=True):
    """A member has responded to this member's query. Reported once for each member."""

    key: QueryKey
    responder: str
    payload: bytes


class QueryClosed(Struct, frozen=True):
    """The timeout of this member's query has passed."""

    key: QueryKey


type QueryEvent = QueryAcked | QueryResponded | QueryClosed


class _OpenQuery(Struct):
    deadline: float
    acked: set[str] = field(default_factory=set)
    responded: set[str] = field(default_factory=set)


class Queries:
    """The queries seen in the window of Lamport time, and this member's own queries that still wait for responses."""

    def __init__(self, rng: random.Random) -> None:
        self._oldest_wanted = 0
        """Queries with an earlier Lamport time are rejected."""
        self._rng = rng
        self._seen: Ring[int] = Ring()
        """The IDs of the queries received at the most recent Lamport times."""
        self._open: dict[QueryKey, _OpenQuery] = {}

    @property
    def clock(self) -> LamportClock:
        return self._seen.clock

    @property
    def has_room(self) -> bool:
        """Whether this member may send another query."""
        return len(self._open) < _OPEN_MAX

    @property
    def deadline(self) -> float:
        return min((query.deadline for query in self._open.values()), default=math.inf)

    def create(self, request: QueryRequest, source: Address, source_node: str, timeout_s: float, now: float) -> Query:
        """Creates a query of this member. The caller must also pass it to ``receive``, like any other query."""
        if not self.has_room:
            raise BadRequest("too many open queries on this member")
        query = Query(
            ltime=self.clock.time,
            query_id=self._rng.getrandbits(31),
            ip=source.ip,
            port=source.port,
            source_node=source_node,
            filters=encode_filters(request.filters),
            flags=(QueryFlag.ACK if request.wants_acks else 0) | (QueryFlag.NO_BROADCAST if request.only else 0),
            relay_factor=request.relay_factor,
            timeout_ns=round(timeout_s * 1e9),
            name=request.name,
            payload=request.payload,
        )
        if len(encode_serf(query)) > QUERY_BYTES:
            raise BadRequest(f"encoded query exceeds the limit of {QUERY_BYTES} bytes", field="payload")
        self._open[query.ltime, query.query_id] = _OpenQuery(now + timeout_s)
        return query

    def receive(self, query: Query) -> bool:
        """Returns True if the query is new. Raises ``WireError`` if it is too old to know whether it is new."""
        if query.ltime < self._oldest_wanted:
            raise WireError(Reason.STALE, "query")
        return self._seen.add(query.ltime, query.query_id, _RECORD_BYTES)

    def ignore_before(self, ltime: int) -> None:
        """Rejects queries with an earlier Lamport time, which a previous run has already handled. So a recorded and replayed packet cannot
        change the keyring again."""
        self._oldest_wanted = max(self._oldest_wanted, ltime)

    def on_response(self, response: QueryResponse) -> QueryEvent | None:
        """Returns the event for a response to this member's query, or None for a duplicate that arrived over a relay. Rejects a response to
        a query that is not open: it is late or replayed."""
        key = (response.ltime, response.query_id)
        query = self._open.get(key)
        if query is None:
            raise WireError(Reason.STALE, "query response")
        is_ack = bool(response.flags & QueryFlag.ACK)
        seen = query.acked if is_ack else query.responded
        if response.responder in seen:
            return None
        seen.add(response.responder)
        return QueryAcked(key, response.responder) if is_ack else QueryResponded(key, response.responder, response.payload)

    def expire(self, now: float) -> list[QueryClosed]:
        closed = [key for key, query in self._open.items() if query.deadline <= now]
        for key in closed:
            del self._open[key]
        return [QueryClosed(key) for key in closed]


def default_timeout_s(gossip_interval_s: float, mult: int, alive_members: int) -> float:
    """The default timeout: long enough for the query to reach every member and for the responses to return."""
    return gossip_interval_s * mult * math.ceil(math.log10(alive_members + 1))
