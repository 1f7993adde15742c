"""The keys that the etcd backend stores in etcd, and the encoding of their values.

======================  ================================================================================
``cluster``             the cluster ID, and the highest command level (format version) in the log
``leader``              the leader; deleted when its lease expires
``log/FIRST INDEX``     a batch of entries; the index has 16 hexadecimal digits
``server/NODE ID``      a running server; deleted when its lease expires
``snapshot``            the newest snapshot
``snapshot/ID/NUMBER``  a part of a snapshot's data
======================  ================================================================================

All keys share a prefix. Every server watches the range from ``cluster`` to ``snapshot``, which leaves out the data of snapshots. The small
values are JSON, so that an administrator can read them with ``etcdctl``.
"""

from typing import Final

import msgspec

from rostra.consensus.core.model import Entry
from rostra.errors import Conflict
from rostra.etcd import wire_pb2

NONCE_BYTES: Final = 12
PART_BYTES: Final = 512 * 1024
"""Maximum size of one part of a snapshot. By default, etcd accepts requests of up to 1.5 MiB."""


class Batch(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Consecutive log entries of one kind, stored under one key.

    - ``nonce``: identifies the batch. It is the same in every attempt to append it, and so shows whether an attempt succeeded.
    - ``level``: the command level. A server that does not understand this level must not accept the batch.
    - ``clock_ms``: the wall clock of the server that created the batch.
    - ``after``: the nonce of the previous batch. Old batches lack it.
    """

    nonce: bytes
    term: int
    time_ns: int
    level: int
    kind: int
    commands: list[bytes]
    clock_ms: int = 0
    after: bytes = b""

    def entries(self, first: int) -> list[Entry]:
        """Returns the entries, numbered from ``first``, the index in the batch's key."""
        term, time_ns, kind = self.term, self.time_ns, self.kind
        return [Entry(index, term, kind, time_ns, command) for index, command in enumerate(self.commands, first)]


class Cluster(msgspec.Struct, frozen=True):
    """The value of the ``cluster`` key. ``level`` is the highest command level that the log may hold (docs/design/versions.md).
    ``denies_by_default`` is false if a release whose default ACL policy was ``allow`` may have created the log."""

    id: str
    level: int
    denies_by_default: bool = False


class Server(msgspec.Struct, frozen=True):
    """A running server. ``process`` differs after each start, so that a restarted server is not mistaken for its predecessor."""

    node_id: str
    process: str
    name: str
    address: str
    level: int


class Leader(msgspec.Struct, frozen=True):
    """The leader of a term."""

    term: int
    node_id: str
    process: str
    name: str
    address: str


class Snapshot(msgspec.Struct, frozen=True):
    """The description of a complete snapshot of the state after ``index``.

    ``parts`` and ``crc32`` are the number of parts and the checksum of its compressed data. ``log_from`` is the first index that the log
    still has; earlier entries may be deleted.
    """

    id: str
    index: int
    term: int
    time_ns: int
    parts: int
    size: int
    crc32: int
    log_from: int


class Keys:
    """The names of the keys below a prefix, which ends with a slash."""

    def __init__(self, prefix: str) -> None:
        self.prefix = prefix
        start = prefix.encode()
        self.cluster = start + b"cluster"
        self.leader = start + b"leader"
        self.snapshot = start + b"snapshot"
        self.log_start, self.log_end = start + b"log/", start + b"log0"
        self.servers_start, self.servers_end = start + b"server/", start + b"server0"
        self.parts_start = self.snapshot + b"/"
        self.watched_end = self.snapshot + b"\0"

    def log(self, first: int) -> bytes:
        """Returns the key of the batch that starts at this index."""
        return self.log_start + b"%016x" % first

    def first_index(self, key: bytes) -> int:
        """Returns the index in a batch's key. Raises ``Conflict`` if the key is malformed."""
        try:
            return int(key[len(self.log_start) :], 16)
        except ValueError as error:
            raise _unreadable(key, error) from None

    def server(self, node_id: str) -> bytes:
        """Returns the key of the server with this node ID."""
        return self.servers_start + node_id.encode()

    def part(self, snapshot_id: str, number: int) -> bytes:
        """Returns the key of one part of a snapshot. Parts are numbered from 0."""
        return self.parts_start + b"%s/%06d" % (snapshot_id.encode(), number)


encode_batch: Final = msgspec.msgpack.Encoder().encode
encode_record: Final = msgspec.json.Encoder().encode
_BATCH: Final = msgspec.msgpack.Decoder(Batch)


def decode_batch(kv: wire_pb2.KeyValue) -> Batch:
    """Decodes a batch. Raises ``Conflict`` if rostra did not write the value."""
    try:
        return _BATCH.decode(kv.value)
    except msgspec.MsgspecError as error:
        raise _unreadable(kv.key, error) from None


def decode_record[Record](kv: wire_pb2.KeyValue, kind: type[Record]) -> Record:
    """Decodes the JSON value of any other key. Raises ``Conflict`` if rostra did not write the value."""
    try:
        return msgspec.json.decode(kv.value, type=kind)
    except msgspec.MsgspecError as error:
        raise _unreadable(kv.key, error) from None


def _unreadable(key: bytes, error: Exception) -> Conflict:
    return Conflict(f"cannot decode the etcd key {key.decode(errors='replace')}, which was not written by this version of rostra: {error}")
