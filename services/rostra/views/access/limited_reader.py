"""Restricts catalog reads to what one ACL token may see. It is for roles that use a token of the agent, not that of a request."""

import asyncio
from collections.abc import Callable, Sequence

from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.topics import Topic
from rostra.errors import RostraError
from rostra.views.access.callers import Callers, TokenPermissions
from rostra.views.reader import ReadCallback, Reader, Reading
from rostra.views.view import View


class LimitedReader:
    """Wraps a ``Reader``, and implements the same interface. ``secret`` is called at each read and returns the token. All methods that wait
    raise ``PermissionDenied`` if the token is unknown."""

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

    def mark_used(self) -> None:
        self._reader.mark_used()

    def peek(self, topics: Sequence[Topic]) -> Reading | None:
        permissions = self._callers.cached_permissions(self._secret())
        return None if permissions is None else self._reader.peek(permissions.scope_topics(topics))

    def peek_node(self, topic: Topic) -> View | None:
        permissions = self._callers.cached_permissions(self._secret())
        return None if permissions is None else self._reader.peek_node(permissions.scope_topics((topic,))[0])

    def read_once(self, topic: Topic, on_done: ReadCallback) -> bool:
        permissions = self._callers.cached_permissions(self._secret())
        if permissions is None:
            return False
        return self._reader.read_once(
            permissions.scope_topics((topic,))[0], lambda outcome: on_done(outcome if permissions.is_current else None)
        )

    async def read(self, topics: Sequence[Topic], consistency: Consistency, *, timeout_s: float | None = None) -> Reading:
        """Reads with the token's permissions, and reads again if they have changed meanwhile."""
        secret = self._secret()
        while True:
            permissions = await self._callers.permissions(secret)
            try:
                reading = await self._reader.read(permissions.scope_topics(topics), consistency, timeout_s=timeout_s)
            except RostraError:
                if permissions.is_current:
                    raise
            else:
                if permissions.is_current:
                    return reading

    async def wait(
        self, topics: Sequence[Topic], consistency: Consistency, changed: Callable[[Reading], bool], *, timeout_s: float
    ) -> Reading:
        clock = asyncio.get_running_loop().time
        deadline = clock() + timeout_s

        async def wait(permissions: TokenPermissions) -> Reading:
            return await self._reader.wait(permissions.scope_topics(topics), consistency, changed, timeout_s=max(0.0, deadline - clock()))

        return await self._callers.while_current(self._secret(), wait)
