"""The beginning of a log: the cluster ID and the first entry, in one transaction. Of several servers that try, one succeeds."""

from __future__ import annotations

from rostra.consensus.core.model import EntryKind
from rostra.consensus.etcd.keys import Batch, Cluster, Keys, Snapshot, encode_batch, encode_record
from rostra.consensus.etcd.methods import is_missing, put, transaction
from rostra.etcd import wire_pb2

FIRST_TERM = 1


def create_request(keys: Keys, cluster: Cluster, nonce: bytes, now_ns: int, *, first_index: int = 1) -> wire_pb2.TxnRequest:
    """Begins a log at ``first_index``. A log that takes the place of another one continues its indexes, so that no client sees them fall.
    Then an empty snapshot covers what is before."""
    batch = Batch(nonce, FIRST_TERM, now_ns, cluster.level, EntryKind.NO_OP, [b""])
    writes = [put(keys.cluster, encode_record(cluster)), put(keys.log(first_index), encode_batch(batch))]
    if first_index > 1:
        before = Snapshot(
            id="%016x-empty" % (first_index - 1),
            index=first_index - 1,
            term=FIRST_TERM,
            time_ns=now_ns,
            parts=0,
            size=0,
            crc32=0,
            log_from=first_index,
        )
        writes.append(put(keys.snapshot, encode_record(before)))
    return transaction([is_missing(keys.cluster)], writes)


def name_request(keys: Keys, cluster: Cluster) -> wire_pb2.TxnRequest:
    """Gives a log whose cluster ID was deleted another one."""
    return transaction([is_missing(keys.cluster)], [put(keys.cluster, encode_record(cluster))])
