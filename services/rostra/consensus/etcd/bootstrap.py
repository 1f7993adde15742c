"""Builds the etcd transactions that create a new log. The cluster ID and the first entry are written in one transaction, so if several
servers try, exactly one succeeds."""

from rostra.consensus.core.model import EntryKind
from rostra.consensus.etcd.keys import Batch, Cluster, Keys, Snapshot, encode_batch, encode_record
from rostra.consensus.etcd.methods import is_missing, put, transaction
from rostra.etcd import wire_pb2

FIRST_TERM = 1


def create_request(keys: Keys, cluster: Cluster, nonce: bytes, now_ns: int, *, first_index: int = 1) -> wire_pb2.TxnRequest:
    """Returns the transaction that creates a log starting at ``first_index``.

    A log that replaces another one continues its indexes, so that no client sees them decrease. An empty snapshot then covers the earlier
    indexes.
    """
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


def assign_cluster_id_request(keys: Keys, cluster: Cluster) -> wire_pb2.TxnRequest:
    """Returns the transaction that gives a new cluster ID to a log whose ID was deleted."""
    return transaction([is_missing(keys.cluster)], [put(keys.cluster, encode_record(cluster))])
