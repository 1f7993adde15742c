"""Sends each Watch stream the grants (policies and roles) of the tokens that its hub uses, and updates them when they change.

The hub needs them to authorize requests locally. A change costs work only for the tokens that depend on it.
"""

import asyncio
import itertools
from collections.abc import Callable, Collection
from typing import Final

from msgspec import Struct

from rostra.catalog.authorization.access_control import AccessControl
from rostra.catalog.authorization.dependents import Dependents
from rostra.common.loop.time_slices import TimeSlice
from rostra.common.model.access import ANONYMOUS_SECRET, Token, digest
from rostra.common.model.proto_access import shared_grants
from rostra.errors import BadRequest, Busy, NotReady
from rostra.v1 import catalog_stream_pb2 as pb

MAX_TOKENS: Final = 65_536
"""Maximum number of tokens on one stream, which is more than a hub caches. Each takes about 700 bytes here."""
MAX_BATCH: Final = 1024
"""Maximum number of tokens that one request adds, that it removes, and that one response describes."""
MAX_RESPONSE_BYTES: Final = 256 * 1024
"""A response is sent as soon as its grants reach this size."""
MAX_CACHE_BYTES: Final = 16 * 1024 * 1024
"""Maximum size of the cache of encoded grants. The cache is also cleared whenever an ACL record changes."""
CACHE_OVERHEAD_BYTES: Final = 1024
"""Memory that a cache entry takes in addition to its encoded grants."""


class SendTokens(Struct, frozen=True):
    """A message for the stream to send. ``size`` is the size of its grants in bytes."""

    states: pb.TokenStates
    size: int


class _SharedGrants(Struct, frozen=True):
    """The encoded grants of all tokens that link to the same policies and roles, and the IDs of those policies and roles."""

    data: bytes
    depends_on: frozenset[str]


class _WatchedToken:
    """One token on one stream. ``number`` is the hub's ID for it, and ``timer`` queues an update when the token expires."""

    __slots__ = ("digest", "number", "stream", "timer")

    def __init__(self, stream: StreamTokens, number: int, secret: str) -> None:
        self.stream = stream
        self.number = number
        self.digest = digest(secret or ANONYMOUS_SECRET)
        self.timer: asyncio.TimerHandle | None = None


class TokenWatches:
    """The token state that all Watch streams of a catalog share. ``index`` returns the log index of the state."""

    def __init__(self, access: AccessControl, index: Callable[[], int]) -> None:
        self.index = index
        self._access = access
        self._dependents: Dependents[_WatchedToken] = Dependents()
        self._shared: dict[object, _SharedGrants] = {}
        """The cache of encoded grants, keyed by a token's references to policies and roles (``Token.links``)."""
        self._shared_bytes = 0
        self._pending: dict[_WatchedToken, None] = {}
        """Tokens with a long policy that must be parsed first."""
        self._preparing: asyncio.Task[None] | None = None

    def changed(self, keys: Collection[str] | None) -> None:
        """Queues updates for the tokens that an ACL change affects. ``keys`` are the changed keys of ``ACCESS_TOPIC``, or None for all."""
        self._forget_shared()
        for watched in self._dependents.of(keys):
            watched.stream.queue_update(watched)

    def describe(self, watched: _WatchedToken, state: pb.TokenState) -> bytes | None:
        """Fills ``state`` with the token's current state, and tracks the records that it depends on. Returns its encoded grants, if any."""
        self._stop_waiting(watched)
        token = self._access.token_now(watched.digest)
        try:
            shared = None if token is None else self._shared_of(token, watched.digest)
        except NotReady:
            state.pending, shared = True, None
            self._pending[watched] = None
            if self._preparing is None or self._preparing.done():
                self._preparing = asyncio.get_running_loop().create_task(self._prepare(), name="catalog: long policy")
        self._dependents.note(watched, (watched.digest.hex(), *(() if shared is None else shared.depends_on)))
        if token is None or shared is None:
            return None
        state.accessor_id, state.expiration_time_ns = token.accessor_id, token.expiration_time_ns
        if token.expiration_time_ns:
            left_s = (token.expiration_time_ns - self._access.clock_ns()) / 1e9
            watched.timer = asyncio.get_running_loop().call_later(left_s, watched.stream.queue_update, watched)
        return shared.data

    def forget(self, watched: _WatchedToken) -> None:
        self._stop_waiting(watched)
        self._dependents.remove(watched)

    def _stop_waiting(self, watched: _WatchedToken) -> None:
        self._pending.pop(watched, None)
        if watched.timer is not None:
            watched.timer.cancel()
            watched.timer = None

    def _shared_of(self, token: Token, secret_digest: bytes) -> _SharedGrants | None:
        shared = self._shared.get(token.links)
        if shared is None:
            grants = self._access.grants_now(secret_digest)
            if grants is None or grants.token.accessor_id != token.accessor_id:  # it has just expired
                return None
            if self._shared_bytes > MAX_CACHE_BYTES:
                self._forget_shared()
            shared = self._shared[token.links] = _SharedGrants(shared_grants(grants), self._access.linked_ids(token))
            self._shared_bytes += len(shared.data) + CACHE_OVERHEAD_BYTES
        return shared

    def _forget_shared(self) -> None:
        self._shared.clear()
        self._shared_bytes = 0

    async def _prepare(self) -> None:
        while self._pending:
            watched = next(iter(self._pending))
            await self._access.prepare(watched.digest)
            if watched in self._pending:
                del self._pending[watched]
                watched.stream.queue_update(watched)


