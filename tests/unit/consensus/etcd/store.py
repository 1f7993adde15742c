"""An etcd in memory: keys with revisions, transactions, leases, history, compaction and a quota. It answers as a real one does."""

import copy
import math
import operator
from bisect import bisect_right
from collections.abc import Callable, Iterable
from typing import Any

from rostra.consensus.etcd.failures import Compacted, Declined, Forbidden, OutOfSpace, TooLarge
from rostra.etcd import wire_pb2 as wire

PUT, DELETE = wire.EVENT_TYPE_PUT_UNSPECIFIED, wire.EVENT_TYPE_DELETE
FULL = "etcd rejected the request: mvcc: database space exceeded"
COMPARISONS = {wire.COMPARE_RESULT_GREATER: operator.gt, wire.COMPARE_RESULT_LESS: operator.lt}


class Store:
    """Everything happens at once and in order. ``on_change`` is called after each change."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self.clock = clock
        self.revision = 1
        self.starts = 1
        self.compacted = 0
        self.full = False
        """The alarm: requests that would add something are refused."""
        self.crosses: Callable[[wire.TxnRequest], bool] = lambda request: False
        """Whether this write crosses the quota. It is carried out, gets the same error as a refused one, and raises the alarm."""
        self.max_request_bytes = math.inf
        self.may_compact = True
        self.keys: dict[bytes, wire.KeyValue] = {}
        self.history: list[wire.Event] = []
        self.leases: dict[int, float] = {}
        self.on_change: dict[object, Callable[[], None]] = {}

    @property
    def live_bytes(self) -> int:
        """The size of what no compaction frees."""
        return sum(len(kv.value) for kv in self.keys.values())

    def backup(self) -> Any:
        """For ``restore``."""
        return copy.deepcopy((self.revision, self.keys, self.history))

    def restore(self, backup: Any, *, breaks_watches: bool = True) -> None:
        """Goes back to an older state, as ``etcdutl snapshot restore`` does. A watch that was asked for just before does not break."""
        self.starts += breaks_watches
        self.revision, self.keys, self.history = copy.deepcopy(backup)
        self.leases = {kv.lease: self.clock() + 2 for kv in self.keys.values() if kv.lease}
        self._changed(self.revision)

    def range(self, request: wire.RangeRequest) -> wire.RangeResponse:
        self._expire()
        found = sorted(_within(self.keys, request.key, request.range_end))
        kept = found[: request.limit] if request.limit else found
        return wire.RangeResponse(
            header=self._header(), kvs=[self.keys[key] for key in kept], more=len(kept) < len(found), count=len(found)
        )

    def txn(self, request: wire.TxnRequest) -> wire.TxnResponse:
        self._expire()
        succeeded = all(self._holds(compare) for compare in request.compare)
        operations = request.success if succeeded else request.failure
        puts = [operation.request_put for operation in operations if operation.HasField("request_put")]
        writes = any(operation.HasField("request_put") for operation in (*request.success, *request.failure))
        if request.ByteSize() > self.max_request_bytes:
            raise TooLarge("etcd rejected the request: request is too large")
        if writes and self.full:
            raise OutOfSpace(FULL)
        if any(put.lease and put.lease not in self.leases for put in puts):
            raise Declined("etcd rejected the request: requested lease not found")
        revision, changed, responses = self.revision + 1, False, []
        for operation in operations:
            if operation.HasField("request_put"):
                self._put(operation.request_put, revision)
                changed = True
                responses.append(wire.ResponseOp(response_put=wire.PutResponse()))
            elif operation.HasField("request_delete_range"):
                deletion = operation.request_delete_range
                gone = sorted(_within(self.keys, deletion.key, deletion.range_end))
                self._delete(gone, revision)
                changed |= bool(gone)
                responses.append(wire.ResponseOp(response_delete_range=wire.DeleteRangeResponse(deleted=len(gone))))
            else:
                responses.append(wire.ResponseOp(response_range=self.range(operation.request_range)))
        if changed:
            self._changed(revision)
        if writes and self.crosses(request):
            self.full, self.crosses = True, lambda request: False
            raise OutOfSpace(FULL)
        return wire.TxnResponse(header=self._header(), succeeded=succeeded, responses=responses)

    def events(self, request: wire.WatchCreateRequest, after: int) -> list[wire.Event]:
        """The changes after a revision."""
        self._expire()
        if after < self.compacted - 1:
            raise Compacted("etcd has compacted revisions", self.compacted)
        late = self.history[bisect_right(self.history, after, key=lambda event: event.kv.mod_revision) :]
        return [event for event in late if request.key <= event.kv.key < request.range_end]

    def compact(self, revision: int) -> None:
        if not self.may_compact:
            raise Forbidden("etcd rejected the request: permission denied")
        if revision <= self.compacted:
            raise Compacted("etcd rejected the request: required revision has been compacted")
        self.compacted = revision
        self.history = [event for event in self.history if event.kv.mod_revision >= revision]

    def grant(self, ttl_s: int) -> int:
        if self.full:
            raise OutOfSpace(FULL)
        lease = len(self.leases) + 7000 + self.revision * 1000
        self.leases[lease] = self.clock() + ttl_s
        return lease

    def keep_alive(self, lease: int, ttl_s: int = 2) -> int:
        self._expire()
        if lease not in self.leases:
            return 0
        self.leases[lease] = self.clock() + ttl_s
        return ttl_s

    def revoke(self, *leases: int) -> None:
        """Ends leases, and deletes their keys."""
        for lease in leases:
            self.leases.pop(lease, None)
        gone = sorted(key for key, kv in self.keys.items() if kv.lease in leases)
        if gone:
            self._delete(gone, self.revision + 1)
            self._changed(self.revision + 1)

    def _expire(self) -> None:
        if ended := [lease for lease, until in self.leases.items() if until < self.clock()]:
            self.revoke(*ended)

    def _holds(self, compare: wire.Compare) -> bool:
        kv = self.keys.get(compare.key, wire.KeyValue())
        name = compare.WhichOneof("target_union")
        if name == "value" and compare.key not in self.keys:
            return False
        found, wanted = getattr(kv, name), getattr(compare, name)
        return bool(COMPARISONS.get(compare.result, operator.eq)(found, wanted))

    def _put(self, put: wire.PutRequest, revision: int) -> None:
        former = self.keys.get(put.key)
        created, version = (revision, 1) if former is None else (former.create_revision, former.version + 1)
        kv = wire.KeyValue(key=put.key, value=put.value, lease=put.lease, create_revision=created, mod_revision=revision, version=version)
        self.keys[put.key] = kv
        self.history.append(wire.Event(type=PUT, kv=kv))

    def _delete(self, gone: Iterable[bytes], revision: int) -> None:
        for key in gone:
            del self.keys[key]
            self.history.append(wire.Event(type=DELETE, kv=wire.KeyValue(key=key, mod_revision=revision)))

    def _changed(self, revision: int) -> None:
        self.revision = revision
        for call in tuple(self.on_change.values()):
            call()

    def _header(self) -> wire.Header:
        return wire.Header(revision=self.revision)


def _within(keys: Iterable[bytes], start: bytes, end: bytes) -> list[bytes]:
    return [key for key in keys if (start <= key < end if end else key == start)]
