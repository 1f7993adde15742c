"""Wraps the local role's writes to the catalog, and detects when a refused write should be retried because its token's permissions have
changed."""

from collections.abc import Callable
from functools import partial
from typing import Final

from rostra.common.model.changes import Command
from rostra.common.rpc.caller import TOKEN
from rostra.errors import PermissionDenied, RostraError
from rostra.views.access.callers import Callers
from rostra.views.reader import Writer

MAX_WATCHED: Final = 64
"""Maximum number of tokens that are watched. It is far below the size of the process's token cache. Otherwise each refusal could evict
another refused token, which would look like a change of permissions."""


class WatchedWriter:
    """Writes with ``writer``. After a refusal, calls ``changed`` when the permissions of the token change. Tokens that do not exist are not
    watched."""

    def __init__(self, writer: Writer, callers: Callers, changed: Callable[[], None]) -> None:
        self._writer = writer
        self._callers = callers
        self._changed = changed
        self._watched: set[str] = set()

    async def write(self, command: Command, *, request_id: bytes = b"", timeout_s: float | None = None) -> int:
        try:
            return await self._writer.write(command, request_id=request_id, timeout_s=timeout_s)
        except PermissionDenied:
            await self._watch(TOKEN.get())
            raise

    async def caught_up(self, index: int, *, timeout_s: float) -> bool:
        return await self._writer.caught_up(index, timeout_s=timeout_s)

    async def _watch(self, secret: str) -> None:
        if secret in self._watched or len(self._watched) >= MAX_WATCHED:
            return
        self._watched.add(secret)
        try:
            (await self._callers.permissions(secret)).listen(partial(self._permissions_changed, secret))
        except RostraError:
            self._watched.discard(secret)

    def _permissions_changed(self, secret: str) -> None:
        self._watched.discard(secret)
        self._changed()
