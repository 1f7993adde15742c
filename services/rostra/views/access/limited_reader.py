"""Reads the views with the rights of a token, for roles that act for an agent and not for a request."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence

from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.topics import Topic
from rostra.errors import RostraError
from rostra.views.access.callers import Callers, Rights
from rostra.views.reader import Reader, Reading, Tell
from rostra.views.view import View


class LimitedReader:
    """Implements ``Reader``. ``secret`` returns the token at each read. All methods that wait raise ``PermissionDenied`` if it is
    unknown."""

    def __init__(self, reader: Reader, callers: Callers, secret: Callable[[], str]) -> None:
        self._reader = reader
        self._callers = callers
        self._secret = secret

    @property
    def contact(self) -> Contact:
        return self._reader.contact

    @property
    def changes(self) -> int:
        return self._reader.changes

    @property
    def finds_addresses(self) -> bool:
        return self._reader.finds_addresses

    def use(self) -> None:
        self._reader.use()

    def peek(self, topics: Sequence[Topic]) -> Reading | None:
        rights = self._callers.rights_now(self._secret())
        return None if rights is None else self._reader.peek(rights.see(topics))

    def peek_node(self, topic: Topic) -> View | None:
        rights = self._callers.rights_now(self._secret())
        return None if rights is None else self._reader.peek_node(rights.see((topic,))[0])

    def ask(self, topic: Topic, tell: Tell) -> bool:
        rights = self._callers.rights_now(self._secret())
        if rights is None:
            return False
        return self._reader.ask(rights.see((topic,))[0], lambda outcome: tell(outcome if rights.is_current else None))

    async def read(self, topics: Sequence[Topic], consistency: Consistency, *, timeout_s: float | None = None) -> Reading:
        """Reads again if the rights have changed meanwhile."""
        secret = self._secret()
        while True:
            rights = await self._callers.rights(secret)
            try:
                reading = await self._reader.read(rights.see(topics), consistency, timeout_s=timeout_s)
            except RostraError:
                if rights.is_current:
                    raise
            else:
                if rights.is_current:
                    return reading

    async def wait(self, topics: Sequence[Topic], changed: Callable[[Reading], bool], *, timeout_s: float) -> Reading:
        clock = asyncio.get_running_loop().time
        end = clock() + timeout_s

        async def wait(rights: Rights) -> Reading:
            return await self._reader.wait(rights.see(topics), changed, timeout_s=max(0.0, end - clock()))

        return await self._callers.while_current(self._secret(), wait)
