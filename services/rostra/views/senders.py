"""Tells a gRPC port which callers may write keys, before it reads their requests."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from rostra.views.callers import Callers


class CachedSenders:
    """Implements ``intake.Senders``. Without ``callers``, no token is known. ``default`` returns the token for calls without one."""

    def __init__(self, callers: Callers | None, default: Callable[[], str] = str) -> None:
        self._callers = callers
        self._default = default

    def may_write_keys(self, secret: str) -> bool | None:
        if self._callers is None:
            return None
        if not self._callers.is_on:
            return True
        rights = self._callers.rights_now(secret or self._default())
        return None if rights is None else rights.may_write_keys

    async def look_up(self, secret: str) -> None:
        if self._callers is not None:
            await self._callers.rights(secret or self._default())
