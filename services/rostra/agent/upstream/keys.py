"""Keys, transactions and sessions for the gateway."""

from __future__ import annotations

import secrets
from collections.abc import AsyncGenerator, Sequence
from typing import Final

from grpc import aio

from rostra.agent.upstream.current_catalog import CurrentCatalog
from rostra.agent.upstream.transactions import read_in_parts
from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.key_answers import FoundKey, FoundKeys, ListedKeys
from rostra.common.model.keys import KeyValue, Transaction, TransactionResult
from rostra.common.model.proto_keys import key_value_from_proto
from rostra.common.model.sessions import Session
from rostra.common.role_clients.keys import KeyValueClient
from rostra.common.role_clients.sessions import SessionClient
from rostra.errors import PermissionDenied, Unavailable
from rostra.v1 import common_pb2, keys_pb2

REQUEST_ID_BYTES: Final = 16


class CatalogKeys:
    """Implements the gateway's interface for keys."""

    def __init__(self, current: CurrentCatalog) -> None:
        self._current = current
        self._last: tuple[aio.Channel, KeyValueClient] | None = None

    def get_at_once(self, keys: Sequence[bytes], consistency: Consistency) -> FoundKeys | None:
        channel = self._current.channel_now()
        answer = None if channel is None else self._client(channel).get_at_once(keys, consistency)
        if answer is None or any(result.refusal for result in answer.results):  # ``get`` raises the refusal
            return None
        return _found(answer)

    async def get(self, keys: Sequence[bytes], consistency: Consistency, datacenter: str = "") -> FoundKeys:
        found = _found(await self._current.ask(lambda channel: self._client(channel, datacenter).get(keys, consistency)))
        if not found.keys:
            raise Unavailable("the catalog answered without a key")
        return found

    async def list(
        self,
        prefix: bytes,
        consistency: Consistency,
        datacenter: str = "",
        *,
        names_only: bool = False,
        separator: bytes = b"",
        after: bytes = b"",
        limit: int = 0,
    ) -> ListedKeys:
        async def start(channel: aio.Channel) -> ListedKeys:
            client = self._client(channel, datacenter)
            parts = client.list(prefix, consistency, names_only=names_only, separator=separator, after=after, limit=limit)
            meta, first = await anext(parts, (None, ()))
            if meta is None:
                raise Unavailable("the catalog did not say how fresh its answer is")
            return ListedKeys(meta.index, _contact(meta), _all_parts(first, parts))

        return await self._current.ask(start)

    async def transact(self, transaction: Transaction, consistency: Consistency, datacenter: str = "") -> TransactionResult:
        request_id = secrets.token_bytes(REQUEST_ID_BYTES)

        async def transact(channel: aio.Channel) -> TransactionResult:
            client = self._client(channel, datacenter)
            return (await client.transact(transaction, consistency, request_id=request_id))[1]

        return await self._current.ask(transact, only_once=True)

    def read(self, transaction: Transaction, consistency: Consistency, datacenter: str = "") -> AsyncGenerator[TransactionResult, None]:
        return read_in_parts(self._current, transaction, consistency, datacenter)

    def _client(self, channel: aio.Channel, datacenter: str = "") -> KeyValueClient:
        """The client of this datacenter is kept, because making one takes longer than a call."""
        if datacenter:
            return KeyValueClient(channel, datacenter)
        if self._last is None or self._last[0] is not channel:
            self._last = (channel, KeyValueClient(channel))
        return self._last[1]


class CatalogSessions:
    """Implements the gateway's interface for sessions."""

    def __init__(self, current: CurrentCatalog) -> None:
        self._current = current

    async def create(self, session: Session, datacenter: str = "") -> str:
        request_id = secrets.token_bytes(REQUEST_ID_BYTES)  # a repeated request gets the same session

        async def create(channel: aio.Channel) -> str:
            return (await SessionClient(channel, datacenter).create(session, request_id=request_id))[0]

        return await self._current.ask(create, only_once=True)

    async def destroy(self, session_id: str, datacenter: str = "") -> None:
        await self._current.ask(lambda channel: SessionClient(channel, datacenter).destroy(session_id))

    async def renew(self, session_id: str, datacenter: str = "") -> tuple[Session, float | None]:
        return await self._current.ask(lambda channel: SessionClient(channel, datacenter).renew(session_id))


async def _all_parts(
    first: Sequence[KeyValue], others: AsyncGenerator[tuple[common_pb2.ReadMeta | None, Sequence[KeyValue]], None]
) -> AsyncGenerator[Sequence[KeyValue], None]:
    try:
        yield first
        async for _, part in others:
            yield part
    finally:
        await others.aclose()


def _found(answer: keys_pb2.GetKeysResponse) -> FoundKeys:
    """Raises ``PermissionDenied`` if the token lost a right that it had when the request was checked."""
    refusal = next((each.refusal for each in answer.results if each.refusal), "")
    if refusal:
        raise PermissionDenied(refusal)
    keys = [FoundKey(key_value_from_proto(each.record) if each.HasField("record") else None, each.index) for each in answer.results]
    return FoundKeys(keys, _contact(answer.meta))


def _contact(meta: common_pb2.ReadMeta) -> Contact:
    return Contact(known_leader=meta.known_leader, last_contact_ms=meta.last_contact_ms)
