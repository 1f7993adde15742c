"""Reads the records of a backup of either format as a stream, and reports what a restore would skip or change. No I/O.

In rostra's format, each record is a *frame*: a length-prefixed protobuf message. A ``Finding`` is the report about one skipped or changed
record. Consecutive keys are handled as one batch, a ``KeyRun``, for speed.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from msgspec.structs import replace

from rostra.common.access.rules import read_rules
from rostra.common.backup.archive import ArchiveReader, BadSnapshot, Meta, RecordStats, Summary
from rostra.common.backup.consul_keys import KeyRun
from rostra.common.backup.consul_state import StateReader
from rostra.common.backup.frames import FRAME_KINDS, LENGTH, FrameReader, decode_frame, decode_keys, from_frame
from rostra.common.backup.record_validation import MAY_LOSE_EFFECTS, RecordValidator, lost_effects
from rostra.common.backup.records import KINDS, Finding, Record, ServiceOnNode, finding, identify, shown
from rostra.common.model.access import Policy
from rostra.common.model.catalog import Check, CoordinateUpdate, Node
from rostra.common.model.keys import KeyValue
from rostra.common.model.sessions import Session
from rostra.errors import BadRequest, Conflict
from rostra.v1 import command_pb2

MAX_RECORDS: Final = 20_000_000
"""A small file can expand to far more records than a catalog could hold."""
MAX_LISTED: Final = 10_000
MAX_UNLISTED: Final = 500_000
"""A file with more findings (skipped or changed records) is refused, because too much of its content would be lost."""
FRAME_BATCH_SIZE: Final = 128
"""The number of frames that are decoded in one step, which takes under a millisecond for keys."""
SMALL_FRAME_BYTES: Final = 64 * 1024
"""A frame up to this size stays within every size limit when default values are filled in."""
ALWAYS_COUNTED: Final = (Node, ServiceOnNode, Check)
"""The types that a summary names even if there are none."""


class Tally:
    """The number and the size of records, by type."""

    def __init__(self) -> None:
        self._counts: defaultdict[type, list[int]] = defaultdict(lambda: [0, 0], {kind: [0, 0] for kind in ALWAYS_COUNTED})

    def add(self, kind: type, size: int, count: int = 1) -> None:
        sums = self._counts[kind]
        sums[0] += count
        sums[1] += size

    def summary(self, size: int) -> Summary:
        """Returns the summary of a state of ``size`` bytes."""
        return Summary(
            size=size, records={row.plural: RecordStats(*self._counts[kind]) for kind, row in KINDS.items() if kind in self._counts}
        )


class SnapshotReader:
    """Yields the records that a restore would store, each after those that it refers to. They are verified only at the end of the file.
    Raises ``BadSnapshot``.

    ``findings`` lists the first ``MAX_LISTED`` records that are skipped or changed, and ``unlisted`` counts the others. ``record_size`` is
    the encoded size of the record that was yielded last. ``meta`` and ``summary`` are set at the end of the file.

    With ``only_keys``, it yields the keys without their locks, and nothing else. It then needs constant memory, because it does not have to
    remember the nodes, services and sessions that later records refer to.
    """

    meta: Meta
    summary: Summary

    def __init__(self, *, only_keys: bool = False) -> None:
        self._only_keys = only_keys
        self.findings: list[Finding] = []
        self.unlisted = 0
        self.record_size = 0
        self._archive = ArchiveReader()
        self._consul = StateReader()
        self._frames = FrameReader()
        self._validator = RecordValidator()
        self._tally = Tally()
        self._kind_position = 0
        """The position in ``FRAME_KINDS`` of the last frame's kind. Frames must come in that order."""
        self._records = 0

    @property
    def is_from_consul(self) -> bool:
        """Whether Consul wrote the file. This is known from the first record on, because rostra writes the metadata first."""
        return self._archive.meta is None or self._archive.meta.is_from_consul

    @property
    def cluster(self) -> str:
        """The ID of the cluster that wrote the file, from the first record on. Empty for a file from Consul."""
        return "" if self._archive.meta is None else self._archive.meta.cluster

    def read(self, chunks: Iterable[bytes]) -> Iterator[Record]:
        """Yields the records of a whole file."""
        for chunk in chunks:
            for record in self.feed(chunk):
                if isinstance(record, Policy):
                    self.check_rules(record)
                if isinstance(record, KeyRun):
                    for key, size in zip(record.keys, record.sizes, strict=True):
                        self.record_size = size
                        yield key
                elif record is not None:
                    yield record
        self.finish()

    def feed(self, data: bytes) -> Iterator[Record | KeyRun | None]:
        """Yields the records that ``data`` completes, for a caller that must not block. Each step is short, and yields None if it has no
        record. The caller must call ``check_rules`` for each policy, and ``finish`` at the end."""
        for piece in self._archive.feed(data):
            yield None
            yield from self._consul_records(piece) if self._archive.is_consul_format else self._rostra_records(piece)

    def frame_of(self, record: Record) -> command_pb2.StateFrame:
        """Returns the frame of a record. The frame of the last record is reused."""
        return self._validator.frame_of(record)

    def check_rules(self, policy: Policy) -> None:
        """Adds a finding if rostra cannot parse the policy. This can take half a second."""
        try:
            read_rules(policy.rules)
        except BadRequest as error:
            self.report(finding(policy, f"its tokens have no permissions until it is fixed: {error}", is_kept=True))

    def finish(self) -> None:
        """Checks that the file is complete and intact."""
        meta, size = self._archive.finish()
        if not (self._consul.is_at_record_boundary if self._archive.is_consul_format else self._frames.is_empty):
            raise BadSnapshot("the snapshot is corrupt: its state ends in the middle of a record")
        for name in self._validator.missing_auth_methods() if meta.is_from_consul else ():
            self.report(Finding("auth method", shown(name), "it is not in the file; some versions of Consul save only the first one"))
        self.meta, self.summary = replace(meta, datacenter=meta.datacenter or self._consul.datacenter), self._tally.summary(size)

    def report(self, found: Finding) -> None:
        """Adds to ``findings``."""
        if len(self.findings) < MAX_LISTED:
            self.findings.append(found)
        else:
            self.unlisted += 1

    def _consul_records(self, piece: bytes) -> Iterator[Record | KeyRun | None]:
        for found in self._consul.feed(piece):
            if isinstance(found, KeyRun):
                yield from self._valid_keys(found)
                continue
            content, size = found
            self._count()
            if not content:
                yield None
            for each in content:
                if isinstance(each, Finding):
                    self.report(each)
                    yield None
                elif self._only_keys:
                    yield self._if_valid(replace(each, session=""), size) if isinstance(each, KeyValue) else None
                else:
                    yield self._if_valid(each, size // len(content) if type(each) is CoordinateUpdate else size)

    def _valid_keys(self, run: KeyRun) -> Iterable[Record | KeyRun | None]:
        self._count(len(run.keys))
        return [run] if self._accept_keys(run) else map(self._if_valid, run.keys, run.sizes, strict=True)

    def _accept_keys(self, run: KeyRun) -> bool:
        """Adds the keys to the summary and returns True if all of them are valid."""
        try:
            self._validator.check_keys(run.keys)
        except BadRequest:
            return False
        self._tally.add(KeyValue, sum(run.sizes), len(run.keys))
        return True

    def _if_valid(self, record: Record, size: int) -> Record | None:
        if isinstance(record, KeyValue) and record.session and not self._validator.has_session(record.session):
            self.report(finding(record, "its lock is released, because the session is missing", is_kept=True))
            record = replace(record, session="")
        if type(record) is Session and self.is_from_consul:  # Consul also binds a session to the checks in its old field
            record = replace(record, node_checks=tuple(dict.fromkeys((*record.node_checks, *record.checks))))
        try:
            self._validator.check(record)
        except BadRequest as error:
            if not isinstance(record, CoordinateUpdate):  # Consul keeps the coordinates of nodes that are gone
                self.report(finding(record, str(error)))
            return None
        return self._accept(record, size)

    def _rostra_records(self, piece: bytes) -> Iterator[Record | KeyRun | None]:
        """Yields the records of rostra's own format. rostra writes only records that it can restore, so an invalid one means a corrupt
        file."""
        self._frames.feed(piece)
        try:
            while frames := self._frames.take(FRAME_BATCH_SIZE):
                self._count(len(frames))
                if run := self._rostra_keys(frames):
                    yield run
                else:
                    yield from map(self._rostra_record, frames)
        except Conflict as error:
            raise BadSnapshot(str(error)) from None

    def _rostra_keys(self, frames: Sequence[bytes]) -> KeyRun | None:
        """Returns the frames as one run if they are all valid keys and follow a key."""
        if FRAME_KINDS[self._kind_position] != "key" or (keys := decode_keys(frames)) is None:
            return None
        run = KeyRun(keys, [LENGTH.size + len(data) for data in frames])
        return run if self._accept_keys(run) else None

    def _rostra_record(self, data: bytes) -> Record | None:
        frame = decode_frame(data)
        kind = frame.WhichOneof("content")
        if kind is None or kind not in FRAME_KINDS[self._kind_position :]:
            raise Conflict(f"the catalog's snapshot contains an unexpected frame: {kind or 'unknown type'}")
        self._kind_position = FRAME_KINDS.index(kind)
        if self._only_keys:
            if kind != "key":
                return None
            frame.key.session = ""
        record = from_frame(frame, kind)
        if len(data) <= SMALL_FRAME_BYTES:
            self._validator.reuse_frame(record, frame)
        try:
            self._validator.check(record)
        except BadRequest as error:
            raise Conflict(f"the snapshot is corrupt: {' '.join(identify(record))}: {error}") from None
        return self._accept(record, LENGTH.size + len(data))

    def _count(self, records: int = 1) -> None:
        self._records += records
        if self._records > MAX_RECORDS:
            raise BadSnapshot(f"the snapshot exceeds the limit of {MAX_RECORDS} records")
        if self.unlisted > MAX_UNLISTED:
            raise BadSnapshot(f"the snapshot contains more than {MAX_UNLISTED} records that rostra cannot restore. {self.findings[-1]}")

    def _accept(self, record: Record, size: int) -> Record:
        # An ACL record may be restorable, but rely on a feature of Consul that rostra lacks.
        if type(record) in MAY_LOSE_EFFECTS:
            for effect in lost_effects(record):
                self.report(finding(record, effect, is_kept=True))
        self._tally.add(type(record), size)
        self.record_size = size
        return record
