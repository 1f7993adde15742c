"""Implements KeyValueService: reads, writes, transactions, history and watches of keys. Converts between proto and domain types.

Each call is authorized with its token, and keys that the caller may not read are omitted. ``may_hide`` in a response says that this may
have happened. Agents batch the reads of many clients into one GetKeys request, with a token for each key.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import aclosing
from functools import partial
from typing import Any, Final

from rostra.catalog.authorization.command_permissions import find_refusals
from rostra.catalog.core.results import CommandOutcome
from rostra.catalog.driver.node_operations import with_nodes_by_name
from rostra.catalog.federation.datacenters import in_any_datacenter, stream_in_any_datacenter
from rostra.catalog.kv.versions import fill_page, prefix_message
from rostra.catalog.selection.large import LargeReads
from rostra.catalog.selection.small import MAX_RESPONSE_BYTES, SmallReads
from rostra.catalog.serving.key_reads import get_key, is_read_only, read_transaction, read_transaction_in_parts
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.serving.read_service import timeout_s
from rostra.catalog.serving.servicer import Servicer
from rostra.catalog.serving.transaction_reads import visible_result, without_hidden_reads
from rostra.catalog.store.key_history import MAX_BYTES
from rostra.catalog.store.visibility import sees_key
from rostra.common.access.caller import Caller, unrestricted
from rostra.common.access.hiding import may_hide_keys, may_hide_results
from rostra.common.access.levels import Level, Resource
from rostra.common.loop.time_slices import TimeSlice, start_request
from rostra.common.model.authors import client_author
from rostra.common.model.consistency import Consistency
from rostra.common.model.key_history import DEFAULT_KEEP, HistoryChange
from rostra.common.model.key_responses import FoundKey, KeyPrefix
from rostra.common.model.key_rules import MAX_OPERATIONS
from rostra.common.model.keys import KeyOperation, KeyVerb, Transaction, TransactionResult, key_bytes, rule_name
from rostra.common.model.log_position import LogPosition, Relation
from rostra.common.model.packed_instances import LAYOUT, pack_page
from rostra.common.model.proto import consistency_from_proto
from rostra.common.model.proto_keys import fill_key_value, key_value_to_proto, transaction_from_proto, transaction_result_to_proto
from rostra.common.model.topics import key_topic, keys_topic
from rostra.common.rpc.handlers import count_refusal
from rostra.common.tracing.steps import as_step_of_each
from rostra.errors import BadRequest, Conflict, PermissionDenied
from rostra.v1 import catalog_stream_pb2, common_pb2, keys_pb2, keys_pb2_grpc
from rostra.views.key_progress import ProgressTimer

MAX_KEYS: Final = 1024
"""Maximum number of keys in one request."""


class KeyValueServicer(Servicer, keys_pb2_grpc.KeyValueServiceServicer):
    """Serves KeyValueService."""

    def __init__(self, parts: CatalogParts) -> None:
        super().__init__(parts)
        self._small_reads = SmallReads(parts)
        self._large_reads = LargeReads(parts)

    @in_any_datacenter(keys_pb2_grpc.KeyValueServiceStub)
    async def GetKeys(self, request: keys_pb2.GetKeysRequest, context: Any) -> keys_pb2.GetKeysResponse:
        found = self._get_keys(request)
        return await (as_step_of_each("catalog", "get keys", request.traces[:MAX_KEYS], found) if request.traces else found)

    async def _get_keys(self, request: keys_pb2.GetKeysRequest) -> keys_pb2.GetKeysResponse:
        if (count := len(request.keys) + len(request.prefixes)) > MAX_KEYS:
            raise BadRequest(f"{count} keys were requested; the maximum is {MAX_KEYS}", field="keys")
        consistency = consistency_from_proto(request.consistency)
        if not request.tokens and not request.prefixes:
            return await self._get_for_caller(request, consistency)
        if len(request.tokens) != count:
            raise BadRequest(
                "one token is required for each key and prefix; tokens may be omitted only if there are no prefixes", field="tokens"
            )
        wanted: list[bytes | KeyPrefix] = [*request.keys[:]]
        wanted += [KeyPrefix(each.prefix, each.names_only, each.separator) for each in request.prefixes]
        found = await self._small_reads.find(wanted, request.tokens[:], consistency, timeout_s(request.header))
        response, newest = keys_pb2.GetKeysResponse(by_own_tokens=True), 0
        for each in found.keys:
            if each is None:
                # The key is large, or its token was rejected or is not resolved yet. The agent must read it in a separate call.
                response.results.add(ask_alone=True)
            else:
                _fill_result(response.results.add(), each)
                newest = max(newest, each.index)
        response.meta.CopyFrom(self._reads.meta(newest, consistency, found.contact))
        return response

    async def _get_for_caller(self, request: keys_pb2.GetKeysRequest, consistency: Consistency) -> keys_pb2.GetKeysResponse:
        await self._reads.wait(consistency, timeout_s(request.header))
        caller = await self._access.caller()
        if len(request.keys) == 1:  # for a single key, a denial fails the whole call
            caller.require(Resource.KEY, Level.READ, rule_name(request.keys[0]))
        response = keys_pb2.GetKeysResponse()
        results, size, newest = response.results, 0, 0
        for key in request.keys:
            if not sees_key(caller, key):
                results.add(refusal=caller.refusal(Resource.KEY, Level.READ, rule_name(key)))
                continue
            found = get_key(self._state, key)
            size += 0 if found.record is None else len(key) + len(found.record.value)
            if size > MAX_RESPONSE_BYTES and results:
                break
            _fill_result(results.add(), found)
            newest = max(newest, found.index)
        response.meta.CopyFrom(self._reads.meta(newest, consistency, self._reads.contact_after_wait(consistency)))
        return response

    @stream_in_any_datacenter(keys_pb2_grpc.KeyValueServiceStub)
    async def ListKeyValues(self, request: keys_pb2.ListKeyValuesRequest, context: Any) -> AsyncIterator[keys_pb2.ListKeyValuesResponse]:
        consistency = consistency_from_proto(request.consistency)
        wanted = KeyPrefix(request.prefix, request.names_only, request.separator)
        found = await self._large_reads.list_keys(wanted, consistency, timeout_s(request.header), after=request.after, limit=request.limit)
        meta: common_pb2.ReadMeta | None = self._reads.meta(found.index, consistency, found.contact, may_hide=found.may_hide)
        async with aclosing(found.parts):
            async for part in found.parts:
                if request.names_only and request.takes_names:
                    yield keys_pb2.ListKeyValuesResponse(names=[record.key for record in part], meta=meta)
                elif request.packed_layout == LAYOUT:
                    yield keys_pb2.ListKeyValuesResponse(packed_records=pack_page(part), meta=meta)
                else:
                    yield keys_pb2.ListKeyValuesResponse(records=[key_value_to_proto(record) for record in part], meta=meta)
                meta = None
        if meta is not None:
            yield keys_pb2.ListKeyValuesResponse(meta=meta)

    @in_any_datacenter(keys_pb2_grpc.KeyValueServiceStub)
    async def PutKey(self, request: keys_pb2.PutKeyRequest, context: Any) -> keys_pb2.PutKeyResponse:
        verb, index, session = KeyVerb.SET, 0, ""
        match request.WhichOneof("condition"):
            case "only_at_index":
                verb, index = KeyVerb.CAS, request.only_at_index
            case "acquire":
                verb, session = KeyVerb.LOCK, request.acquire
            case "release":
                verb, session = KeyVerb.UNLOCK, request.release
            case _:
                pass
        operation = KeyOperation(verb, request.key, request.value, request.flags, index, session)
        try:
            return keys_pb2.PutKeyResponse(applied=True, index=await self._writes.write(operation, request.header))
        except Conflict as error:
            return keys_pb2.PutKeyResponse(reason=str(error))

    @in_any_datacenter(keys_pb2_grpc.KeyValueServiceStub)
    async def DeleteKeys(self, request: keys_pb2.DeleteKeysRequest, context: Any) -> keys_pb2.DeleteKeysResponse:
        verb = KeyVerb.DELETE_TREE if request.with_prefix else KeyVerb.DELETE
        if request.HasField("only_at_index"):
            if request.with_prefix:
                raise BadRequest("only_at_index cannot be used with a prefix", field="only_at_index")
            verb = KeyVerb.DELETE_CAS
        try:
            index = await self._writes.write(KeyOperation(verb, request.key, index=request.only_at_index), request.header)
        except Conflict:
            return keys_pb2.DeleteKeysResponse()
        return keys_pb2.DeleteKeysResponse(applied=True, index=index)

    @in_any_datacenter(keys_pb2_grpc.KeyValueServiceStub)
    async def Transact(self, request: keys_pb2.TransactRequest, context: Any) -> keys_pb2.TransactResponse:
        transaction, header = self._transaction(request.transaction), request.header
        only_reads = is_read_only(transaction)
        consistency = consistency_from_proto(request.consistency)
        with self._audit.record_denial(transaction, header.request_id):
            caller = await self._reads.caller(header, consistency if only_reads else Consistency.DEFAULT)
        if (refusal := self._denied_result("Transact", transaction, caller, header)) is not None:
            return keys_pb2.TransactResponse(result=refusal)
        may_hide, transaction = may_hide_results(caller, transaction), without_hidden_reads(transaction, caller)
        if only_reads:
            await self._reads.wait(consistency, timeout_s(header))
            state = self._state
            index, result = state.applied_index, read_transaction(state, transaction)
        else:
            with self._audit.record(transaction, header.request_id) as recording:
                index, result = await self._commands.transact(
                    transaction, request_id=header.request_id, timeout_s=timeout_s(header), author=client_author(caller.accessor_id)
                )
                recording.outcome = CommandOutcome(index, None, result)
        visible = visible_result(result, caller, self._state.store)
        return keys_pb2.TransactResponse(result=transaction_result_to_proto(visible), index=index, may_hide=may_hide)

    @stream_in_any_datacenter(keys_pb2_grpc.KeyValueServiceStub)
    async def StreamTransaction(
        self, request: keys_pb2.StreamTransactionRequest, context: Any
    ) -> AsyncIterator[keys_pb2.StreamTransactionResponse]:
        transaction = self._transaction(request.transaction)
        if not is_read_only(transaction):
            raise BadRequest("a transaction that contains writes must use Transact", field="transaction")
        await self._reads.wait(consistency_from_proto(request.consistency), timeout_s(request.header))
        time_slice = await start_request()
        caller = await self._access.caller()
        if (refusal := self._denied_result("StreamTransaction", transaction, caller, request.header)) is not None:
            yield keys_pb2.StreamTransactionResponse(result=refusal)
            return
        index, is_empty, may_hide = self._state.applied_index, True, may_hide_results(caller, transaction)
        for number, part in enumerate(read_transaction_in_parts(self._state, without_hidden_reads(transaction, caller))):
            if number and time_slice.is_over():
                await time_slice.next()
            visible = visible_result(part, caller, self._state.store)
            if visible.results or visible.errors:  # empty parts would reveal how many keys are hidden
                is_empty = False
                yield keys_pb2.StreamTransactionResponse(result=transaction_result_to_proto(visible), index=index, may_hide=may_hide)
        if is_empty:
            yield keys_pb2.StreamTransactionResponse(index=index, may_hide=may_hide)

    @in_any_datacenter(keys_pb2_grpc.KeyValueServiceStub)
    async def ListKeyVersions(self, request: keys_pb2.ListKeyVersionsRequest, context: Any) -> keys_pb2.ListKeyVersionsResponse:
        consistency = consistency_from_proto(request.consistency)
        await self._reads.wait(consistency, timeout_s(request.header))
        time_slice = await start_request()
        caller = await self._access.caller()
        if request.with_prefix:
            self._check_list(caller, request.key)
        elif request.key:
            caller.require(Resource.KEY, Level.READ, rule_name(request.key))
        else:
            raise BadRequest("Missing key name", field="key")
        response = keys_pb2.ListKeyVersionsResponse(meta=self._reads.meta(self._state.applied_index, consistency))
        response.meta.may_hide = request.with_prefix and may_hide_keys(caller, request.key)
        for _ in fill_page(response, request, self._state, partial(sees_key, caller)):
            if time_slice.is_over():
                await time_slice.next()
        return response

    @in_any_datacenter(keys_pb2_grpc.KeyValueServiceStub)
    async def ListHistoryPrefixes(self, request: keys_pb2.ListHistoryPrefixesRequest, context: Any) -> keys_pb2.ListHistoryPrefixesResponse:
        consistency = consistency_from_proto(request.consistency)
        await self._reads.wait(consistency, timeout_s(request.header))
        (await self._access.caller()).require(Resource.OPERATOR, Level.READ, "")
        history, meta = self._state.store.history, self._reads.meta(self._state.applied_index, consistency)
        prefixes = map(prefix_message, history.prefixes)
        return keys_pb2.ListHistoryPrefixesResponse(prefixes=prefixes, bytes=history.size, max_bytes=MAX_BYTES, meta=meta)

    @in_any_datacenter(keys_pb2_grpc.KeyValueServiceStub)
    async def ChangeHistory(self, request: keys_pb2.ChangeHistoryRequest, context: Any) -> keys_pb2.ChangeHistoryResponse:
        change = HistoryChange(request.change.verb, request.change.key, request.change.keep or DEFAULT_KEEP)
        return keys_pb2.ChangeHistoryResponse(index=await self._writes.write(change, request.header))

    def _denied_result(
        self, method: str, transaction: Transaction, caller: Caller, header: common_pb2.RequestHeader
    ) -> keys_pb2.TransactionResult | None:
        """Returns an error result if the caller lacks a permission for the transaction, otherwise None. Counts and audits the denial."""
        state = self._state
        refusals = find_refusals(transaction, caller, state.store, is_repeated=state.results.is_repeat(header.request_id, transaction))
        if not refusals:
            return None
        count_refusal("rostra.v1.KeyValueService", method)
        with self._audit.record(transaction, header.request_id) as recording:
            recording.outcome = CommandOutcome(0, PermissionDenied(refusals[0].message))
        return transaction_result_to_proto(TransactionResult(errors=refusals))

    @stream_in_any_datacenter(keys_pb2_grpc.KeyValueServiceStub)
    async def WatchKeys(self, request: keys_pb2.WatchKeysRequest, context: Any) -> AsyncIterator[keys_pb2.WatchKeysResponse]:
        progress = ProgressTimer(request.progress_interval_ms)
        await self._reads.wait(Consistency.DEFAULT, timeout_s(request.header))
        topic = keys_topic(request.key) if request.with_prefix else key_topic(request.key)
        await self._authorize_watch(request)
        publisher = self._driver.publications.open(topic)
        changed = asyncio.Event()
        stop_listening = publisher.listen(changed.set)
        position = request.after
        try:
            async with self._reads.notify_on_change(changed):
                while True:
                    changed.clear()
                    # A progress message assures the client that it has missed nothing, so a fresh read must confirm that first.
                    if is_confirmed := progress.is_due:
                        await self._reads.wait(Consistency.DEFAULT, timeout_s(request.header))
                    caller, scope = await self._authorize_watch(request)
                    may_hide = request.with_prefix and may_hide_keys(caller, request.key)
                    can_resume = position.cluster_id == scope and self._is_in_log(position, publisher.index)
                    deltas = self._driver.publications.after(topic, caller, position.index) if can_resume else None
                    if deltas is None:
                        snapshot = publisher.snapshot()
                        position, unsent = self._position(scope, snapshot.index), True
                        time_slice = TimeSlice()
                        while unsent:
                            await self._authorize_watch(request)  # a slow client may take minutes
                            part = snapshot.next_part()
                            yield _watch_response(part.entries, caller, position, may_hide=may_hide, present=True, more=part.more)
                            unsent = part.more
                            if unsent and time_slice.is_over():
                                await time_slice.next()
                        progress.restart()
                        continue
                    positions = [self._position(scope, delta.index) for delta in deltas]  # the log may be replaced during a yield
                    for delta, position in zip(deltas, positions, strict=True):
                        message = _watch_response(delta.entries, caller, position, may_hide=may_hide)
                        if message.changed or message.removed:
                            yield message
                            progress.restart()
                    if is_confirmed and progress.is_due:
                        yield keys_pb2.WatchKeysResponse(progress=True, position=position, may_hide=may_hide)
                        progress.restart()
                    await self._reads.outages.enforce(Consistency.DEFAULT, progress.wait_for(changed))
        finally:
            stop_listening()

    def _transaction(self, message: keys_pb2.Transaction) -> Transaction:
        if (count := len(message.operations)) > MAX_OPERATIONS:
            raise BadRequest(f"Transaction contains too many operations ({count} > {MAX_OPERATIONS})", field="operations")
        return with_nodes_by_name(transaction_from_proto(message))

    def _position(self, scope: str, index: int) -> keys_pb2.WatchPosition:
        return keys_pb2.WatchPosition(cluster_id=scope, index=index, stamp=self._state.stamp_of(index))

    def _is_in_log(self, position: keys_pb2.WatchPosition, topic_index: int) -> bool:
        """Whether the watch position is still part of this log, which it is not after a storage rollback.

        The position's *stamp*, derived from its entry's time and term, distinguishes entries with the same index in different logs. If the
        stamp cannot be compared, only an index above the topic's reveals a rollback.
        """
        relation = self._state.relation(LogPosition(position.index, position.stamp))
        return relation is Relation.SAME or (relation is not Relation.OTHER and position.index <= topic_index)

    async def _authorize_watch(self, request: keys_pb2.WatchKeysRequest) -> tuple[Caller, str]:
        """Returns the caller and the watch's scope. Raises ``PermissionDenied``.

        The scope identifies the cluster and, if the caller may not read all keys, its visible keys. A watch can resume only within the same
        scope.
        """
        caller = await self._access.caller()
        if not request.with_prefix:
            caller.require(Resource.KEY, Level.READ, rule_name(request.key))
            return caller, self._driver.cluster_id
        self._check_list(caller, request.key)
        visible = caller.visible_set(Resource.KEY)
        sees_all = visible == unrestricted().visible_set(Resource.KEY)
        return caller, self._driver.cluster_id if sees_all else f"{self._driver.cluster_id}/{visible}"

    def _check_list(self, caller: Caller, prefix: bytes) -> None:
        """Raises ``PermissionDenied`` if the key list policy is on, and the caller may not list the keys with this prefix."""
        if self._access.key_list_policy:
            caller.require(Resource.KEY, Level.LIST, rule_name(prefix))


def _fill_result(result: keys_pb2.KeyResult, found: FoundKey) -> None:
    result.index = found.index
    if found.record is not None:
        fill_key_value(result.record, found.record)
    for record in found.listed:
        fill_key_value(result.listed.add(), record)


def _watch_response(
    entries: bytes, caller: Caller, position: keys_pb2.WatchPosition, *, may_hide: bool, present: bool = False, more: bool = False
) -> keys_pb2.WatchKeysResponse:
    """Returns a message with the changes that the caller may see. ``present`` marks a snapshot of the current keys, and ``more`` a part
    of it that is not the last."""
    message = keys_pb2.WatchKeysResponse(present=present, more=more, may_hide=may_hide)
    if not more:
        message.position.CopyFrom(position)
    for entry in catalog_stream_pb2.TopicDelta.FromString(entries).entries:
        if entry.HasField("key_value"):
            if sees_key(caller, entry.key_value.key):
                message.changed.append(entry.key_value)
        elif sees_key(caller, key_bytes(entry.key)):
            message.removed.append(key_bytes(entry.key))
    return message
