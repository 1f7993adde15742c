"""Keeps writing the registrations of a token that has been replaced and has ended (``token_replacement``)."""

from functools import partial
from typing import Final

from rostra.common.model.changes import Command
from rostra.common.model.token_replacement import sync_secret
from rostra.common.rpc.caller import TOKEN, acting_for
from rostra.errors import UnknownToken
from rostra.local.credentials import OwnTokens
from rostra.views.reader import Writer

MAX_REMEMBERED: Final = 4096


class ReplacedTokenWriter:
    """Writes with ``writer``. If the token does not exist, repeats the write with its sync secret."""

    def __init__(self, writer: Writer, tokens: OwnTokens) -> None:
        self._writer = writer
        self._tokens = tokens
        self._replaced: set[str] = set()
        """The secrets whose last write needed the sync secret. Their next write starts with it, which saves a refusal."""

    async def write(self, command: Command, *, request_id: bytes = b"", timeout_s: float | None = None) -> int:
        write = partial(self._writer.write, command, request_id=request_id, timeout_s=timeout_s)
        secret, own = TOKEN.get(), self._tokens.for_agent
        if secret in ("", own):
            return await write()
        if secret not in self._replaced:
            try:
                return await write()
            except UnknownToken:
                if len(self._replaced) >= MAX_REMEMBERED:
                    self._replaced.clear()
        try:
            with acting_for(sync_secret(secret, own)):
                index = await write()
        except UnknownToken:
            self._replaced.discard(secret)
            raise
        self._replaced.add(secret)
        return index

    async def caught_up(self, index: int, *, timeout_s: float) -> bool:
        return await self._writer.caught_up(index, timeout_s=timeout_s)
