"""Transactions that only read, for the gateway. Their results may be larger than a message."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Final

from grpc import aio

from rostra.agent.upstream.current_catalog import CurrentCatalog
from rostra.common.model.consistency import Consistency
from rostra.common.model.keys import KeyVerb, Transaction, TransactionResult
from rostra.common.role_clients.keys import KeyValueClient
from rostra.errors import Unavailable, Unsupported

FEW: Final = 4
"""So many keys of the largest size fit into the answer of a single call, which costs less than a stream."""

Parts = AsyncGenerator[TransactionResult, None]


async def read_in_parts(current: CurrentCatalog, transaction: Transaction, consistency: Consistency, datacenter: str) -> Parts:
    """Yields at least one part. Asks again if a server fails before the first."""
    operations = transaction.operations
    may_be_large = len(operations) > FEW or any(operation.verb is KeyVerb.GET_TREE for operation in operations)

    async def start(channel: aio.Channel) -> tuple[TransactionResult, Parts | None]:
        client = KeyValueClient(channel, datacenter)
        if may_be_large:
            parts = client.stream_transaction(transaction, consistency)
            try:
                return await anext(parts), parts
            except StopAsyncIteration:
                raise Unavailable("the catalog answered without a result") from None
            except Unsupported:
                pass  # a server of an older version answers in one message, or says that the results are too large
        return (await client.transact(transaction, consistency))[1], None

    first, others = await current.ask(start)
    if others is None:
        yield first
        return
    async with aclosing(others):
        yield first
        async for part in others:
            yield part
