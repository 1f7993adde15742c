"""Encodes the catalog as a backup file (``Backup``), and splits the records of a file into restore parts (``PartMaker``).

A restore goes through the log as a series of ``RestorePart`` commands, each with a number of encoded records (frames). Both directions
stream, in steps of about a millisecond. A part's level is the command format version that all servers must support before it can be
proposed.

A backup contains only the records and the autopilot configuration. Request outcomes, lock delays and gossip data are omitted, because they
belong to this cluster and this log.
"""

import zlib
from collections.abc import Generator, Iterator, Sequence
from datetime import UTC, datetime
from typing import Final

from msgspec import UNSET
from msgspec.structs import replace

from rostra.catalog.backup.virtual_records import VirtualRecords
from rostra.catalog.core.frames import RecordCapture, needs_level_2, pieces
from rostra.catalog.core.session_commands import MAX_LOCK_DELAY_NS
from rostra.catalog.core.state import CatalogState
from rostra.common.backup.archive import ArchiveWriter, Meta
from rostra.common.backup.consul_keys import KeyRun
from rostra.common.backup.consul_state import write_state
from rostra.common.backup.frames import encode_frame, to_batch, to_frame
from rostra.common.backup.reader import SnapshotReader, Tally
from rostra.common.backup.records import DeletedKey, Record
from rostra.common.model.access import AccessRecord, Bootstrap
from rostra.common.model.access_rules import level_of_record
from rostra.common.model.admission import ClusterSecrets
from rostra.common.model.catalog import SERF_HEALTH, Check, CoordinateUpdate, Node, RestorePart
from rostra.common.model.commands import level_of_fields
from rostra.common.model.keys import SMALL_VALUE_BYTES, KeyValue
from rostra.common.model.links import ClusterLink
from rostra.common.model.sessions import Session
from rostra.common.model.virtual_nodes import VIRTUAL_LEVEL
from rostra.v1 import command_pb2
from rostra.version import VERSION

PART_BYTES: Final = 128 * 1024
PART_FRAMES: Final = 128
"""A restore part is complete when it reaches either limit. Applying it takes a few milliseconds."""
BATCH_BYTES: Final = 16 * 1024
BATCH_KEYS: Final = 128
"""A batch of keys is complete when it reaches either limit. A larger key gets its own frame."""
KEYS_AS_FRAME: Final = 8
"""This many keys of a batch count as one of ``PART_FRAMES``, because they take as long to apply."""
SAMPLE_BYTES: Final = 2048
MAX_PLAIN_BYTES: Final = 768 * 1024
"""A larger part is always compressed, so that it fits into a command."""
MAX_KEPT_BYTES: Final = 8 << 20
"""A state in Consul's format of up to this size is held in memory while its file is written."""
MIN_LOCK_DELAY_NS: Final = 15 * 10**9
"""Consul's default lock delay. The file does not contain the invalidated session that caused a delay, so the real one is unknown."""


class Backup:
    """A backup of the state at the time of the constructor call. The state may change afterwards."""

    def __init__(
        self,
        state: CatalogState,
        cluster_id: str,
        datacenter: str,
        *,
        in_consuls_format: bool = False,
        cluster_secrets: ClusterSecrets | None = None,
        saved_at: int = 0,
    ) -> None:
        self.index = state.applied_index
        moment = datetime.fromtimestamp(state.date_ns / 1e9, UTC)
        secrets = state.store.access.cluster_secrets
        self._meta = Meta(
            id=f"{state.applied_term}-{state.applied_index}-{state.date_ns // 10**6}",
            cluster=cluster_id,
            datacenter=datacenter,
            index=state.applied_index,
            term=state.applied_term,
            time=moment.isoformat(timespec="milliseconds").replace("+00:00", "Z"),
            software=f"rostra {VERSION}",
            cluster_secrets=cluster_secrets or UNSET,
            ancestors=(*state.ancestors, *(secrets.ancestors if secrets else ())) or UNSET,
            saved_at=saved_at or UNSET,
            never_locked=not state.has_locks or UNSET,
        )
        self._records = RecordCapture(state.store)
        self._to_measure = RecordCapture(state.store) if in_consuls_format else None
        self._autopilot = state.autopilot

    def file(self) -> Generator[bytes]:
        """Yields the bytes of the file. Some chunks may be empty, which lets the caller yield to the event loop."""
        writer = ArchiveWriter(self._meta)
        if self._to_measure is None:
            # Counts the records and their bytes by type, for the summary at the end of the file.
            tally = Tally()
            yield from writer.rostra_file(pieces(self._frames(tally)), tally.summary)
        else:
            # Consul's format needs the size before the state. A large state is encoded twice, to avoid a temporary file full of secrets.
            size = 0
            kept: list[bytes] = []
            for piece in self._consuls_state(self._to_measure):
                size += len(piece)
                kept.append(piece)
                if size > MAX_KEPT_BYTES:
                    kept.clear()
                yield b""
            yield from writer.consul_file(iter(kept) if kept else self._consuls_state(self._records), size)

    def _consuls_state(self, capture: RecordCapture) -> Iterator[bytes]:
        return pieces(write_state(self._content(capture), self.index, self._meta.datacenter))

    def _frames(self, tally: Tally) -> Iterator[bytes]:
        for record in self._content(self._records):
            data = encode_frame(to_frame(record))
            tally.add(type(record), len(data))
            yield data

    def _content(self, capture: RecordCapture) -> Iterator[Record]:
        yield from capture.records()
        if self._autopilot is not None:
            yield self._autopilot


