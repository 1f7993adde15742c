"""Applies a restore, which arrives through the log as a series of parts. Each part holds encoded records (frames). The parts build a
staging store, and the last one replaces the current store with it.

This is part of the state machine, so it must be deterministic (see ``state``). ``moment`` is the index and time of the log entry.

The rules (docs/design/catalog.md#backup):

- The backup's indexes are not used, because they belong to another log or to the past, and indexes must never decrease. A record that
  exists here keeps its create index. Its modify index is that of the log entry that restores it.
- With ``keeps_indexes``, for a file from Consul, a record keeps its indexes unless a client of this cluster would see them decrease.
- Consul's file has no lock delays. Each key that may have one gets an extra frame, and its delay starts when that part is applied.
- The autopilot configuration comes from the backup. If the backup has none, the current one stays.
- Gossip decides whether a member is alive, not the backup. A node's ``serfHealth`` therefore keeps its current status. If this cluster has
  no such node with the same ID, ``serfHealth`` is critical until the leader learns of the member.
- A check whose status is unchanged keeps its current ``status_since_ns``. A check that does not exist here keeps the value from the backup.
- Sessions and locks come from the backup. A session whose check is critical or missing is invalidated immediately. A key that is locked
  now, but not by the same session in the backup, gets the current holder's lock delay. Lock indexes never decrease.
- This cluster or the backup's may have issued higher lock indexes, even for keys that are not in the backup. With ``raises_lock_indexes``,
  all later lock indexes are at least the log index of the restore.
- The key history comes from the backup. It is complete only from the restore onward.
- A secure cluster keeps its current members and administrators (``restore_trust``).
- The current instances of virtual nodes, which have no agent to register them again, are kept (``restore_virtual``).
"""

import zlib
from collections.abc import Sequence
from typing import Any, Final

from msgspec.structs import replace

from rostra.catalog.core.frames import Record, is_in, needs_level_2, record_of, require
from rostra.catalog.core.link_commands import keep_links
from rostra.catalog.core.registrations import status_since
from rostra.catalog.core.restore_trust import keep_trust
from rostra.catalog.core.restore_virtual import copy_batch, copy_changes
from rostra.catalog.core.session_commands import MAX_LOCK_DELAY_NS, delay_lock, invalidate_lost_sessions
from rostra.catalog.store.access_tables import SINGLETON_KEY
from rostra.catalog.store.moment import Moment
from rostra.catalog.store.record_types import RECORDS
from rostra.catalog.store.session_table import bindings
from rostra.catalog.store.store import Store, fold
from rostra.common.backup.frames import FRAME_KINDS, MAX_FRAME_SIZE, FrameReader, decode_frame, decode_keys, from_batch
from rostra.common.model.autopilot import AutopilotConfiguration
from rostra.common.model.catalog import SERF_HEALTH, Check, HealthStatus, Node, RestorePart, RestoreTerms
from rostra.common.model.key_history import VersionStamp
from rostra.common.model.keys import KeyValue
from rostra.common.model.proto import autopilot_from_proto
from rostra.common.model.proto_keys import key_value_from_proto
from rostra.common.model.virtual_nodes import is_virtual
from rostra.errors import Conflict
from rostra.v1 import command_pb2

PART_TIMEOUT_NS: Final = 60 * 10**9
"""A restore is discarded if the next part does not arrive within this time."""
MAX_ANCESTORS: Final = 256
"""Maximum number of ancestors (clusters whose backups were restored here) to remember. The earliest are dropped."""
NOT_SEEN: Final = "Restored from a backup: gossip has not seen this node yet"

_MAX_FRAMES_PER_PART: Final = 1 << 20


