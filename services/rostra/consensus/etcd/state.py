"""This server's copy of the cluster state in etcd: the log, the leader, the servers and the newest snapshot (implements ``View``).

It does no I/O. ``Follower`` feeds it with the pages of a catch-up and with watch events, and this module verifies that they continue the
local log. The *metadata keys* are all keys except the log batches and the snapshot data.

A *batch* is a run of entries under one key. It has a random ID (``nonce``), and names that of its predecessor (``after``) unless it is
an old one. A *catch-up* reads the log to its end, in pages of batches. The log is *trimmed* when the entries that a snapshot
covers are deleted. ``Behind`` is raised when a new catch-up is needed.
"""

import enum
from collections.abc import Iterable
from typing import Final, NoReturn

from rostra.consensus.core.configuration import Configuration
from rostra.consensus.core.model import Member, PeerId, SnapshotMeta, Suffrage
from rostra.consensus.etcd.keys import Batch, Cluster, Keys, Leader, Server, Snapshot, decode_batch, decode_record
from rostra.consensus.etcd.log import PAGE, Behind, LastBatch, Log, Unproven
from rostra.consensus.etcd.methods import transaction
from rostra.errors import Conflict, Unsupported
from rostra.etcd import wire_pb2


class Restored(Exception):
    """etcd has fewer log entries than this server, or different ones. It was restored from an older backup or, if ``is_empty``, emptied."""

    def __init__(self, *, is_empty: bool) -> None:
        super().__init__()
        self.is_empty = is_empty


class PageResult(enum.Enum):
    """The result of one page of a catch-up."""

    EMPTY = enum.auto()
    """etcd has nothing below the prefix."""
    NO_CLUSTER_ID = enum.auto()
    """There is a log, but the cluster ID is gone: an administrator has deleted it, so that every catalog reloads its state."""
    MORE = enum.auto()
    """Another page is needed."""
    ALL = enum.auto()
    """This server has everything up to the revision of the page."""