class PartMaker:
    """Groups the records from ``reader`` into the frames of restore parts, and collects what else the restore needs.

    ``sessions`` collects the sessions of a file from Consul, ``access`` the ACL records, ``links`` the connections to other clusters that
    this one reads, and ``virtual`` the records on virtual nodes (those of applications without an agent).

    Small keys are packed into *batches*, one frame for many keys.
    """

    def __init__(self, reader: SnapshotReader, restore_id: bytes) -> None:
        self.sessions: list[Session] = []
        self.access: list[AccessRecord] = []
        self.has_bootstrap = False
        """Whether the file records an ACL bootstrap."""
        self.links: list[ClusterLink] = []
        self.virtual = VirtualRecords()
        self._reader = reader
        self._restore_id = restore_id
        self._complete: list[bytes] = []
        """The parts that ``add`` has not returned yet."""
        self._part_frames: list[bytes] = []
        """The encoded frames of the part that is being filled."""
        self._size = 0
        self._weight = 0
        """How much the frames of the current part count against ``PART_FRAMES``."""
        self._batch: list[KeyValue] = []
        self._batch_size = 0
        self._has_batches = False
        self._level = 1
        self._nodes: dict[str, Node] = {}
        """The nodes whose coordinate will be stored if the file contains one."""

    def add(self, record: Record | KeyRun) -> Sequence[bytes]:
        """Adds a record, and returns the frames of each part that is now complete. Compress them with ``compress_frames``."""
        if isinstance(record, KeyRun):
            self._add_keys(record.keys)
        elif type(record) is KeyValue:
            self._add_keys((record,))
        elif type(record) is DeletedKey:
            self._delay_lock(record.key)
        else:
            self._add_other(record)
        if not self._complete:
            return ()
        complete, self._complete = self._complete, []
        return complete

    def remaining_parts(self) -> Sequence[bytes]:
        """Returns the parts that ``add`` has not returned. Call it at the end of the file. There is at least one, which may be empty."""
        self._flush_batch()
        return [*self._complete, b"".join(self._part_frames)]

    def extra_parts(self, records: Iterator[Record]) -> Iterator[bytes]:
        """Yields the frames of the parts for records that are not in the file. Call it after ``remaining_parts``."""
        self._complete, self._part_frames, self._size, self._weight = [], [], 0, 0
        for record in records:
            self._append_frame(to_frame(record))
            if self._complete:
                yield self._complete.pop()
        if self._part_frames:
            yield b"".join(self._part_frames)

    def first_part(self, applied_index: int) -> RestorePart:
        """Returns an empty part with the fields that all parts share. Call it after the whole file has been read.

        ``applied_index`` is the index of this cluster's log. The records of a file from Consul keep their indexes only if that is not below
        the file's index.
        """
        level = max(self._level, VIRTUAL_LEVEL if self.virtual.has_instances else 1)
        part = RestorePart(self._restore_id, 0, b"", False, has_coordinates=level >= 2, needs_level_3=level >= 3, needs_level_4=level >= 4)
        part = replace(part, has_key_batches=self._has_batches, needs_level_5=level >= 5, needs_level_6=level >= 6)
        part = replace(part, keeps_virtual=level >= VIRTUAL_LEVEL)  # also gives level 7 to a restore with links
        part = replace(part, level=level if level >= 9 else 0)
        if not self._reader.is_from_consul:
            return part
        delay_ns = min(max([MIN_LOCK_DELAY_NS, *(session.lock_delay_ns for session in self.sessions)]), MAX_LOCK_DELAY_NS)
        return replace(part, keeps_indexes=self._reader.meta.index <= applied_index, lock_delay_ns=delay_ns)

    def _add_keys(self, keys: Sequence[KeyValue]) -> None:
        for record in keys:
            size = len(record.key) + len(record.value)
            if size > BATCH_BYTES:
                self._flush_batch()
                self._level = max(self._level, 3 if len(record.value) > SMALL_VALUE_BYTES else 2)
                self._append_frame(to_frame(record))
            else:
                self._batch.append(record)
                self._batch_size += size
                if self._batch_size >= BATCH_BYTES or len(self._batch) >= BATCH_KEYS:
                    self._flush_batch()
            if record.lock_index and not record.session:
                self._delay_lock(record.key)

    def _delay_lock(self, key: bytes) -> None:
        """Adds a lock delay for a key whose lock may have just been released. Only a file from Consul needs this, because it omits its
        delays."""
        if self._reader.is_from_consul:
            self._append_frame(command_pb2.StateFrame(lock_delay=command_pb2.LockDelay(key=key)))

    def _add_other(self, record: Record) -> None:
        is_from_consul = self._reader.is_from_consul
        match record:
            case CoordinateUpdate():
                if (node := self._nodes.pop(record.node.lower(), None)) is None:
                    return
                record = replace(node, coordinate=record.coordinate)
            case Node():
                self._nodes[record.name.lower()] = record
            case Check() if is_from_consul and record.check_id == SERF_HEALTH:
                self._nodes.pop(record.node.lower(), None)  # gossip measures the coordinate of a member
            case Session() if is_from_consul:
                self.sessions.append(record)
            case ClusterLink():
                self.links.append(record)
            case Bootstrap():
                self.has_bootstrap = True
            case _:
                pass
        self.virtual.add(record)
        frame = self._reader.frame_of(record)
        if isinstance(record, AccessRecord):
            self.access.append(record)
            self._level = max(self._level, level_of_record(record))
        self._level = max(self._level, _level_of(frame))
        self._flush_batch()
        self._append_frame(frame)

    def _flush_batch(self) -> None:
        if self._batch:
            self._level = max(self._level, 2)
            self._has_batches = True
            self._append_encoded(encode_frame(to_batch(self._batch)), weight=max(1, len(self._batch) // KEYS_AS_FRAME))
            self._batch, self._batch_size = [], 0

    def _append_frame(self, frame: command_pb2.StateFrame) -> None:
        self._append_encoded(encode_frame(frame), weight=1)

    def _append_encoded(self, data: bytes, weight: int) -> None:
        if self._part_frames and (self._size + len(data) > PART_BYTES or self._weight + weight > PART_FRAMES):
            self._complete.append(b"".join(self._part_frames))
            self._part_frames, self._size, self._weight = [], 0, 0
        self._part_frames.append(data)
        self._size += len(data)
        self._weight += weight


def _level_of(frame: command_pb2.StateFrame) -> int:
    """Returns the command level that a frame needs. For the most frequent kinds, it does not search the frame's other alternatives."""
    if (kind := frame.WhichOneof("content")) in ("service", "check"):
        return level_of_fields(frame.service if kind == "service" else frame.check)
    return max(1 + needs_level_2(frame), level_of_fields(frame))


def compress_frames(frames: bytes) -> bytes:
    """Returns the frames in zlib format.

    Large values are stored uncompressed if a sample shows that they are already compressed or encrypted. Trying to compress them would take
    nine tenths of their restore time.
    """
    sample = frames[len(frames) // 2 : len(frames) // 2 + SAMPLE_BYTES]
    is_dense = BATCH_BYTES < len(frames) <= MAX_PLAIN_BYTES and len(zlib.compress(sample, 1)) >= len(sample)
    return zlib.compress(frames, 0 if is_dense else 1)
