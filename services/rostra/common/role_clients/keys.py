"""Client of ``KeyValueService``: keys, their history, and transactions. Takes and returns domain values."""

from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing
from typing import Final

from grpc import aio
from msgspec import Struct

from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.key_responses import FoundKey, FoundKeys, KeyPrefix, ListedKeys
from rostra.common.model.keys import KeyOperation, KeyValue, KeyVerb, Transaction, TransactionResult
from rostra.common.model.packed_instances import LAYOUT, unpack_page
from rostra.common.model.proto_keys import key_value_from_proto, transaction_result_from_proto, transaction_to_proto
from rostra.common.model.selections import InProcessLists
from rostra.common.model.small_reads import InProcessReads
from rostra.common.role_clients.calls import RetryPolicy, ServerChoice, ServerClient, converted
from rostra.common.tracing.steps import TRACES, as_step_of_each
from rostra.errors import PermissionDenied, Unavailable
from rostra.v1 import common_pb2, keys_pb2
from rostra.v1.keys_pb2_grpc import KeyValueServiceStub

MAX_UNARY_OPERATIONS: Final = 4
"""This many keys of the largest size fit into the response of a unary call, which costs less than a stream."""


class Outcome(Struct, frozen=True):
    """The result of a write: whether it was applied, its log index, and the reason if it was not applied."""

    applied: bool
    index: int
    reason: str = ""


