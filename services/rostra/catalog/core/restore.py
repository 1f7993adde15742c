"""Applies the parts of a restore. They build a second state beside the present one. The last part replaces the present state.

This is part of the state machine, so the rule at the top of ``state`` holds here too. The decisions (docs/design/backup.md):

- Indexes of the backup are not used, because they are of another log or of the past, and indexes never go back. A record that exists here
  keeps its create index. Its modify index is that of the log entry that restores it.
- With ``keeps_indexes``, for a file from Consul, a record keeps its indexes unless that would be a step back for a client of this cluster.
- Consul's file has no lock delays. So the keys that may have one come as frames of their own, and their delay begins with their part.
- The autopilot configuration is that of the backup. If the backup has none, the present one stays.
- Gossip decides whether a member is alive, not the backup. So a node's ``serfHealth`` keeps its present status. If this cluster does not
  have the node (with this ID), ``serfHealth`` is critical until the leader hears of the member.
- A check that has the same status here keeps the time since when it has it. A check that does not exist here has the time of the backup.
- Sessions and locks are those of the backup. A session whose check is critical or missing ends at once. A key that somebody holds now, and
  that the backup does not show as locked by the same session, gets the lock delay of that session. Lock indexes do not go back.
- The cluster of the backup may have given out higher lock indexes since, also for keys that the backup lacks. With ``raises_lock_indexes``,
  all later ones are at least the index of the restore.
- The history of keys is that of the backup. It is complete only from the restore on.
- A cluster that admits its nodes keeps who belongs to it (``restore_trust``).
- The current instances of virtual nodes are kept (``restore_virtual``).
"""

from __future__ import annotations

import zlib
from collections.abc import Sequence
from typing import Any, Final

from msgspec.structs import replace

from rostra.catalog.core.frames import Record, is_in, needs_level_2, record_of, require
from rostra.catalog.core.link_commands import keep_links
from rostra.catalog.core.registrations import status_since
from rostra.catalog.core.restore_trust import keep_trust
from rostra.catalog.core.restore_virtual import copy_batch, copy_changes
from rostra.catalog.core.session_commands import MAX_LOCK_DELAY_NS, delay_lock, end_lost_sessions
from rostra.catalog.store.access_tables import ONLY
from rostra.catalog.store.moment import Moment
from rostra.catalog.store.record_types import RECORDS
from rostra.catalog.store.session_table import bindings
from rostra.catalog.store.store import Store, fold
from rostra.common.backup.frames import CONTENT, MAX_FRAME_SIZE, FrameReader, decode_frame, decode_keys, from_batch
from rostra.common.model.autopilot import AutopilotConfiguration
from rostra.common.model.catalog import SERF_HEALTH, Check, HealthStatus, Node, RestorePart, RestoreTerms
from rostra.common.model.key_history import Stamp
from rostra.common.model.keys import KeyValue
from rostra.common.model.proto import autopilot_from_proto
from rostra.common.model.proto_keys import key_value_from_proto
from rostra.common.model.virtual_nodes import is_virtual
from rostra.errors import Conflict
from rostra.v1 import command_pb2

PATIENCE_NS: Final = 60 * 10**9
"""A restore ends without effect if the next part does not arrive within this time."""
MAX_ANCESTORS: Final = 256
"""A cluster forgets the earliest of the clusters that it continues."""
NOT_SEEN: Final = "Restored from a backup: gossip has not seen this node yet"

_FRAMES_AT_ONCE: Final = 1 << 20


