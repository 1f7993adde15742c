"""Restores a backup from an upload."""

from collections.abc import AsyncIterator
from typing import Any

from rostra.catalog.backup.restore_upload import restore
from rostra.common.model.catalog import RestorePart
from rostra.common.model.commands import encode_command
from rostra.common.model.keys import MAX_COMMAND_BYTES

from ..helpers import Book


async def upload(book: Book, data: bytes) -> list[Any]:
    async def chunks() -> AsyncIterator[bytes]:
        yield data

    async def propose(part: RestorePart) -> int:
        assert len(encode_command(part, bytes(16)).data) <= MAX_COMMAND_BYTES
        return book.ok(part).outcome.index

    return [step async for step in restore(chunks(), lambda: book.state, propose)]
