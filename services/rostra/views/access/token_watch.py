"""Caches what the catalog reports about the ACL tokens in use in this process, and keeps it up to date over the Watch stream.

The server sends a change of a token before it responds to a later read barrier, so a fresh read never uses outdated permissions. Tokens are
tracked separately from the watched topics. Tokens with the same policies and roles share one copy of them, their *grants*.

The stream's driver calls ``open`` and ``close``, sends what ``take`` returns, and passes the responses to ``on_states``. While tokens from
an earlier stream are being requested again (``renewing``), token requests must be sent before any barrier.

The server *lags* while it has not reached the log index that this process has already seen (``history.unconfirmed_index`` is then not 0).
"""

import asyncio
import itertools
from collections import OrderedDict
from collections.abc import Callable, Iterator
from typing import Final, Protocol

from msgspec.structs import replace

from rostra.common.loop.timeouts import timeout_in_steps
from rostra.common.model.access import ANONYMOUS_SECRET, ANONYMOUS_TOKEN, TokenGrants
from rostra.common.model.consistency import Consistency
from rostra.common.model.log_position import FollowedLog
from rostra.common.model.secret import bounded_secret
from rostra.common.role_clients.token_messages import TokenState, TokenStates, WatchTokens, read_grants
from rostra.errors import Busy, RostraError
from rostra.views.barriers import Barrier

MAX_BYTES: Final = 64 * 1024 * 1024
"""Memory for tokens and their permissions: about 40,000 tokens that share some policies. The least recently used is forgotten first."""
TOKEN_BYTES: Final = 1536
"""Memory of one token in this process, without its secret and its grants."""
GRANTS_BYTES: Final = 8192
"""Memory of one set of grants, without its rules."""
RULES_FACTOR: Final = 8
"""Rules that were parsed and merged take this many times the bytes of their text."""
MIN_TOKENS: Final = 1024
"""This many tokens are kept however long their policies are. Otherwise blocking queries could evict each other's tokens forever."""
MAX_LOOKUPS: Final = 4096
"""Maximum number of tokens that are looked up concurrently. A further one is refused with ``Busy``."""
MAX_BATCH: Final = 256
"""Maximum number of tokens that one message adds, and that it removes."""


class Driver(Protocol):
    """The part of the driver of the Watch stream that this module needs."""

    upstream: str

    def mark_needed(self) -> None: ...

    def wake(self) -> None: ...

    def barrier(self, consistency: Consistency) -> asyncio.Future[Barrier]: ...

    def no_leader_error(self) -> RostraError: ...


class _SharedGrants:
    """Parsed grants that several tokens share. ``users`` counts these tokens."""

    __slots__ = ("data", "grants", "size", "users")

    def __init__(self, data: bytes) -> None:
        self.data = data
        self.grants = read_grants(data)
        self.size = GRANTS_BYTES + RULES_FACTOR * len(data)
        self.users = 0


class _Token:
    """One watched token."""

    __slots__ = (
        "accessor_id",
        "expiration_ns",
        "history",
        "index",
        "is_unconfirmed",
        "number",
        "secret",
        "shared",
        "stream",
        "waiters",
    )

    def __init__(self, number: int, secret: str) -> None:
        self.number = number
        """Identifies the token in the messages of the stream."""
        self.secret = secret
        self.shared: _SharedGrants | None = None
        """The token's grants. None while the token is not known to be valid."""
        self.accessor_id = ""
        self.expiration_ns = 0
        self.index = 0
        """The log index at which the server reported this state."""
        self.history = ""
        """The name of the log that this index belongs to."""
        self.stream = 0
        """The number of the stream on which the server has responded; 0 while a response is awaited."""
        self.waiters = 0
        """The number of lookups that wait for this token."""
        self.is_unconfirmed = False
        """Whether the response may be outdated, and counts only after a barrier."""

    @property
    def is_known(self) -> bool:
        return self.shared is not None and not self.is_unconfirmed