class Staging:
    """The state that a restore has built so far: ``store`` and ``autopilot``. Do not use it after an error."""

    def __init__(self, restore_id: bytes, first_index: int) -> None:
        self.restore_id = restore_id
        self.first_index = first_index
        """The log index of the first part."""
        self.next_number = 0
        """The number of the part that must come next, and the time of the last part's entry."""
        self.time_ns = 0
        self.store = Store()
        self.autopilot: AutopilotConfiguration | None = None

    def has_timed_out(self, time_ns: int) -> bool:
        """Whether the next part is overdue."""
        return time_ns - self.time_ns > PART_TIMEOUT_NS

    def add(self, part: RestorePart, moment: Moment, current_store: Store) -> None:
        """Adds the next part, whose log entry is at ``moment``. Raises ``Conflict``."""
        if part.restore_id != self.restore_id or part.number != self.next_number:
            raise Conflict("another restore has started" if part.restore_id != self.restore_id else "a chunk of the restore is missing")
        reader = FrameReader()
        reader.feed(_decompress(part.frames))
        with self.store.loading():
            self._add_frames(reader.take(_MAX_FRAMES_PER_PART), part, moment, current_store)
        if part.keeps_virtual and part.copy_after_node:
            copy_batch(self.store, current_store, (part.copy_after_node, part.copy_after_id), self.first_index)
        self.store.keys.lowest_lock_index = moment.index if part.raises_lock_indexes else current_store.keys.lowest_lock_index
        self.store.commit()
        require(reader.is_empty, "an incomplete frame at the end of a chunk")
        self.next_number += 1
        self.time_ns = moment.time_ns

    def finish(self, moment: Moment, current_store: Store, terms: RestoreTerms | None, *, keeps_virtual: bool = False) -> Store:
        """Returns the restored store, which takes effect at ``moment``.

        Records that changed in the current store during the restore get the index of ``moment`` as their modify index, so that it does not
        decrease. ``terms`` is set in a secure cluster, and decides which members and tokens are kept. With ``keeps_virtual``, the current
        instances of virtual nodes are kept.
        """
        store = self.store
        store.keys.was_locked |= current_store.keys.was_locked
        if keeps_virtual:
            copy_changes(store, current_store, self.first_index)
        for row in RECORDS:
            staged_table = row.table(store)
            for key, current in row.table(current_store).changed_after(self.first_index):
                if (staged := staged_table.get(key)) is not None and not (keeps_virtual and staged == current):
                    row.put(store, key, replace(staged, modify_index=moment.index))
        store.access.secrets.set(SINGLETON_KEY, current_store.access.secrets.get(SINGLETON_KEY))
        if terms is not None:
            keep_trust(store, current_store, moment, terms)
        else:
            # Links are this cluster's connections to the other clusters that it reads.
            keep_links(store, current_store, is_recovery=False)
        store.commit()
        self._delay_locks(moment, current_store)
        for session in store.sessions:
            for binding in bindings(session):
                check = store.checks.get(binding)
                if binding[1] and (check is None or check.status is HealthStatus.CRITICAL):
                    store.sessions.invalidate_bound(binding)
        invalidate_lost_sessions(store, moment)
        if store.history.names:
            store.history.rebase_after_restore(moment)
            store.history.note(store.keys.commit(moment.index), store.keys, VersionStamp(moment.index, moment.date_ns))
        store.commit()
        # Record a deletion of all keys, so that the index of every key and prefix rises. This is skipped if there were never any keys, so
        # that a server that predates the KV store can read the snapshot.
        if store.keys or current_store.keys.index_below(b""):
            store.keys.deletions.add(moment.index, b"", is_prefix=True)
        return store

    def _add_frames(self, frames: Sequence[bytes], part: RestorePart, moment: Moment, current_store: Store) -> None:
        keys = decode_keys(frames) or []  # most parts have only keys
        for frame in map(decode_frame, frames[len(keys) :]):
            kind = frame.WhichOneof("content")
            if kind == "key":
                keys.append(key_value_from_proto(frame.key))
            elif kind == "key_batch" and part.has_key_batches:
                keys += from_batch(frame.key_batch)
            else:
                self._add_keys(keys, part, moment.index, current_store)
                keys.clear()
                self._add_frame(frame, kind, part, moment, current_store)
        self._add_keys(keys, part, moment.index, current_store)

    def _add_frame(self, frame: command_pb2.StateFrame, kind: str | None, part: RestorePart, moment: Moment, current_store: Store) -> None:
        require(kind in FRAME_KINDS or (kind == "lock_delay" and part.lock_delay_ns > 0), "an unexpected frame")
        if kind == "lock_delay":
            self.store.keys.locks.set_delay(frame.lock_delay.key, moment.time_ns + min(part.lock_delay_ns, MAX_LOCK_DELAY_NS))
        elif kind == "autopilot":
            self.autopilot = autopilot_from_proto(frame.autopilot)
        else:
            record = record_of(frame, is_in(self.store))
            if not part.has_coordinates and needs_level_2(frame):
                # ``has_coordinates`` marks a part of command level 2 (format version 2). A server of level 1 ignores coordinates and
                # refuses the other records of level 2, and all servers must reach the same state.
                require(isinstance(record.value, Node), "an unexpected frame")
                record = Record(record.row, record.key, replace(record.value, coordinate=None))
            # Instances on virtual nodes always get new indexes, because ``restore_virtual`` recognizes the file's instances by them.
            is_agentless = part.keeps_virtual and kind == "service" and is_virtual(self.store.nodes.get(record.key[0]))
            self._adapt_to_cluster(record, moment, current_store, keeps_indexes=part.keeps_indexes and not is_agentless).put(self.store)

    def _add_keys(self, keys: Sequence[KeyValue], part: RestorePart, index: int, current_store: Store) -> None:
        """Adds keys with this cluster's indexes. To save memory, they share their bytes with the current keys where these are equal."""
        if not keys:
            return
        # Despite its name, this flag marks any part of command level 2, which keys need.
        require(part.has_coordinates, "an unexpected frame")
        restored: list[KeyValue] = []
        for saved, old in zip(keys, current_store.keys.get_each([each.key for each in keys]), strict=True):
            if saved.session:
                require(saved.session in self.store.sessions, "a key whose session is missing")
            if part.keeps_indexes and self._can_keep_indexes(saved, saved, old, current_store):
                restored.append(saved)
            elif old is None:
                restored.append(KeyValue(saved.key, saved.value, saved.flags, saved.session, saved.lock_index, index, index))
            else:
                value = old.value if old.value == saved.value else saved.value
                # A change of holder counts as a new acquisition of the lock.
                lock_index = max(saved.lock_index, old.lock_index) + (saved.session not in ("", old.session))
                restored.append(KeyValue(old.key, value, saved.flags, saved.session, lock_index, old.create_index, index))
        self.store.keys.load_all(restored)

    def _delay_locks(self, moment: Moment, current_store: Store) -> None:
        """Carries over the current lock delays, and starts one for each lock that this restore releases."""
        locks = self.store.keys.locks
        staged = {key: locks.delay_end(key) for key in current_store.keys.locks.between(b"", None)}
        for key, until_ns in current_store.keys.locks.delays():
            locks.set_delay(key, max(until_ns, locks.delay_end(key)))
        for key, staged_ns in staged.items():
            held, restored = current_store.keys.get(key), self.store.keys.get(key)
            assert held is not None, "a locked key exists"
            if restored is None or restored.session != held.session:
                session = current_store.sessions.get(held.session)
                assert session is not None, "a lock has its session"
                delay_lock(locks, moment, key, session)
                if locks.delay_end(key) < staged_ns:
                    locks.set_delay(key, staged_ns)

    def _adapt_to_cluster(self, record: Record, moment: Moment, current_store: Store, *, keeps_indexes: bool) -> Record:
        """Returns the record with this cluster's indexes and, for ``serfHealth``, the member's current status."""
        index = moment.index
        old, value = record.row.table(current_store).get(record.key), record.value
        if isinstance(value, Check):
            if fold(value.check_id) == fold(SERF_HEALTH):
                value = self._with_gossip_status(record.key[0], value, moment, current_store)
            if isinstance(old, Check):
                value = replace(value, status_since_ns=status_since(old, value, moment))
        if keeps_indexes and self._can_keep_indexes(record.value, value, old, current_store):
            return Record(record.row, record.key, value)
        created = index if old is None else old.create_index
        return Record(record.row, record.key, replace(value, create_index=created, modify_index=index))

    def _can_keep_indexes(self, saved: Any, value: Any, old: Any, current_store: Store) -> bool:
        """Whether a record can keep the file's indexes: every client that knows it, from Consul or from here, must see a higher index if it
        has changed.

        ``saved`` is the record in the file, ``value`` is what will be stored for it, and ``old`` is the current record.
        """
        if not 0 < value.create_index <= value.modify_index < self.first_index:
            return False
        if isinstance(value, Check) and value.status is not saved.status:
            return False
        if isinstance(value, KeyValue):
            # The key must not have been deleted here: clients have seen the index of that deletion.
            if old is None:
                return current_store.keys.deletions.of(value.key) <= current_store.keys.deletions.floor
            if value.lock_index < old.lock_index + (value.session not in ("", old.session)):
                return False
        if old is None or old.modify_index < value.modify_index:
            return True
        return bool(old == (replace(value, status_since_ns=old.status_since_ns) if isinstance(value, Check) else value))

    def _with_gossip_status(self, name: str, check: Check, moment: Moment, current_store: Store) -> Check:
        known = current_store.checks.get((name, fold(check.check_id)))
        current_node, restored = current_store.nodes.get(name), self.store.nodes.get(name)
        if known is None or current_node is None or restored is None or fold(current_node.id) != fold(restored.id):
            return replace(check, status=HealthStatus.CRITICAL, output=NOT_SEEN, status_since_ns=moment.date_ns)
        return replace(check, status=known.status, output=known.output)


def _decompress(data: bytes) -> bytes:
    inflater = zlib.decompressobj()
    try:
        frames = inflater.decompress(data, 2 * MAX_FRAME_SIZE)
    except zlib.error:
        raise Conflict("the catalog's snapshot has a chunk that cannot be decompressed") from None
    require(inflater.eof and not inflater.unused_data, "a chunk of the wrong size")
    return frames
