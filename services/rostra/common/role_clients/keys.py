"""Client of ``KeyValueService``. Takes and returns domain values."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from grpc import aio
from msgspec import Struct

from rostra.common.model.consistency import Consistency
from rostra.common.model.keys import KeyOperation, KeyValue, KeyVerb, Transaction, TransactionResult
from rostra.common.model.proto_keys import key_value_from_proto, transaction_result_from_proto, transaction_to_proto
from rostra.common.role_clients.calls import TIMEOUT_S, answer_of, request_header
from rostra.common.rpc.status import error_from_rpc, readable
from rostra.errors import Unavailable
from rostra.v1 import common_pb2, keys_pb2
from rostra.v1.keys_pb2_grpc import KeyValueServiceStub


class Outcome(Struct, frozen=True):
    """Whether a write was applied, at which log index, and else why not."""

    applied: bool
    index: int
    reason: str = ""


class KeyValueClient:
    """Calls one catalog, for its own datacenter or the named one."""

    def __init__(self, channel: aio.Channel, datacenter: str = "") -> None:
        self._stub: Any = KeyValueServiceStub(channel)
        self._datacenter = datacenter

    async def get(
        self, keys: Sequence[bytes], consistency: Consistency = Consistency.DEFAULT, timeout_s: float = TIMEOUT_S
    ) -> keys_pb2.GetKeysResponse:
        """The message with the keys: those who read much convert only what they need. It may have fewer results than there are ``keys``:
        ask again for the rest."""
        request = self._get(keys, consistency, timeout_s)
        answer: keys_pb2.GetKeysResponse = await answer_of(self._stub.GetKeys(request, timeout=timeout_s))
        return answer

    def get_at_once(self, keys: Sequence[bytes], consistency: Consistency = Consistency.DEFAULT) -> keys_pb2.GetKeysResponse | None:
        """``get`` without a turn of the event loop. None if the catalog is in another process, would have to wait, or refuses."""
        at_once: Callable[[object], keys_pb2.GetKeysResponse | None] | None = getattr(self._stub.GetKeys, "at_once", None)
        return None if at_once is None else at_once(self._get(keys, consistency, TIMEOUT_S))

    async def list(
        self,
        prefix: bytes,
        consistency: Consistency = Consistency.DEFAULT,
        *,
        names_only: bool = False,
        separator: bytes = b"",
        after: bytes = b"",
        limit: int = 0,
        timeout_s: float = TIMEOUT_S,
    ) -> AsyncGenerator[tuple[common_pb2.ReadMeta | None, Sequence[KeyValue]], None]:
        """The keys with that prefix in parts, all of one moment. The first part has the freshness and the index of the answer."""
        call = self._stub.ListKeyValues(
            keys_pb2.ListKeyValuesRequest(
                header=request_header(self._datacenter, timeout_s),
                consistency=common_pb2.Consistency.ValueType(consistency.value),
                prefix=prefix,
                names_only=names_only,
                separator=separator,
                after=after,
                limit=limit,
            )
        )
        with _reading(call):
            async for part in call:
                meta = part.meta if readable(part).HasField("meta") else None
                yield meta, [key_value_from_proto(record) for record in part.records]

    async def write(self, operation: KeyOperation, *, request_id: bytes = b"", timeout_s: float = TIMEOUT_S) -> Outcome:
        """Applies one writing operation."""
        header = request_header(self._datacenter, timeout_s, request_id)
        if operation.verb in (KeyVerb.DELETE, KeyVerb.DELETE_CAS, KeyVerb.DELETE_TREE):
            removal = keys_pb2.DeleteKeysRequest(header=header, key=operation.key, with_prefix=operation.verb is KeyVerb.DELETE_TREE)
            if operation.verb is KeyVerb.DELETE_CAS:
                removal.only_at_index = operation.index
            removed = await answer_of(self._stub.DeleteKeys(removal, timeout=timeout_s))
            return Outcome(removed.applied, removed.index)
        change = keys_pb2.PutKeyRequest(header=header, key=operation.key, value=operation.value, flags=operation.flags)
        match operation.verb:
            case KeyVerb.CAS:
                change.only_at_index = operation.index
            case KeyVerb.LOCK:
                change.acquire = operation.session
            case KeyVerb.UNLOCK:
                change.release = operation.session
            case _:
                assert operation.verb is KeyVerb.SET, f"{operation.verb} does not write"
        written = await answer_of(self._stub.PutKey(change, timeout=timeout_s))
        return Outcome(written.applied, written.index, written.reason)

    async def transact(
        self,
        transaction: Transaction,
        consistency: Consistency = Consistency.DEFAULT,
        *,
        request_id: bytes = b"",
        timeout_s: float = TIMEOUT_S,
    ) -> tuple[int, TransactionResult]:
        """Applies all operations together, or none. Returns the log index and the result, which has the errors if nothing was changed."""
        request = keys_pb2.TransactRequest(
            header=request_header(self._datacenter, timeout_s, request_id),
            transaction=transaction_to_proto(transaction),
            consistency=common_pb2.Consistency.ValueType(consistency.value),
        )
        answer = await answer_of(self._stub.Transact(request, timeout=timeout_s))
        return answer.index, transaction_result_from_proto(answer.result)

    async def stream_transaction(
        self, transaction: Transaction, consistency: Consistency = Consistency.DEFAULT, timeout_s: float = TIMEOUT_S
    ) -> AsyncGenerator[TransactionResult, None]:
        """The result of a transaction that only reads, in parts. An older server raises ``Unsupported``."""
        call = self._stub.StreamTransaction(
            keys_pb2.StreamTransactionRequest(
                header=request_header(self._datacenter, timeout_s),
                transaction=transaction_to_proto(transaction),
                consistency=common_pb2.Consistency.ValueType(consistency.value),
            )
        )
        with _reading(call):
            async for part in call:
                yield transaction_result_from_proto(readable(part).result)

    def _get(self, keys: Sequence[bytes], consistency: Consistency, timeout_s: float) -> keys_pb2.GetKeysRequest:
        return keys_pb2.GetKeysRequest(
            header=request_header(self._datacenter, timeout_s),
            consistency=common_pb2.Consistency.ValueType(consistency.value),
            keys=keys,
        )


@contextmanager
def _reading(call: Any) -> Iterator[None]:
    """Converts the errors of a stream, and ends it."""
    try:
        yield
    except aio.AioRpcError as error:
        raise error_from_rpc(error) from None
    except aio.UsageError as error:
        raise Unavailable(str(error)) from None
    finally:
        call.cancel()
