"""Decides which of this cluster's tokens may use a link (a connection for reading another cluster), and detects when that changes while a
call is open."""

import asyncio
import itertools
from typing import NamedTuple

from rostra.catalog.authorization.access_control import AccessControl
from rostra.catalog.authorization.token_watches import StreamTokens, TokenWatches
from rostra.common.access.link_use import require_link_use
from rostra.common.loop.time_slices import in_slices
from rostra.common.model.access import ANONYMOUS_SECRET, digest
from rostra.errors import RostraError, UnknownToken
from rostra.v1.catalog_stream_pb2 import WatchedToken, WatchTokens


class _Decision(NamedTuple):
    secret: str
    is_permitted: bool


class CallTokens:
    """The tokens of one call across a link. Close this object when the call finishes."""

    def __init__(self, access: AccessControl, watches: TokenWatches) -> None:
        self._access = access
        self._changed = asyncio.Event()
        self._stream = StreamTokens(watches, self._changed.set)
        self._numbers = itertools.count(1)
        self._followed: dict[int, _Decision] = {}

    def is_known(self, secret: str) -> bool:
        """Whether this server has the token, without catching up with the leader."""
        return self._access.token_now(digest(secret or ANONYMOUS_SECRET)) is not None

    async def refusal(self, secret: str, *, catches_up: bool = False) -> RostraError | None:
        """Returns why the token may not use a link, or None. With ``catches_up``, an unknown token is confirmed with the leader."""
        if not (catches_up or self.is_known(secret)):
            return UnknownToken()
        try:
            require_link_use(await self._access.caller(secret))
        except RostraError as error:
            return error
        return None

    def follow(self, secret: str, *, is_permitted: bool) -> int:
        """Starts watching for a change in whether a token may use the link.

        Returns a handle to pass to ``forget``. Raises ``Busy`` if there are too many tokens.
        """
        number = next(self._numbers)
        self._stream.handle(WatchTokens(add=[WatchedToken(number=number, secret=secret)]))
        self._followed[number] = _Decision(secret, is_permitted)
        return number

    def forget(self, number: int) -> None:
        self._stream.handle(WatchTokens(remove=[number]))
        del self._followed[number]

    async def first_change(self) -> RostraError | None:
        """Waits until a watched token gains or loses its permission, and returns its new ``refusal``."""
        while True:
            await self._changed.wait()
            self._changed.clear()
            while (due := self._stream.turn()) is not None:
                async for state in in_slices(tuple(due.states.states)):
                    if (followed := self._followed.get(state.number)) is not None:
                        refusal = await self.refusal(followed.secret)
                        if followed.is_permitted != (refusal is None):
                            return refusal

    def close(self) -> None:
        self._stream.close()
