"""Asks one server after the other."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from typing import TypeVar

from rostra.errors import NotConnected, RostraError, Unavailable, UnknownOutcome

Server = TypeVar("Server")
Answer = TypeVar("Answer")


async def ask_in_turn(
    servers: Iterable[Server], ask: Callable[[Server], Awaitable[Answer]], no_servers: RostraError, *, again: bool
) -> Answer:
    """Calls ``ask`` with one server after the other until one answers. Raises the last error, or ``no_servers`` if there are none. A
    server that cannot be reached does not hide what another one said.
    ``again`` permits a further attempt even if the previous server may have done what was asked."""
    error = no_servers
    for server in servers:
        try:
            return await ask(server)
        except Unavailable as failure:
            if isinstance(failure, UnknownOutcome) and not again:
                raise
            if error is no_servers or not isinstance(failure, NotConnected):
                error = failure
    raise error