class StreamTokens:
    """The tokens of one Watch stream. ``wake`` is called when there is something to send.

    The stream must send everything that ``turn`` returns before it responds to a read barrier.
    """

    def __init__(self, watches: TokenWatches, wake: Callable[[], None]) -> None:
        self._watches = watches
        self._wake = wake
        self._tokens: dict[int, _WatchedToken] = {}
        self._due: dict[_WatchedToken, None] = {}
        """The tokens whose state must be sent, oldest first."""

    @property
    def is_quiet(self) -> bool:
        """Whether nothing is left to send."""
        return not self._due

    def handle(self, request: pb.WatchTokens) -> None:
        """Adds and removes tokens as requested. Raises ``BadRequest`` or ``Busy``, after which the stream must be closed."""
        if max(len(request.add), len(request.remove)) > MAX_BATCH:
            raise BadRequest(f"tokens.add and tokens.remove must not exceed {MAX_BATCH} items each", field="tokens")
        for number in request.remove:
            self._remove(number)
        for each in request.add:
            self._remove(each.number)
            if len(self._tokens) >= MAX_TOKENS:
                raise Busy(f"the stream has reached the limit of {MAX_TOKENS} watched tokens")
            watched = self._tokens[each.number] = _WatchedToken(self, each.number, each.secret)
            self.queue_update(watched)

    def queue_update(self, watched: _WatchedToken) -> None:
        """Queues the token's state for one of the next messages."""
        if not self._due:
            self._wake()
        self._due[watched] = None

    def turn(self) -> SendTokens | None:
        """Returns the next message, or None if no update is queued."""
        if not self._due:
            return None
        message, time_slice, size = pb.TokenStates(index=self._watches.index()), TimeSlice(), 0
        grant_numbers: dict[bytes, int] = {}
        for watched in tuple(itertools.islice(self._due, MAX_BATCH)):
            del self._due[watched]
            state = message.states.add(number=watched.number)
            if (grants := self._watches.describe(watched, state)) is not None:
                if grants not in grant_numbers:
                    message.grants.append(grants)
                    grant_numbers[grants] = len(message.grants)
                    size += len(grants)
                state.grants = grant_numbers[grants]
            if size >= MAX_RESPONSE_BYTES or time_slice.is_over():
                break
        return SendTokens(message, size)

    def close(self) -> None:
        for number in tuple(self._tokens):
            self._remove(number)

    def _remove(self, number: int) -> None:
        watched = self._tokens.pop(number, None)
        if watched is not None:
            self._due.pop(watched, None)
            self._watches.forget(watched)