class Staging:
    """The state that a restore has built so far: ``store`` and ``autopilot``. Do not use it after an error."""

    def __init__(self, restore_id: bytes, first_index: int) -> None:
        self.restore_id = restore_id
        self.first_index = first_index
        self.next_number = 0
        self.time_ns = 0
        self.store = Store()
        self.autopilot: AutopilotConfiguration | None = None

    def is_over(self, time_ns: int) -> bool:
        """Whether the next part is overdue."""
        return time_ns - self.time_ns > PATIENCE_NS

    def lowers_lock_indexes(self, present: Store) -> bool:
        """Whether a key has had new lock holders since it was staged, so that ``finish`` would lower its lock index."""
        for key, current in present.keys.changed_after(self.first_index):
            if current.lock_index and (staged := self.store.keys.get(key)) is not None and staged.lock_index < current.lock_index:
                return True
        return False

    def add(self, part: RestorePart, moment: Moment, present: Store) -> None:
        """Adds the next part, whose log entry is at ``moment``. Raises ``Conflict``."""
        if part.restore_id != self.restore_id or part.number != self.next_number:
            raise Conflict("another restore has begun" if part.restore_id != self.restore_id else "a piece of the restore is missing")
        reader = FrameReader()
        reader.feed(_inflated(part.frames))
        with self.store.loading():
            self._add_frames(reader.take(_FRAMES_AT_ONCE), part, moment, present)
        if part.keeps_virtual and part.copy_after_node:
            copy_batch(self.store, present, (part.copy_after_node, part.copy_after_id), self.first_index)
        self.store.keys.lowest_lock_index = moment.index if part.raises_lock_indexes else present.keys.lowest_lock_index
        self.store.commit()
        require(reader.is_empty, "half a frame at the end of a piece")
        self.next_number += 1
        self.time_ns = moment.time_ns

    def finish(self, moment: Moment, present: Store, terms: RestoreTerms | None, *, keeps_virtual: bool = False) -> Store:
        """The restored state, which takes effect at ``moment``. Records that changed here during the restore get its index as their modify
        index, so that it does not go back."""
        store = self.store
        if keeps_virtual:
            copy_changes(store, present, self.first_index)
        for row in RECORDS:
            mine = row.table(store)
            for key, current in row.table(present).changed_after(self.first_index):
                if (staged := mine.get(key)) is not None and not (keeps_virtual and staged == current):
                    row.put(store, key, replace(staged, modify_index=moment.index))
        store.access.secrets.set(ONLY, present.access.secrets.get(ONLY))
        if terms is not None:
            keep_trust(store, present, moment, terms)
        else:
            keep_links(store, present, is_recovery=False)
        store.commit()
        self._delay_locks(moment, present)
        for session in store.sessions:
            for binding in bindings(session):
                check = store.checks.get(binding)
                if binding[1] and (check is None or check.status is HealthStatus.CRITICAL):
                    store.sessions.lose(binding)
        end_lost_sessions(store, moment)
        if store.history.names:
            store.history.begin_anew(moment)
            store.history.note(store.keys.commit(moment.index), store.keys, Stamp(moment.index, moment.date_ns))
        store.commit()
        if store.keys or present.keys.index_below(b""):  # a server that does not know keys must be able to read the snapshot
            store.keys.deletions.add(moment.index, b"", is_prefix=True)
        return store

    def _add_frames(self, frames: Sequence[bytes], part: RestorePart, moment: Moment, present: Store) -> None:
        keys = decode_keys(frames) or []  # most parts have only keys
        for frame in map(decode_frame, frames[len(keys) :]):
            kind = frame.WhichOneof("content")
            if kind == "key":
                keys.append(key_value_from_proto(frame.key))
            elif kind == "key_batch" and part.has_key_batches:
                keys += from_batch(frame.key_batch)
            else:
                self._add_keys(keys, part, moment.index, present)
                keys.clear()
                self._add_frame(frame, kind, part, moment, present)
        self._add_keys(keys, part, moment.index, present)

    def _add_frame(self, frame: command_pb2.StateFrame, kind: str | None, part: RestorePart, moment: Moment, present: Store) -> None:
        require(kind in CONTENT or (kind == "lock_delay" and part.lock_delay_ns > 0), "a frame out of place")
        if kind == "lock_delay":
            self.store.keys.locks.set_delay(frame.lock_delay.key, moment.time_ns + min(part.lock_delay_ns, MAX_LOCK_DELAY_NS))
        elif kind == "autopilot":
            self.autopilot = autopilot_from_proto(frame.autopilot)
        else:
            record = record_of(frame, is_in(self.store))
            if not part.has_coordinates and needs_level_2(frame):
                # A server of level 1 ignores coordinates and refuses other records, and all servers must reach the same state.
                require(isinstance(record.value, Node), "a frame out of place")
                record = Record(record.row, record.key, replace(record.value, coordinate=None))
            # restore_virtual recognizes the file's instances by their new indexes
            is_agentless = part.keeps_virtual and kind == "service" and is_virtual(self.store.nodes.get(record.key[0]))
            self._here(record, moment, present, keeps_indexes=part.keeps_indexes and not is_agentless).put(self.store)

    def _add_keys(self, keys: Sequence[KeyValue], part: RestorePart, index: int, present: Store) -> None:
        """Adds keys with the indexes of this cluster. They share their bytes with the present ones where these are equal."""
        if not keys:
            return
        require(part.has_coordinates, "a frame out of place")
        restored: list[KeyValue] = []
        for saved, old in zip(keys, present.keys.get_each([each.key for each in keys]), strict=True):
            if saved.session:
                require(saved.session in self.store.sessions, "a key without its session")
            if part.keeps_indexes and self._can_keep_indexes(saved, saved, old, present):
                restored.append(saved)
            elif old is None:
                restored.append(KeyValue(saved.key, saved.value, saved.flags, saved.session, saved.lock_index, index, index))
            else:
                value = old.value if old.value == saved.value else saved.value
                lock_index = max(saved.lock_index, old.lock_index) + (saved.session not in ("", old.session))
                restored.append(KeyValue(old.key, value, saved.flags, saved.session, lock_index, old.create_index, index))
        self.store.keys.load_all(restored)

    def _delay_locks(self, moment: Moment, present: Store) -> None:
        """Takes over the present lock delays, and begins those of the locks that end with this restore."""
        locks = self.store.keys.locks
        staged = {key: locks.delay_end(key) for key in present.keys.locks.between(b"", None)}
        for key, until_ns in present.keys.locks.delays():
            locks.set_delay(key, max(until_ns, locks.delay_end(key)))
        for key, staged_ns in staged.items():
            held, restored = present.keys.get(key), self.store.keys.get(key)
            assert held is not None, "a locked key exists"
            if restored is None or restored.session != held.session:
                session = present.sessions.get(held.session)
                assert session is not None, "a lock has its session"
                delay_lock(locks, moment, key, session)
                if locks.delay_end(key) < staged_ns:
                    locks.set_delay(key, staged_ns)

    def _here(self, record: Record, moment: Moment, present: Store, *, keeps_indexes: bool) -> Record:
        """The record with the indexes, and the member status, of this cluster."""
        index = moment.index
        old, value = record.row.table(present).get(record.key), record.value
        if isinstance(value, Check):
            if fold(value.check_id) == fold(SERF_HEALTH):
                value = self._as_gossip_said(record.key[0], value, moment, present)
            if isinstance(old, Check):
                value = replace(value, status_since_ns=status_since(old, value, moment))
        if keeps_indexes and self._can_keep_indexes(record.value, value, old, present):
            return Record(record.row, record.key, value)
        created = index if old is None else old.create_index
        return Record(record.row, record.key, replace(value, create_index=created, modify_index=index))

    def _can_keep_indexes(self, saved: Any, value: Any, old: Any, present: Store) -> bool:
        """Whether each client that knows the record, from Consul or from here, sees a higher index if it has changed. ``value`` is what is
        stored for ``saved``, and ``old`` is the present record."""
        if not 0 < value.create_index <= value.modify_index < self.first_index:
            return False
        if isinstance(value, Check) and value.status is not saved.status:
            return False
        if isinstance(value, KeyValue):
            if old is None:
                return present.keys.deletions.of(value.key) <= present.keys.deletions.floor
            if value.lock_index < old.lock_index + (value.session not in ("", old.session)):
                return False
        if old is None or old.modify_index < value.modify_index:
            return True
        return bool(old == (replace(value, status_since_ns=old.status_since_ns) if isinstance(value, Check) else value))

    def _as_gossip_said(self, name: str, check: Check, moment: Moment, present: Store) -> Check:
        known = present.checks.get((name, fold(check.check_id)))
        here, restored = present.nodes.get(name), self.store.nodes.get(name)
        if known is None or here is None or restored is None or fold(here.id) != fold(restored.id):
            return replace(check, status=HealthStatus.CRITICAL, output=NOT_SEEN, status_since_ns=moment.date_ns)
        return replace(check, status=known.status, output=known.output)


def _inflated(data: bytes) -> bytes:
    inflater = zlib.decompressobj()
    try:
        frames = inflater.decompress(data, 2 * MAX_FRAME_SIZE)
    except zlib.error:
        raise Conflict("the catalog's snapshot has a piece that cannot be decompressed") from None
    require(inflater.eof and not inflater.unused_data, "a piece of the wrong size")
    return frames
