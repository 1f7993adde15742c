"""Writes a backup file of the catalog, and splits a backup file into the parts of a restore. Both work as streams, in steps of a
millisecond.

A backup has only the records and the autopilot configuration. Outcomes of requests, indexes and gossip data are not in it, because they
belong to this cluster and this log.
"""

from __future__ import annotations

import zlib
from collections import defaultdict
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from typing import Any, Final

from rostra.catalog.core.frames import CONTENT, LENGTH, FrameReader, RecordCapture, decode_frame, encode_frame, pieces, record_of
from rostra.catalog.core.state import CatalogState
from rostra.catalog.store.record_types import RECORDS, RecordType
from rostra.common.backup.archive import ArchiveReader, ArchiveWriter, BadSnapshot, Meta, RecordStats, Summary
from rostra.common.model.catalog import RestorePart
from rostra.common.model.proto import autopilot_to_proto
from rostra.errors import Conflict, RostraError
from rostra.v1 import command_pb2
from rostra.version import VERSION

PART_BYTES: Final = 32 * 1024
PART_FRAMES: Final = 128
"""A part of a restore ends at the first of both limits. Applying it takes a few milliseconds."""
FRAMES_AT_ONCE: Final = 64
SAMPLE_BYTES: Final = 2048
MAX_PLAIN_BYTES: Final = 768 * 1024
"""A larger part is always compressed, so that it fits into a command."""

NAMES: Final = {**{row.frame: row.plural for row in RECORDS}, "autopilot": "autopilot"}
"""The names of the frames in the summary of a backup."""
ALWAYS_SHOWN: Final = ("node", "service", "check")
"""Frames that the summary names even if there are none."""


class Backup:
    """A backup of the state at the time of the constructor call. The state may change afterwards."""

    def __init__(self, state: CatalogState, cluster_id: str, datacenter: str) -> None:
        self.index = state.applied_index
        moment = datetime.fromtimestamp(state.time_ns / 1e9, UTC)
        self._meta = Meta(
            id=f"{state.applied_term}-{state.applied_index}-{state.time_ns // 10**6}",
            cluster=cluster_id,
            datacenter=datacenter,
            index=state.applied_index,
            term=state.applied_term,
            time=moment.isoformat(timespec="milliseconds").replace("+00:00", "Z"),
            software=f"rostra {VERSION}",
        )
        self._records = RecordCapture(state.store)
        self._autopilot = state.autopilot
        self._counts: defaultdict[str, list[int]] = defaultdict(lambda: [0, 0])

    def file(self) -> Iterator[bytes]:
        """The bytes of the file. A step may yield an empty piece."""
        writer = ArchiveWriter(self._meta)
        yield writer.begin()
        size = 0
        for piece in pieces(self._frames()):
            size += len(piece)
            yield writer.add(piece)
        shown = [NAMES[kind] for kind in CONTENT if kind in ALWAYS_SHOWN or NAMES[kind] in self._counts]
        records = {name: RecordStats(*self._counts[name]) for name in shown}
        yield writer.finish(Summary(size=size, records=records))

    def _frames(self) -> Iterator[bytes]:
        for frame in self._content():
            data = encode_frame(frame)
            count = self._counts[NAMES[frame.WhichOneof("content") or ""]]
            count[0], count[1] = count[0] + 1, count[1] + len(data)
            yield data

    def _content(self) -> Iterator[command_pb2.StateFrame]:
        yield from self._records.frames()
        if self._autopilot is not None:
            yield command_pb2.StateFrame(autopilot=autopilot_to_proto(self._autopilot))


class BackupReader:
    """Reads a backup file and checks everything that can be checked before a restore is proposed: the archive, each record by the same
    rules as a registration, and that its node and service came before it. Raises ``BadSnapshot``."""

    def __init__(self) -> None:
        self._archive = ArchiveReader()
        self._frames = FrameReader()
        self._seen: dict[str, set[Any]] = {row.frame: set() for row in RECORDS}
        self.has_coordinates = False
        """Whether a node with a coordinate was read, or anything else that needs level 2."""
        self._place = 0

    @property
    def meta(self) -> Meta | None:
        return self._archive.meta

    def frames(self, data: bytes) -> Iterator[list[bytes]]:
        """The frames that ``data`` completes, in steps. A step may yield no frames."""
        for piece in self._archive.feed(data):
            self._frames.feed(piece)
            while True:
                try:
                    taken = self._frames.take(FRAMES_AT_ONCE)
                except Conflict as error:
                    raise BadSnapshot(str(error)) from None
                for frame in taken:
                    self._check(frame)
                yield taken
                if len(taken) < FRAMES_AT_ONCE:
                    break

    def finish(self) -> Summary:
        """Checks the end of the file, and returns its summary."""
        summary = self._archive.finish()
        if not self._frames.is_empty:
            raise BadSnapshot("the catalog's snapshot ends within a frame")
        return summary

    def _check(self, data: bytes) -> None:
        try:
            frame = decode_frame(data)
            kind = frame.WhichOneof("content")
            if kind not in CONTENT or CONTENT.index(kind) < self._place:
                raise Conflict(f"the catalog's snapshot has a frame out of place: {kind or 'of an unknown kind'}")
            self._place = CONTENT.index(kind)
            if kind != "autopilot":
                record = record_of(frame, self._is_known)
                record.row.check(record.key, record.value, self._seen)
                self._seen[record.row.frame].add(record.key)
                self.has_coordinates |= record.needs_level_2
        except RostraError as error:
            raise BadSnapshot(str(error)) from None

    def _is_known(self, row: RecordType[Any, Any], key: Any) -> bool:
        return key in self._seen[row.frame]


class PartMaker:
    """Joins frames to the parts of a restore, numbered from 0."""

    def __init__(self, restore_id: bytes) -> None:
        self._restore_id = restore_id
        self._held: list[bytes] = []
        self._size = 0
        self._number = 0

    def add(self, frames: Iterable[bytes]) -> Iterator[RestorePart]:
        """The parts that these frames complete."""
        for data in frames:
            if self._held and (self._size + len(data) > PART_BYTES or len(self._held) >= 2 * PART_FRAMES):
                yield self._part(last=False)
            self._held += [LENGTH.pack(len(data)), data]
            self._size += len(data)

    def finish(self) -> RestorePart:
        """The last part. It may have no frames."""
        return self._part(last=True)

    def _part(self, *, last: bool) -> RestorePart:
        part = RestorePart(self._restore_id, self._number, _packed(b"".join(self._held)), last)
        self._held, self._size, self._number = [], 0, self._number + 1
        return part


def _packed(frames: bytes) -> bytes:
    """The frames in zlib's format. A large value stays as it is if a sample shows that it is compressed or encrypted already: an attempt
    would take nine tenths of the time of its restore."""
    sample = frames[len(frames) // 2 :][:SAMPLE_BYTES]
    is_dense = PART_BYTES < len(frames) <= MAX_PLAIN_BYTES and len(zlib.compress(sample, 1)) >= len(sample)
    return zlib.compress(frames, 0 if is_dense else 1)