class TokenWatch:
    """The watched tokens of a hub. ``history`` tracks the log that the hub follows; its name changes with a rollback or rebuild of the
    cluster. ``hold_s`` returns how long a read waits for a leader."""

    def __init__(self, driver: Driver, history: FollowedLog, hold_s: Callable[[], float]) -> None:
        self._hold_s = hold_s
        self._driver = driver
        self._history = history
        self._tokens: OrderedDict[str, _Token] = OrderedDict()
        self._by_number: dict[int, _Token] = {}
        self._numbers = itertools.count(1)
        self._shared: dict[bytes, _SharedGrants] = {}
        self._bytes = 0
        self._streams = itertools.count(1)
        self._stream = 0
        """The number of the current stream; 0 while there is none."""
        self._no_server_since: float | None = None
        """When a lookup first found that there is no server; None while there is one."""
        self._to_add: dict[int, str] = {}
        self._to_remove: list[int] = []
        self._lookups: dict[_Token, asyncio.Event] = {}
        """The tokens that are being looked up. The event is set at each response."""
        self._removed_at = 0
        """The highest index at which a token was found to be gone."""
        self.renewing: set[int] = set()
        """The numbers of tokens from earlier streams on which the current server has not reported yet."""
        self.touch: Callable[[str], None] = self._tokens.move_to_end
        """Marks a cached token as recently used."""
        self.on_change: Callable[[str], None] = lambda secret: None
        """Called when what ``look_up`` returned for a secret has changed, or is no longer watched."""
        self.on_removal: Callable[[str], None] = lambda secret: None
        """Called when a secret is no longer watched."""

    def __len__(self) -> int:
        return len(self._tokens)

    @property
    def upstream(self) -> str:
        """Address of the catalog; empty if there is none."""
        return self._driver.upstream

    @property
    def has_lookups(self) -> bool:
        return bool(self._lookups)

    def server_found(self) -> None:
        self._no_server_since = None

    async def look_up(self, secret: str, *, is_fresh: bool, timeout_s: float, waits_for_server: bool) -> TokenGrants | None:
        """Returns the grants of a token, or None if it is not valid.

        A token that the server does not know may be new, so that response is confirmed by a barrier. With ``is_fresh``, every response is.
        The lookup gives up after ``timeout_s``. With ``waits_for_server``, it waits up to ``hold_s`` instead, unless this process has
        already had no server for that long.
        """
        token = self._tokens.get(secret)
        if token is None or is_fresh or not token.is_known:
            token = self._start_lookup(secret)
            try:
                async with timeout_in_steps(self._timeout_steps(timeout_s, self._hold_s() if waits_for_server else timeout_s)):
                    await self._resolve(token, is_fresh)
            except TimeoutError:
                raise self._driver.no_leader_error() from None
            finally:
                self._finish_lookup(token)
        if token.shared is None:
            return None
        grants = token.shared.grants
        return replace(grants, token=replace(grants.token, accessor_id=token.accessor_id, expiration_time_ns=token.expiration_ns))

    def release(self, secret: str) -> None:
        """Forgets a token, unless it is being looked up."""
        token = self._tokens.get(secret)
        if token is not None and not token.waiters:
            self._remove(token)

    def forget(self) -> None:
        """Forgets everything that servers have reported. Lookups in progress are sent again."""
        self._removed_at = 0
        for token in tuple(self._tokens.values()):
            if not token.waiters:
                self._remove(token)
                continue
            self._unwatch(token)
            self._set(token, TokenState(0))
            token.index = token.stream = 0
            token.number = next(self._numbers)
            self._watch(token)

    def open(self) -> None:
        """Starts a stream, and requests all tokens again."""
        self._stream = next(self._streams)
        self._to_add = {number: token.secret for number, token in self._by_number.items()}
        self.renewing = set(self._to_add)

    def close(self) -> None:
        """Handles the end of the stream. The tokens keep their state."""
        self._stream = 0
        self._to_add.clear()
        self._to_remove.clear()

    def take(self) -> WatchTokens | None:
        """Returns the next request to send, or None. All removals are sent before any addition, so that the server never watches more
        tokens than this process."""
        if not (self._to_add or self._to_remove):
            return None
        remove, self._to_remove = self._to_remove[:MAX_BATCH], self._to_remove[MAX_BATCH:]
        numbers = () if self._to_remove else tuple(itertools.islice(self._to_add, MAX_BATCH))
        return WatchTokens({number: bounded_secret(self._to_add.pop(number)) for number in numbers}, remove)

    def on_states(self, event: TokenStates) -> None:
        """Applies the token states that the server has sent, and wakes the lookups that wait for them."""
        for state in event.states:
            token = self._by_number.get(state.number)
            if token is None:
                continue
            self.renewing.discard(state.number)
            if state.is_pending:
                # The token exists, and its state follows later.
                token.stream = 0
            else:
                self._apply_state(token, state, event.index)
            if token.waiters:
                self._lookups[token].set()
            elif not token.is_known:
                self._remove(token)
        self._evict()

    def _apply_state(self, token: _Token, state: TokenState, index: int) -> None:
        """Stores the state of a token. A lagging server cannot revert a token to an older state, and cannot restore a removed token unless
        a barrier confirms it."""
        token.stream = self._stream
        is_older = bool(self._history.unconfirmed_index) and index < token.index
        if is_older and token.history == self._history.name:
            return
        was_known = token.is_known
        if token.shared is not None and state.grants is None:
            self._removed_at = max(self._removed_at, index)
        self._set(token, state)
        token.index, token.history = index, self._history.name
        # In report mode (missing permissions are logged, not enforced), an unknown token gets grants with the accessor ID of the anonymous
        # one.
        is_unknown_in_report_mode = state.accessor_id == ANONYMOUS_TOKEN and token.secret not in ("", ANONYMOUS_SECRET)
        may_be_gone = bool(self._history.unconfirmed_index) and index < self._removed_at
        token.is_unconfirmed = is_older or (not was_known and (is_unknown_in_report_mode or may_be_gone))

    def _set(self, token: _Token, state: TokenState) -> None:
        old = token.shared
        new = None if state.grants is None else self._shared.get(state.grants) or _SharedGrants(state.grants)
        if (old, token.accessor_id, token.expiration_ns) == (new, state.accessor_id, state.expiration_time_ns):
            return
        token.shared, token.accessor_id, token.expiration_ns = new, state.accessor_id, state.expiration_time_ns
        if new is not None:
            if not new.users:
                self._shared[new.data] = new
                self._bytes += new.size
            new.users += 1
        if old is not None:
            old.users -= 1
            if not old.users:
                del self._shared[old.data]
                self._bytes -= old.size
            self.on_change(token.secret)

    def _start_lookup(self, secret: str) -> _Token:
        token = self._tokens.get(secret)
        if token is None:
            if len(self._lookups) >= MAX_LOOKUPS:
                raise Busy(f"too many concurrent token lookups in this process (limit: {MAX_LOOKUPS})")
            token = self._tokens[secret] = _Token(next(self._numbers), secret)
            self._bytes += TOKEN_BYTES + len(secret)
            self._watch(token)
        if not token.waiters:
            self._lookups[token] = asyncio.Event()
        token.waiters += 1
        self._driver.mark_needed()
        return token

    def _finish_lookup(self, token: _Token) -> None:
        token.waiters -= 1
        if not token.waiters:
            del self._lookups[token]
            if not token.is_known:
                self._remove(token)

    def _timeout_steps(self, step_s: float, longest_s: float) -> Iterator[float]:
        """Yields the timeout of a lookup in steps: one step, and further ones while a server is expected."""
        clock = asyncio.get_running_loop().time
        deadline = clock() + longest_s
        self._expects_server(clock())  # notes since when the server is missing
        yield step_s
        while (now := clock()) < deadline and self._expects_server(now):
            yield min(step_s, deadline - now)

    def _expects_server(self, now: float) -> bool:
        """Whether there is a server, or this process may only be starting or moving to another one."""
        if not self._driver.upstream and self._no_server_since is None:
            self._no_server_since = now
        return self._no_server_since is None or now < self._no_server_since + self._hold_s()

    async def _resolve(self, token: _Token, is_fresh: bool) -> None:
        if not is_fresh:
            await self._wait_for_response(token)
        if is_fresh or not token.is_known:
            await self._confirm(token)

    async def _wait_for_response(self, token: _Token) -> None:
        """Waits until the current server has reported on the token."""
        responded = self._lookups[token]
        while not (self._stream and token.stream == self._stream):
            responded.clear()
            await responded.wait()

    async def _confirm(self, token: _Token) -> None:
        """Waits for a barrier that was sent after the response, on the same stream."""
        while True:
            before = (token.number, token.stream)
            await asyncio.shield(self._driver.barrier(Consistency.DEFAULT))
            if self._stream and before == (token.number, token.stream) == (token.number, self._stream):
                token.is_unconfirmed = False
                return
            await self._wait_for_response(token)

    def _watch(self, token: _Token) -> None:
        self._by_number[token.number] = token
        if self._stream:
            self._to_add[token.number] = token.secret
            self._driver.wake()

    def _unwatch(self, token: _Token) -> None:
        del self._by_number[token.number]
        self.renewing.discard(token.number)
        if self._to_add.pop(token.number, None) is None and self._stream:
            self._to_remove.append(token.number)
            self._driver.wake()

    def _remove(self, token: _Token) -> None:
        del self._tokens[token.secret]
        self._bytes -= TOKEN_BYTES + len(token.secret)
        self._unwatch(token)
        self._set(token, TokenState(0))
        self.on_removal(token.secret)

    def _evict(self) -> None:
        """Evicts the least recently used tokens until the limits are met. Tokens that are being looked up do not count, so that a flood of
        unknown tokens evicts no others."""
        while len(self._tokens) - len(self._lookups) > MIN_TOKENS and self._bytes - len(self._lookups) * TOKEN_BYTES > MAX_BYTES:
            self._remove(next(token for token in self._tokens.values() if not token.waiters))
