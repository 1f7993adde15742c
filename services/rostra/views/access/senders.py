"""Decides which gRPC calls are exempt from a port's limit on unauthenticated requests, because they have a valid token.

The port checks this before it reads the request of a call. Both classes implement ``intake_turns.ExemptionCheck``.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from rostra.common.model.access import ANONYMOUS_TOKEN, Token
lazy from rostra.views.access.callers import Callers, TokenPermissions

CACHE_TTL_S: Final = 60.0
"""How long a deleted token can stay exempt in ``ResolvedSenders``. Its requests are still refused."""


class CachedSenders:
    """Checks tokens against the permissions that the hub caches and watches. ``default`` returns the token for calls without one."""

    def __init__(self, callers: Callers, default: Callable[[], str] = str) -> None:
        self._callers = callers
        self._default = default

    def is_exempt(self, secret: str) -> bool:
        permissions = self._callers.cached_permissions(secret or self._default())
        return permissions is not None and _exempts(permissions, secret)

    async def look_up(self, secret: str) -> bool:
        return _exempts(await self._callers.permissions(secret or self._default()), secret)


def _exempts(permissions: TokenPermissions, secret: str) -> bool:
    """Whether a call with these permissions is exempt. A caller that may write keys needs no token, because it could fill the memory with
    values anyway."""
    return permissions.may_write_keys or (
        bool(secret) and permissions.permits_anything and permissions.caller.accessor_id != ANONYMOUS_TOKEN
    )


class ResolvedSenders:
    """Checks tokens in a process that has no hub. ``resolve`` reads a token from a catalog, and must not need a leader."""

    def __init__(self, resolve: Callable[[str], Awaitable[Token]]) -> None:
        self._resolve = resolve
        self._valid: set[str] = set()

    def is_exempt(self, secret: str) -> bool:
        return secret in self._valid

    async def look_up(self, secret: str) -> bool:
        if not secret:
            return False
        token = await self._resolve(secret)
        if token.accessor_id == ANONYMOUS_TOKEN or token.links == Token("").links:
            return False
        self._valid.add(secret)
        asyncio.get_running_loop().call_later(CACHE_TTL_S, self._valid.discard, secret)
        return True
