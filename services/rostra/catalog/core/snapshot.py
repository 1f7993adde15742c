"""Saves and loads the catalog's state as a Raft snapshot: length-prefixed ``StateFrame`` messages in a fixed order.

Equal states give equal bytes. Besides the records, a snapshot has the indexes of topics and deleted keys (which blocking queries need), the
outcomes of recent requests, and any restore that is in progress ("staged").

Only recent deletions are tracked individually; the *floor* is the index up to which they have been dropped. The dropped ones are
*forgotten*, and summarized by prefix. The *base* of that summary is an index that applies to every name, such as that of a restore. A base
is *inherited* if it was taken from the floor in an older version's snapshot, and may then differ between servers.

Both directions work in steps of about a millisecond, so that they do not block the event loop. ``Saver`` captures the tables once and then
yields small pieces; ``Loader`` decodes a limited number of frames per step.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from rostra.catalog.core.frames import RecordCapture, is_in, pieces, record_of, require
from rostra.catalog.core.restore import Staging
from rostra.catalog.core.results import CommandOutcome
from rostra.catalog.core.state import CatalogState
from rostra.catalog.store.access_tables import SINGLETON_KEY
from rostra.catalog.store.changes import Changes
from rostra.catalog.store.forgotten import Deletion, ForgottenDeletions
from rostra.catalog.store.record_types import RECORD_OF_FRAME
from rostra.catalog.store.store import Store
from rostra.catalog.store.topic_types import capture_topics
from rostra.common.backup.frames import FRAME_KINDS, FrameReader, decode_frame, encode_frame
from rostra.common.model.proto import autopilot_from_proto, autopilot_to_proto
from rostra.common.model.proto_access import secrets_from_proto, secrets_to_proto
from rostra.common.model.proto_keys import transaction_result_from_proto, transaction_result_to_proto
from rostra.common.model.topics import SERVICES, SERVICES_WITH_INSTANCES, SESSIONS_TOPIC, Topic, TopicKind
from rostra.common.rpc.status import detail_from_error, error_from_detail
from rostra.errors import Conflict
from rostra.v1 import command_pb2

FORMAT_VERSION: Final = 1
FRAMES_PER_STEP: Final = 64

_STATE_KINDS: Final = ("preamble", *RECORD_OF_FRAME, "secrets", "lock_delay", "key_deletion", "topic_index", "autopilot", "result")
_RESTORE_KINDS: Final = (*FRAME_KINDS, "lock_delay")
_ORDER: Final = (*_STATE_KINDS, "staged", *_RESTORE_KINDS, "trailer")
"""The order of the frame kinds. The frames after ``staged`` belong to an unfinished restore."""
_STAGED: Final = _ORDER.index("staged")
_CARRIER_TOPIC: Final = Topic(TopicKind.NODES, "forgotten")
"""A dummy topic whose frames carry newer data."""


class Saver:
    """Saves the state at the time of the constructor call. The state may change while it is encoded."""

    def __init__(self, state: CatalogState) -> None:
        self.last_index = state.log_index
        self.last_term = state.applied_term
        self.time_ns = state.time_ns
        self._date_lead_ns = state.date_lead_ns
        self._skipped_indexes = state.skipped_indexes
        self._ancestors = state.ancestors
        self._floor = state.topics.floor
        self._keys_restored_at = state.store.keys.restored_at
        self._lowest_lock_index = state.store.keys.lowest_lock_index
        self._never_locked = not state.store.keys.was_locked
        self._awaits_raise = state.awaits_raise
        self._records = RecordCapture(state.store)
        self._secrets = state.store.access.secrets.get(SINGLETON_KEY)
        self._delays = state.store.keys.locks.delays()
        self._deletions = state.store.keys.deletions.capture()
        self._keys_floor = state.store.keys.deletions.floor
        self._forgotten_keys = state.store.keys.deletions.forgotten.capture()
        self._forgotten_topics = state.topics.forgotten.capture()
        self._topics = capture_topics(state.store)
        self._live, self._gone = state.topics.capture()
        """The index of the last change of each existing topic, and of each topic that no longer has records."""
        self._autopilot = state.autopilot
        self._results = state.results.capture()
        self._subjects = state.results.capture_subjects()
        self._staged, self._staged_records = _capture_staging(state.staging)
        self._staged_autopilot = state.staging.autopilot if state.staging is not None else None
        self._staged_delays = state.staging.store.keys.locks.delays() if state.staging is not None else ()

    def pieces(self) -> Iterator[bytes]:
        """Yields the bytes of the snapshot in small pieces."""
        return pieces(self._encoded())

    def _encoded(self) -> Iterator[bytes]:
        count = 0
        for count, frame in enumerate(self._frames(), 1):  # noqa: B007 (the last value is the total)
            yield encode_frame(frame)
        yield encode_frame(command_pb2.StateFrame(trailer=command_pb2.StateTrailer(frames=count)))

    def _frames(self) -> Iterator[command_pb2.StateFrame]:
        yield command_pb2.StateFrame(
            preamble=command_pb2.StatePreamble(
                format_version=FORMAT_VERSION,
                applied_index=self.last_index + self._skipped_indexes,
                skipped_indexes=self._skipped_indexes,
                applied_term=self.last_term,
                time_ns=self.time_ns,
                date_lead_ns=self._date_lead_ns,
                forgotten_floor=self._floor,
                keys_restored_at=self._keys_restored_at,
                ancestors=self._ancestors,
                lowest_lock_index=self._lowest_lock_index,
                never_locked=self._never_locked,
                awaits_raise=self._awaits_raise,
            )
        )
        yield from self._records.frames()
        if self._secrets is not None:
            yield command_pb2.StateFrame(secrets=secrets_to_proto(self._secrets))
        yield from _delay_frames(self._delays)
        for index, (is_prefix, key) in self._deletions:
            yield command_pb2.StateFrame(key_deletion=command_pb2.KeyDeletion(key=key, with_prefix=is_prefix, index=index))
        for removals in _encode_forgotten(*self._forgotten_keys):
            yield command_pb2.StateFrame(key_deletion=command_pb2.KeyDeletion(with_prefix=True, index=self._keys_floor, forgotten=removals))
        for removals in _encode_forgotten(*self._forgotten_topics):
            frame = _topic_frame(_CARRIER_TOPIC, self._floor)
            frame.topic_index.forgotten.CopyFrom(removals)
            yield frame
        for topic in self._topics:
            if topic in self._live:  # otherwise it is unchanged since a restore, and has the base index
                yield _topic_frame(topic, self._live[topic])
        for topic, index in self._gone.items():
            yield _topic_frame(topic, index)
        if self._autopilot is not None:
            yield command_pb2.StateFrame(autopilot=autopilot_to_proto(self._autopilot))
        for request_id, outcome in self._results.items():
            subject = self._subjects.get(request_id, b"")
            yield command_pb2.StateFrame(
                result=command_pb2.RememberedResult(request_id=request_id, result=outcome_to_proto(outcome), subject=subject),
            )
        if self._staged is not None:
            yield command_pb2.StateFrame(staged=self._staged)
            yield from self._staged_records.frames()
            if self._staged_autopilot is not None:
                yield command_pb2.StateFrame(autopilot=autopilot_to_proto(self._staged_autopilot))
            yield from _delay_frames(self._staged_delays)


def _delay_frames(delays: Iterable[tuple[bytes, int]]) -> Iterator[command_pb2.StateFrame]:
    return (command_pb2.StateFrame(lock_delay=command_pb2.LockDelay(key=key, until_ns=until_ns)) for key, until_ns in delays)


def _encode_forgotten(base: int, entries: Iterable[Deletion]) -> Iterator[command_pb2.ForgottenRemovals]:
    """Encodes a ``ForgottenDeletions``, the summary of deletions that are too old to be tracked individually.

    The snapshot format has no frame for them, so the caller attaches each message to a frame that has no other effect.
    """
    if base:
        yield command_pb2.ForgottenRemovals(base=base)
    for entry in entries:
        yield command_pb2.ForgottenRemovals(prefix=entry.key, index=entry.modify_index, base=base)


def _load_forgotten(forgotten: ForgottenDeletions, removals: command_pb2.ForgottenRemovals) -> None:
    forgotten.base = removals.base
    forgotten.is_inherited = False
    forgotten.add(removals.prefix, removals.index)


def _topic_frame(topic: Topic, index: int) -> command_pb2.StateFrame:
    return command_pb2.StateFrame(topic_index=command_pb2.TopicIndex(kind=topic.kind.value, name=topic.name, index=index))


def _capture_staging(staging: Staging | None) -> tuple[command_pb2.StagedRestore | None, RecordCapture]:
    if staging is None:
        return None, RecordCapture(Store())
    head = command_pb2.StagedRestore(
        restore_id=staging.restore_id, next_number=staging.next_number, first_index=staging.first_index, time_ns=staging.time_ns
    )
    return head, RecordCapture(staging.store)


def empty_state(index: int, term: int, time_ns: int) -> CatalogState:
    """Returns the initial state for a log that starts after ``index``, because it replaces another log.

    Everything counts as changed at ``index``, so that no client sees an index decrease.
    """
    state = CatalogState()
    if index:
        state.applied_index, state.applied_term, state.time_ns = index, term, time_ns
        state.topics.load(index, ())
        state.store.keys.deletions.add(index, b"", is_prefix=True)
    return state


class Loader:
    """Rebuilds a state from the bytes of a snapshot. Raises ``Conflict`` if the snapshot is corrupt, incomplete or of another format
    version.

    ``former`` is the store that the new state will replace. Unchanged keys are shared with it, so that their values are not in memory
    twice.
    """

    def __init__(self, former: Store | None = None) -> None:
        self._former = Store() if former is None else former
        self._state = CatalogState()
        self._store = self._state.store
        self._reader = FrameReader()
        self._frames = 0
        self._position = 0
        """The position in ``_ORDER`` of the last frame's kind."""
        self._floor = 0
        self._forgotten_topics = ForgottenDeletions()
        self._topic_indexes: list[tuple[Topic, int]] = []
        self._results: list[tuple[bytes, CommandOutcome]] = []
        self._subjects: list[tuple[bytes, bytes]] = []
        self._never_locked = False
        self._complete = False

    def feed(self, data: bytes) -> None:
        """Adds the next bytes."""
        self._reader.feed(data)

    def step(self) -> bool:
        """Loads at most ``FRAMES_PER_STEP`` frames of the bytes fed so far. Returns whether there may be more."""
        frames = self._reader.take(FRAMES_PER_STEP)
        with self._store.loading():
            for data in frames:
                self._load(data)
        self._store.commit()  # self._store has changed if this step reached an unfinished restore
        return len(frames) == FRAMES_PER_STEP

    @property
    def is_empty(self) -> bool:
        """Whether no bytes have been fed."""
        return not self._frames and self._reader.is_empty

    def finish(self) -> CatalogState:
        """Returns the state. Call it after all bytes have been loaded."""
        if not self._complete or not self._reader.is_empty:
            raise Conflict("the catalog's snapshot is truncated" if not self._complete else "the catalog's snapshot has trailing data")
        topics = self._state.topics
        topics.load(self._floor, self._topic_indexes)
        topics.forgotten = self._forgotten_topics
        # The index of SERVICES_WITH_INSTANCES is derived, because snapshots do not have it. Removing an instance also changes SERVICES.
        changed = max([topics.of(SERVICES), *(service.modify_index for service in self._state.store.services.values())])
        if changed > topics.forgotten.base:
            topics.changed(changed, (SERVICES_WITH_INSTANCES,))
        # An old snapshot does not say whether a lock was granted. Its keys show that, unless a locked one may have been deleted.
        keys = self._state.store.keys
        if not self._never_locked and topics.of(SESSIONS_TOPIC) and keys.deletions.below(b""):
            keys.was_locked = True
        self._state.results.load(self._results, self._subjects)
        self._state.changes = Changes(self._state.date_ns)
        return self._state

    def _load(self, data: bytes) -> None:
        frame = decode_frame(data)
        kind = frame.WhichOneof("content") or ""
        position = self._position if _ORDER[self._position] == kind else _next_position(kind, self._position)
        # The preamble, at position 0, must be the first frame and no other.
        if position < 0 or self._complete or (position == 0) is not (self._frames == 0):
            raise Conflict(f"the catalog's snapshot has an unexpected frame: {kind or 'of an unknown kind'}")
        self._position = position
        self._load_frame(kind, frame)
        self._frames += 1

    def _load_frame(self, kind: str, frame: command_pb2.StateFrame) -> None:
        match kind:
            case "preamble":
                self._load_preamble(frame.preamble)
            case "topic_index" if frame.topic_index.HasField("forgotten"):
                _load_forgotten(self._forgotten_topics, frame.topic_index.forgotten)
            case "topic_index":
                note = frame.topic_index
                require(note.kind in {kind.value for kind in TopicKind}, "a topic of an unknown kind")
                self._topic_indexes.append((Topic(TopicKind(note.kind), note.name), note.index))
            case "secrets":
                self._store.access.secrets.set(SINGLETON_KEY, secrets_from_proto(frame.secrets))
            case "lock_delay":
                self._store.keys.locks.set_delay(frame.lock_delay.key, frame.lock_delay.until_ns)
            case "key_deletion" if frame.key_deletion.HasField("forgotten"):
                _load_forgotten(self._store.keys.deletions.forgotten, frame.key_deletion.forgotten)
            case "key_deletion":
                removed = frame.key_deletion
                self._store.keys.deletions.add(removed.index, removed.key, is_prefix=removed.with_prefix)
                if removed.with_prefix and not removed.key:
                    self._store.keys.deletions.forgotten.is_inherited = True
            case "autopilot":
                holder = self._state if self._state.staging is None else self._state.staging
                holder.autopilot = autopilot_from_proto(frame.autopilot)
            case "result":
                self._results.append((frame.result.request_id, outcome_from_proto(frame.result.result)))
                if frame.result.subject:
                    self._subjects.append((frame.result.request_id, frame.result.subject))
            case "staged":
                self._load_staging(frame.staged)
            case "trailer":
                require(frame.trailer.frames == self._frames, f"{self._frames} frames, expected {frame.trailer.frames}")
                self._complete = True
            case "key":
                record = record_of(frame, is_in(self._store))
                known = self._former.keys.get(record.key)
                self._store.keys.load(known if known is not None and known == record.value else record.value)
            case _:
                record_of(frame, is_in(self._store)).put(self._store)

    def _load_preamble(self, preamble: command_pb2.StatePreamble) -> None:
        require(
            preamble.format_version == FORMAT_VERSION,
            f"format {preamble.format_version}, but this version supports only format {FORMAT_VERSION}",
        )
        self._state.applied_index = preamble.applied_index
        self._state.skipped_indexes = preamble.skipped_indexes
        self._state.applied_term = preamble.applied_term
        self._state.time_ns, self._state.date_lead_ns = preamble.time_ns, preamble.date_lead_ns
        self._state.ancestors = tuple(preamble.ancestors)
        self._floor = self._forgotten_topics.base = preamble.forgotten_floor
        self._forgotten_topics.is_inherited = self._floor > 0
        self._store.keys.restored_at = preamble.keys_restored_at
        self._store.keys.lowest_lock_index = preamble.lowest_lock_index
        self._never_locked = preamble.never_locked
        self._state.awaits_raise = preamble.awaits_raise

    def _load_staging(self, head: command_pb2.StagedRestore) -> None:
        self._store.commit()
        staging = self._state.staging = Staging(head.restore_id, head.first_index)
        staging.next_number, staging.time_ns = head.next_number, head.time_ns
        self._store = staging.store


def _next_position(kind: str, after: int) -> int:
    """Returns the first position of this kind of frame in ``_ORDER`` at or after ``after``, or -1 if there is none."""
    return next(
        (position for position in range(after, len(_ORDER)) if _ORDER[position] == kind and not _skips_staged(kind, after, position)), -1
    )


def _skips_staged(kind: str, after: int, position: int) -> bool:
    """Whether moving to this position would enter the restore section although no ``staged`` frame has been read."""
    return kind in _RESTORE_KINDS and after < _STAGED < position


def outcome_to_proto(outcome: CommandOutcome) -> command_pb2.CommandResult:
    error = detail_from_error(outcome.error) if outcome.error is not None else None
    transaction = transaction_result_to_proto(outcome.transaction) if outcome.transaction is not None else None
    return command_pb2.CommandResult(index=outcome.index, error=error, transaction=transaction)


def outcome_from_proto(message: command_pb2.CommandResult) -> CommandOutcome:
    return CommandOutcome(
        message.index,
        error_from_detail(message.error) if message.HasField("error") else None,
        transaction_result_from_proto(message.transaction) if message.HasField("transaction") else None,
    )