class KeyValueClient(ServerClient):
    """Reads and writes keys, and runs transactions."""

    stub = KeyValueServiceStub

    def __init__(
        self,
        servers: ServerChoice | aio.Channel,
        datacenter: str = "",
        in_process: InProcessReads | None = None,
        in_process_lists: InProcessLists | None = None,
    ) -> None:
        """``in_process`` and ``in_process_lists`` give direct access to the catalog behind ``servers``, if it is in this process."""
        super().__init__(servers, datacenter)
        self._in_process = in_process
        self._in_process_lists = in_process_lists

    async def get(self, keys: Sequence[bytes], consistency: Consistency = Consistency.DEFAULT) -> keys_pb2.GetKeysResponse:
        """Reads at most 1024 keys, and returns the protobuf response. It may have fewer results than there are ``keys``; the caller must
        then request the rest."""
        response: keys_pb2.GetKeysResponse = await self._call(
            "GetKeys", keys_pb2.GetKeysRequest(consistency=_consistency_to_proto(consistency), keys=keys)
        )
        return response

    async def find(self, wanted: Sequence[bytes | KeyPrefix], consistency: Consistency, tokens: Sequence[str] = ()) -> FoundKeys:
        """Reads keys like ``get``, and returns domain values, with a ``Contact`` that says how fresh the server's state is. Raises
        ``PermissionDenied`` if the token has lost a permission that it had when the request was checked.

        With ``tokens``, each key is read with its own token, and a denied key yields None instead of an error. Prefixes require ``tokens``,
        and must come after the keys in ``wanted``.
        """
        if tokens and (in_process := self._in_process) is not None:
            call = self._servers.call_with_retries(
                lambda _, hold_s: in_process.find(wanted, tokens, consistency, hold_s), RetryPolicy.FREELY
            )
            return await as_step_of_each("catalog", "get keys", TRACES.get(), call)
        keys = [each for each in wanted if isinstance(each, bytes)]
        request = keys_pb2.GetKeysRequest(consistency=_consistency_to_proto(consistency), keys=keys, tokens=tokens, traces=TRACES.get())
        for each in wanted[len(keys) :]:
            assert isinstance(each, KeyPrefix), "prefixes follow the keys"
            request.prefixes.add(prefix=each.prefix, names_only=each.names_only, separator=each.separator)
        response = await self._call("GetKeys", request)
        if not response.results:
            raise Unavailable("the catalog's response contains no key")
        found = [_found(each) for each in response.results]
        if not tokens and None in found:
            raise PermissionDenied(response.results[found.index(None)].refusal)
        return FoundKeys(found, _contact(response.meta))

    async def list(
        self,
        prefix: bytes,
        consistency: Consistency = Consistency.DEFAULT,
        *,
        names_only: bool = False,
        separator: bytes = b"",
        after: bytes = b"",
        limit: int = 0,
    ) -> ListedKeys:
        """Lists the keys under a prefix, and returns as soon as the first part has arrived.

        With ``names_only``, the keys have no values, and each is cut at the first separator after the prefix. ``after`` and ``limit``
        select a range of the list.
        """
        if (in_process := self._in_process_lists) is not None:
            wanted = KeyPrefix(prefix, names_only, separator)
            return await self._servers.call_with_retries(
                lambda _, hold_s: in_process.list_keys(wanted, consistency, hold_s, after=after, limit=limit), RetryPolicy.FREELY
            )
        request = keys_pb2.ListKeyValuesRequest(
            consistency=_consistency_to_proto(consistency),
            prefix=prefix,
            names_only=names_only,
            separator=separator,
            after=after,
            limit=limit,
            takes_names=names_only,
            packed_layout=LAYOUT,
        )
        first, others = await self._stream("ListKeyValues", request, is_often_short=True)
        if not first.HasField("meta"):
            await others.aclose()
            raise Unavailable("the catalog's response contains no query metadata")
        return ListedKeys(first.meta.index, _contact(first.meta), converted(_records, others, first))

    async def write(self, operation: KeyOperation, *, request_id: bytes = b"") -> Outcome:
        """Applies one writing operation."""
        if operation.verb in (KeyVerb.DELETE, KeyVerb.DELETE_CAS, KeyVerb.DELETE_TREE):
            removal = keys_pb2.DeleteKeysRequest(key=operation.key, with_prefix=operation.verb is KeyVerb.DELETE_TREE)
            if operation.verb is KeyVerb.DELETE_CAS:
                removal.only_at_index = operation.index
            removed = await self._call("DeleteKeys", removal, RetryPolicy.WITH_ID, request_id=request_id)
            return Outcome(removed.applied, removed.index)
        change = keys_pb2.PutKeyRequest(key=operation.key, value=operation.value, flags=operation.flags)
        match operation.verb:
            case KeyVerb.CAS:
                change.only_at_index = operation.index
            case KeyVerb.LOCK:
                change.acquire = operation.session
            case KeyVerb.UNLOCK:
                change.release = operation.session
            case _:
                assert operation.verb is KeyVerb.SET, f"{operation.verb} does not write"
        written = await self._call("PutKey", change, RetryPolicy.WITH_ID, request_id=request_id)
        return Outcome(written.applied, written.index, written.reason)

    async def versions(self, request: keys_pb2.ListKeyVersionsRequest, consistency: Consistency) -> keys_pb2.ListKeyVersionsResponse:
        """Returns a page of the history of keys."""
        request.consistency = _consistency_to_proto(consistency)
        response: keys_pb2.ListKeyVersionsResponse = await self._call("ListKeyVersions", request)
        return response

    async def history_prefixes(self, consistency: Consistency) -> keys_pb2.ListHistoryPrefixesResponse:
        request = keys_pb2.ListHistoryPrefixesRequest(consistency=_consistency_to_proto(consistency))
        response: keys_pb2.ListHistoryPrefixesResponse = await self._call("ListHistoryPrefixes", request)
        return response

    async def change_history(self, change: keys_pb2.HistoryChange) -> int:
        """Changes the retention of key history, and returns the log index."""
        return int((await self._call("ChangeHistory", keys_pb2.ChangeHistoryRequest(change=change), RetryPolicy.WITH_ID)).index)

    async def transact(
        self, transaction: Transaction, consistency: Consistency = Consistency.DEFAULT, *, request_id: bytes = b""
    ) -> tuple[int, TransactionResult]:
        """Applies all operations together, or none. Returns the log index and the result, which has the errors if nothing was changed."""
        request = keys_pb2.TransactRequest(transaction=transaction_to_proto(transaction), consistency=_consistency_to_proto(consistency))
        response = await self._call("Transact", request, RetryPolicy.WITH_ID, request_id=request_id)
        return response.index, _result(response)

    async def read(self, transaction: Transaction, consistency: Consistency = Consistency.DEFAULT) -> AsyncGenerator[TransactionResult]:
        """Runs a read-only transaction, and yields its result in parts, because it may be larger than a message. All parts reflect the same
        point in time. If the transaction fails, the only part contains the errors."""
        message, level = transaction_to_proto(transaction), _consistency_to_proto(consistency)
        if len(transaction.operations) > MAX_UNARY_OPERATIONS or any(
            operation.verb is KeyVerb.GET_TREE for operation in transaction.operations
        ):
            request = keys_pb2.StreamTransactionRequest(transaction=message, consistency=level)
            first, others = await self._stream("StreamTransaction", request, is_often_short=True)
            async with aclosing(converted(_result, others, first)) as parts:
                async for part in parts:
                    yield part
            return
        yield _result(await self._call("Transact", keys_pb2.TransactRequest(transaction=message, consistency=level)))


def _consistency_to_proto(consistency: Consistency) -> common_pb2.Consistency.ValueType:
    return common_pb2.Consistency.ValueType(consistency.value)


def _found(result: keys_pb2.KeyResult) -> FoundKey | None:
    """Converts the result for one key or prefix. Returns None if the read was refused, or must be repeated in a call of its own."""
    if result.HasField("record"):
        return FoundKey(key_value_from_proto(result.record), result.index)
    return None if result.refusal or result.ask_alone else FoundKey(None, result.index, [*map(key_value_from_proto, result.listed)])


def _contact(meta: common_pb2.ReadMeta) -> Contact:
    return Contact(known_leader=meta.known_leader, last_contact_ms=meta.last_contact_ms)


def _records(part: keys_pb2.ListKeyValuesResponse) -> Sequence[KeyValue]:
    if packed := part.packed_records:
        return unpack_page(KeyValue, packed)
    return [*map(key_value_from_proto, part.records), *map(KeyValue, part.names[:])]


def _result(response: keys_pb2.TransactResponse | keys_pb2.StreamTransactionResponse) -> TransactionResult:
    return transaction_result_from_proto(response.result)