class State:
    """The cluster state as read from etcd. It changes only through ``apply_page``, ``apply_events`` and ``add_batches``, and is consistent
    between calls."""

    def __init__(self, keys: Keys, own: PeerId, supported_level: int) -> None:
        """``supported_level`` is the highest command level (format version) that this version of rostra can apply."""
        self.keys = keys
        self.id: Final = own
        self._supported_level = supported_level
        self.log = Log()
        self.cluster: Cluster | None = None
        self.cluster_revision = 0
        self.leader: Leader | None = None
        self.leader_revision = 0
        self.servers: dict[str, Server] = {}
        self.newest: Snapshot | None = None
        self.newest_revision = 0
        """The revision of the ``snapshot`` key; 0 if etcd has none."""
        self.previous: Snapshot | None = None
        """The snapshot before the newest one, which etcd still has."""
        self.revision = 0
        """Every change up to this revision of etcd is known, if ``is_current``."""
        self.is_current = False
        """Whether the local log has all entries that etcd had at ``revision``. Nothing can be appended otherwise."""
        self.is_restored = False
        """Whether etcd was restored from an older backup, and no administrator has resolved that yet."""
        self.is_admitted = True
        """Whether this server may use the log. A new server must first verify that the log does not belong to another cluster."""
        self.gaps = 0
        """How often the local log was reset without proof that the new entries continue the old ones."""
        self._last_at_page_request: LastBatch | None = None
        """The end of the log at the last ``page_request``."""
        self._configuration: Configuration | None = None

    # -- the View interface, for ConsensusService --------------------------------------------------------------------

    @property
    def cluster_id(self) -> str:
        """The ID of the cluster. Empty until the first catch-up is complete, and this server is admitted."""
        return self.cluster.id if self.cluster is not None and self.log.last is not None and self.is_admitted else ""

    @property
    def level(self) -> int:
        """The highest level of commands that the log may hold."""
        return 1 if self.cluster is None else self.cluster.level

    @property
    def configuration(self) -> Configuration:
        """The running servers. All are voters, because the etcd backend has no learners."""
        if self._configuration is None:
            members = [Member(PeerId(one.node_id, one.process), Suffrage.VOTER, one.name, one.address) for one in self.servers.values()]
            self._configuration = Configuration(self.cluster_id, tuple(sorted(members, key=lambda member: member.id)), self.level)
        return self._configuration

    @property
    def commit_index(self) -> int:
        """The last index, because every entry in etcd is committed."""
        return self.log.last_index

    @property
    def deliverable_index(self) -> int:
        """The last index that the state machines may get. It equals ``commit_index``."""
        return self.log.last_index

    @property
    def snapshot(self) -> SnapshotMeta | None:
        """The description of the newest snapshot, or None if there is none."""
        return None if self.newest is None else self.describe(self.newest)

    def describe(self, snapshot: Snapshot) -> SnapshotMeta:
        """Converts a snapshot record to the ``SnapshotMeta`` that the consensus service uses."""
        configuration = Configuration(self.cluster_id, (), self.level).encode()
        return SnapshotMeta(
            snapshot.id, self.cluster_id, snapshot.index, snapshot.term, snapshot.time_ns, configuration, configuration_index=snapshot.index
        )

    # -- catching up -------------------------------------------------------------------------------------------------

    def page_request(self, limit: int = PAGE) -> wire_pb2.TxnRequest:
        """Returns a transaction that reads, at one revision, up to ``limit`` batches starting with the last known one, and all metadata
        keys."""
        keys, last = self.keys, self.log.last
        self._last_at_page_request = last
        start = keys.log_start if last is None else keys.log(last.first)
        ranges = (
            wire_pb2.RangeRequest(key=start, range_end=keys.log_end, limit=limit),
            wire_pb2.RangeRequest(key=keys.log_start, range_end=keys.log_end, limit=1, keys_only=True),
            wire_pb2.RangeRequest(key=keys.cluster, range_end=keys.log_start),
            wire_pb2.RangeRequest(key=keys.servers_start, range_end=keys.watched_end),
        )
        return transaction((), [wire_pb2.RequestOp(request_range=each) for each in ranges])

    def apply_page(self, response: wire_pb2.TxnResponse) -> PageResult:
        """Applies the response to the last ``page_request``. Raises ``Restored`` if etcd has lost entries that this server has."""
        if self.log.last != self._last_at_page_request:  # the page may be older than the log, so it proves nothing
            self.is_current = False  # freeze the log until the next page arrives
            return PageResult.MORE
        batches, oldest, head, tail = (each.response_range for each in response.responses)
        metadata = {kv.key: kv for kv in (*head.kvs, *tail.kvs)}
        record = metadata.get(self.keys.cluster)
        cluster = None if record is None else decode_record(record, Cluster)
        if cluster is None and not oldest.kvs:
            if self.cluster is None:
                return PageResult.EMPTY
            self._raise_restored(is_empty=True)
        if self.cluster is not None and (cluster is None or cluster.id != self.cluster.id):
            self._forget_cluster()
            return PageResult.MORE  # this page started where the log of the former cluster ended
        if cluster is None:
            return PageResult.NO_CLUSTER_ID
        if not batches.kvs:
            self._raise_restored()
        if not self._is_continued(batches.kvs[0], oldest.kvs[0]):
            self._reset_log(self.keys.first_index(batches.kvs[0].key), metadata.get(self.keys.snapshot))
        self.leader, self.cluster_revision, self.newest_revision = None, 0, 0
        self.servers.clear()
        for kv in metadata.values():
            self._apply_metadata(kv)
        self.is_restored = False
        self.add_batches(batches.kvs, is_proven=True)
        self._trim_log()
        if batches.more:
            return PageResult.MORE
        self.revision, self.is_current = response.header.revision, True
        return PageResult.ALL

    def _forget_cluster(self) -> None:
        """Resets the state, so that the next page is read as on a new server."""
        self.log.reset_to(1, 0)
        self.cluster, self.cluster_revision, self.newest, self.previous, self.is_current = None, 0, None, None, False
        self.is_restored = False

    def _is_continued(self, found: wire_pb2.KeyValue, oldest: wire_pb2.KeyValue) -> bool:
        """Whether the log in etcd provably continues the local log. Raises ``Restored`` if it provably does not.

        ``found`` is the first batch in etcd at or after the last known one. ``oldest`` is the oldest batch in etcd.
        """
        last, first = self.log.last, self.keys.first_index(found.key)
        if last is None:
            return False
        # ``head`` is the start of the last known batch, which includes its nonce.
        if first == last.first and found.value.startswith(last.head):
            return True
        is_trimmed = oldest.key == found.key and first > self.log.last_index
        after = decode_batch(found).after if is_trimmed and first == self.log.last_index + 1 else b""
        if after == last.nonce:
            return True
        if after or not is_trimmed or self.is_restored:  # a trim does not make a restored log the right one
            self._raise_restored()
        return False

    def _reset_log(self, first: int, record: wire_pb2.KeyValue | None) -> None:
        """Drops the local log, and continues at index ``first``. The state machines then load the snapshot in ``record``, as after a server
        start."""
        newest = None if record is None else decode_record(record, Snapshot)
        if first - 1 > (0 if newest is None else newest.index):
            raise Conflict(f"the log in etcd starts at index {first}, but the snapshot of the earlier entries is missing")
        if self.log.last is None:
            self.log.reset_to(first, newest.term if newest is not None and newest.index == first - 1 else 0 if first == 1 else None)
        else:
            self.log.reset_to(first, None)  # no state machine may resume here without the snapshot, whatever its term
            self.gaps += 1

    def _raise_restored(self, *, is_empty: bool = False) -> NoReturn:
        self.is_current, self.is_restored, self.leader = False, True, None
        raise Restored(is_empty=is_empty)

    # -- changes -----------------------------------------------------------------------------------------------------

    def add_batches(self, kvs: Iterable[wire_pb2.KeyValue], *, is_proven: bool = False) -> None:
        """Adds the batches in these keys, skipping known ones.

        ``is_proven`` means that the same etcd response proves that they continue the local log. Without it, raises ``Unproven`` for a batch
        that does not name its predecessor. Also raises the errors of ``add_batch``.
        """
        log, first_index = self.log, self.keys.first_index
        for kv in kvs:
            first = first_index(kv.key)
            if first > log.last_index:  # else the bytes need not even be decoded
                batch = decode_batch(kv)
                if not (is_proven or batch.after):
                    raise Unproven
                self.add_batch(first, batch, kv.value)

    def add_batch(self, first: int, batch: Batch, value: bytes) -> None:
        """Adds a batch, unless it is known. Raises ``Behind`` if it does not follow the last one, and ``Unsupported`` if its command level
        is too new."""
        if batch.level > self._supported_level:
            raise Unsupported(
                f"the log in etcd uses command level {batch.level}, but this version of rostra supports only level "
                f"{self._supported_level}: run the same version as the other servers"
            )
        if first > self.log.last_index and not self.log.add_batch(first, batch, value):
            self._raise_behind()

    def _raise_behind(self) -> NoReturn:
        """Marks the log as out of date, and raises ``Behind``. The log can grow again only after a catch-up."""
        self.is_current = False
        raise Behind

    def apply_events(self, response: wire_pb2.WatchResponse) -> None:
        """Applies the changes that a watch reports. Raises the errors of ``add_batches``. After ``Unproven``, the same response may be
        applied again."""
        keys = self.keys
        for event in response.events:
            kv = event.kv
            if not keys.log_start <= kv.key < keys.log_end:
                self._apply_watched_metadata(kv) if event.type == wire_pb2.EVENT_TYPE_PUT_UNSPECIFIED else self._delete_metadata(kv.key)
            elif event.type == wire_pb2.EVENT_TYPE_PUT_UNSPECIFIED:
                self.add_batches((kv,))
        self._trim_log()
        self.revision = max(self.revision, response.header.revision)

    def cluster_changed(self, cluster: Cluster, revision: int) -> None:
        """Stores a new value of the ``cluster`` key, such as a raised command level, unless a newer revision is known."""
        if revision > self.cluster_revision:
            self.cluster, self.cluster_revision, self._configuration = cluster, revision, None

    def _apply_watched_metadata(self, kv: wire_pb2.KeyValue) -> None:
        """Applies a metadata key from a watch. etcd may have been restored before the watch started, so a snapshot must match the local
        log."""
        if kv.key == self.keys.snapshot:
            snapshot = decode_record(kv, Snapshot)
            if not self.log.has_entry(snapshot.index, snapshot.term, snapshot.time_ns):
                self._raise_behind()
        self._apply_metadata(kv)

    def _apply_metadata(self, kv: wire_pb2.KeyValue) -> None:
        keys = self.keys
        if kv.key == keys.cluster:
            cluster = decode_record(kv, Cluster)
            if self.cluster is not None and cluster.id != self.cluster.id:
                self._raise_behind()
            self.cluster_changed(cluster, kv.mod_revision)
        elif kv.key == keys.leader:
            self.leader, self.leader_revision = decode_record(kv, Leader), kv.mod_revision
        elif kv.key == keys.snapshot:
            newest = decode_record(kv, Snapshot)
            if self.newest is not None and self.newest.id != newest.id:
                self.previous = self.newest
            self.newest, self.newest_revision = newest, kv.mod_revision
        elif keys.servers_start <= kv.key < keys.servers_end:
            server = decode_record(kv, Server)
            self.servers[server.node_id] = server
        self._configuration = None

    def _delete_metadata(self, key: bytes) -> None:
        if key == self.keys.cluster:
            self._raise_behind()
        elif key == self.keys.leader:
            self.leader = None
        elif key == self.keys.snapshot:
            self.newest_revision = 0  # the next snapshot replaces it
        elif key.startswith(self.keys.servers_start):
            self.servers.pop(key.removeprefix(self.keys.servers_start).decode(), None)
        self._configuration = None

    def _trim_log(self) -> None:
        """Drops the entries that the newest snapshot has trimmed from etcd. Every server does this, or its memory would grow without
        limit."""
        if self.newest is not None:
            self.log.forget(self.newest.log_from)
