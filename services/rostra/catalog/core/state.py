"""The catalog's state machine, which applies the commands of the log in order.

The determinism rule for every change to this file: **every version that can read a log entry must apply it in the same way.** During an
upgrade, servers of two versions apply the same entries. If one applied an entry differently, their catalogs would diverge, and nothing
would report it. Therefore:

- A new type of command needs a new level (command format version), and so does a new field of a command or record. Such a command is
  refused until every server supports that level (``rostra.common.model.commands``, docs/design/versions.md).
- A changed rule for existing commands must be enforced before they enter the log, as in ``duplicate_ids``, and not when they are applied.
- Error texts are part of the state, because outcomes are remembered and saved in snapshots. This includes the errors of
  ``command_from_proto``.

A few fields are exempt. ``Check.status_since_ns`` has no level, and old snapshots lack it, so it may differ between the servers' catalogs.
That is safe as long as it is only displayed: no decision, comparison or size may depend on it. It is therefore absent from commands,
results and topics, and appears only in snapshots and backups (``record_types``). The same holds for the wall-clock date from which it is
derived (``Moment.date_ns``), and for ``Secrets.dates``. The subject of a remembered outcome (a digest of its command, see ``request_ids``)
is also only in snapshots. It decides which requests receive the outcome, never what is applied. ``awaits_raise`` and
``KeyStore.was_locked`` likewise decide only what a server proposes.

Applying is deterministic, every command has a result, and a refused command changes nothing. The rule holds for all modules that
apply commands: ``registrations``, ``key_commands``, ``session_commands``, ``query_commands``, ``access_commands``, ``transactions``,
``restore`` and ``restore_trust``.
"""

from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.catalog.core.access_commands import (
    admit_node,
    bootstrap_access,
    expire_tokens,
    note_member,
    remove_access,
    set_access,
    set_secrets,
)
from rostra.catalog.core.key_commands import write_key
from rostra.catalog.core.link_commands import remove_link, set_link
from rostra.catalog.core.query_commands import remove_query, set_query
from rostra.catalog.core.registrations import deregister, register
from rostra.catalog.core.request_ids import subject_of
from rostra.catalog.core.restore import MAX_ANCESTORS, Staging
from rostra.catalog.core.results import CommandOutcome, Results
from rostra.catalog.core.session_commands import create_session, invalidate_lost_sessions, invalidate_session
from rostra.catalog.core.transactions import rolled_back, run
from rostra.catalog.store.changes import Changes, Restore, TermChange
from rostra.catalog.store.key_store import NO_KEYS, KeyChanges
from rostra.catalog.store.moment import Moment
from rostra.catalog.store.store import Store, fold
from rostra.catalog.store.topic_indexes import TopicIndexes
from rostra.catalog.store.topic_types import calculated_index, exists
from rostra.catalog.store.undo import Touched
from rostra.common.model.access import AdmitNode, BeginAccess, ExpireTokens, NoteMember, RemoveAccess, SetAccess, SetSecrets
from rostra.common.model.authors import UNKNOWN, Author
from rostra.common.model.autopilot import AutopilotChange, AutopilotConfiguration
from rostra.common.model.catalog import CoordinateUpdate, Deregistration, Registration, RestorePart
from rostra.common.model.changes import Command, CommandGroup, RaiseIndexes
from rostra.common.model.first_index import MAX_INDEX, SKIPPED_TERMS, UNSIGNED_32_BITS
from rostra.common.model.key_history import HistoryChange, VersionStamp
from rostra.common.model.keys import KeyOperation, Transaction, TransactionResult
from rostra.common.model.links import RemoveLink, SetLink
from rostra.common.model.log_position import LogPosition, Relation, Timeline
from rostra.common.model.queries import RemoveQuery, SetQuery
from rostra.common.model.sessions import CreateSession, DestroySession
from rostra.errors import BadRequest, Conflict, RostraError

NOTHING_TOUCHED: Final[Touched] = frozendict()
MAX_AUTHOR_NAME: Final = 128


class ApplyResult(Struct, frozen=True):
    """The effect of one log entry: its outcome, and the topic entries and keys that it added, changed or removed.

    ``replaced`` says that a restore replaced the whole state. ``touched`` has the topic entries, and ``keys`` the KV keys.
    """

    outcome: CommandOutcome
    touched: Touched
    keys: KeyChanges = NO_KEYS
    replaced: bool = False


class CatalogState:
    """The replicated state of the catalog.

    A recovery can skip indexes (docs/design/consensus.md#indexes-after-a-recovery). ``apply``, ``refuse`` and ``skip`` take the index that
    consensus uses, as in ``log_index``. All other indexes are those that clients see, which are higher by ``skipped_indexes``.
    """

    def __init__(self) -> None:
        self.store = Store()
        self.results = Results()
        """The outcomes of recent requests, by request ID."""
        self.topics = self._new_topics()
        """The index of the last change of each topic."""
        self.autopilot: AutopilotConfiguration | None = None
        """None until the configuration is first written."""
        self.staging: Staging | None = None
        """The restore that is in progress, if any."""
        self.ancestors: tuple[str, ...] = ()
        """The IDs of the clusters whose backups were restored here, besides those listed in the cluster secrets."""
        self.changes = Changes()
        """The recent changes, for display. Not replicated."""
        self.applied_index = 0
        self.skipped_indexes = 0
        self.awaits_raise = False
        """Whether the log has been recovered with ``peers.json`` since the indexes were last raised."""
        self.applied_term = 0
        self.time_ns = 0
        """The log time of the last entry. It never jumps, and is the only clock that decides anything."""
        self.date_lead_ns = 0
        """How far the leader's wall clock is ahead of ``time_ns``."""
        self.term_before = 0
        """The term of the entry before the last, or 0 if it is unknown. Not replicated."""
        self._timeline = Timeline()
        """The stamps of earlier entries (see ``position``)."""

    @property
    def log_index(self) -> int:
        """The index that consensus has for the last entry."""
        return self.applied_index - self.skipped_indexes

    @property
    def position(self) -> LogPosition:
        """The log position of the last entry: its index, and a stamp (its time plus its term) that distinguishes different logs."""
        return LogPosition(self.applied_index, self.time_ns + self.applied_term)

    @property
    def date_ns(self) -> int:
        """The leader's wall clock at the last entry."""
        return self.time_ns + self.date_lead_ns

    @property
    def has_locks(self) -> bool:
        """Whether a recovery must assume that fencing tokens were issued. Indexes beyond 32 bits may be due to an earlier cluster's."""
        return self.store.keys.was_locked or self.applied_index >= UNSIGNED_32_BITS

    @property
    def needs_alignment(self) -> bool:
        """Whether servers may report different indexes for old removals, because each loaded its own snapshot from an older version.

        Old removals are no longer tracked individually (they are "forgotten"), and such a snapshot has only one index for all of them. A
        command with ``aligns_indexes`` makes the indexes equal on all servers.
        """
        return self.topics.forgotten.is_inherited or self.store.keys.deletions.forgotten.is_inherited

    def set_date(self, date_ns: int) -> None:
        """Sets the wall-clock date from the one that the last entry carries."""
        if self.term_before not in (0, self.applied_term):
            self.changes.term_changes.append(TermChange(self.term_before, self.latest_date_ns(self.applied_index - 1), date_ns))
        self.date_lead_ns = date_ns - self.time_ns
        self.changes.clamp_times(date_ns)

    def time_at(self, wall_ns: int) -> int:
        """Converts a wall-clock time to log time, for comparison with the times that the state has from entries."""
        return max(self.time_ns, wall_ns - self.date_lead_ns)

    def stamp_of(self, index: int) -> int:
        """Returns the stamp of an entry, or 0 if it is not remembered."""
        known = self._timeline.closest(index, self.position)
        return known.stamp if known.index == index else 0

    def latest_date_ns(self, index: int) -> int:
        """Returns the date of an applied entry, or a later date if the entry is not remembered."""
        return self._timeline.closest(index, self.position).stamp + self.date_lead_ns

    def relation(self, position: LogPosition) -> Relation:
        """Returns how a log position relates to the log from which this state was built: contained in it, ahead of it, and so on."""
        return self._timeline.relation(position, self.position)

    def apply(
        self, index: int, term: int, time_ns: int, command: Command, request_id: bytes = b"", author: Author = UNKNOWN
    ) -> ApplyResult:
        """Applies the command of the next log entry. If the request ID was applied before, returns the first outcome and changes
        nothing. ``author`` is only recorded."""
        self.skip(index, term, time_ns)
        if type(command) is RaiseIndexes:
            self._jump_to(command.lowest_index)
        index = self.applied_index
        if author is not UNKNOWN:
            self.changes.record_author(author)
        outcome = self.results.get(request_id) if request_id else None
        if outcome is not None:
            return ApplyResult(outcome, NOTHING_TOUCHED)
        if isinstance(command, RestorePart):
            return self._restore(command, request_id, author)
        result: TransactionResult | None = None
        try:
            if isinstance(command, Transaction):
                result = run(self.store, Moment(index, self.time_ns, self.date_lead_ns), command)
                if result.errors:
                    raise rolled_back(result)
            else:
                self._apply_command(command, Moment(index, self.time_ns, self.date_lead_ns))
        except RostraError as error:
            self.store.rollback()
            outcome, touched, keys = CommandOutcome(index, error, result), NOTHING_TOUCHED, NO_KEYS
        else:
            if self.store.effects:
                self.changes.add(index, self.date_ns, self.store.effects, author)
            keys, touched = self.store.keys.commit(index), self.store.commit()
            if keys is not NO_KEYS:
                self.changes.add_keys(index, self.date_ns, keys, author)
                if self.store.history.names and self.store.history.may_record(keys):
                    self.store.history.note(keys, self.store.keys, self._stamp(author))
            outcome = CommandOutcome(index, None, result)
            if touched:
                self.topics.changed(index, touched)
        if request_id:
            self.results.remember(request_id, outcome, subject_of(command))
        return ApplyResult(outcome, touched, keys)

    def refuse(self, index: int, term: int, time_ns: int, error: RostraError, request_id: bytes = b"") -> ApplyResult:
        """Records ``error`` as the outcome of the next log entry, whose command is invalid."""
        self.skip(index, term, time_ns)
        outcome = self.results.get(request_id) or CommandOutcome(self.applied_index, error)
        self.results.remember(request_id, outcome)
        return ApplyResult(outcome, NOTHING_TOUCHED)

    def skip(self, index: int, term: int, time_ns: int) -> None:
        """Advances past the next log entry without a command."""
        index += self.skipped_indexes
        assert index == self.applied_index + 1, f"entry {index} after {self.applied_index}"
        self._timeline.add(self.time_ns + self.applied_term)
        self.term_before = self.applied_term
        if term - self.applied_term >= SKIPPED_TERMS:
            self.awaits_raise = True
        self.applied_index, self.applied_term, self.time_ns = index, term, max(time_ns, self.time_ns)
        self.store.keys.locks.expire(self.time_ns)
        if self.staging is not None and self.staging.has_timed_out(self.time_ns):
            self.staging = None

    def _stamp(self, author: Author) -> VersionStamp:
        """Returns the key history's record of the last entry and its author. It copies the name and account, because the token may be
        deleted later."""
        token = self.store.access.tokens.get(fold(author.accessor_id))
        name, account = ("", "") if token is None else (token.name[:MAX_AUTHOR_NAME], token.account)
        return VersionStamp(self.applied_index, self.date_ns, author.kind.value, author.accessor_id, name, account)

    def _new_topics(self) -> TopicIndexes:
        # The closures must not capture ``self``: a replaced state in a reference cycle would be freed by the garbage collector in one long
        # pause.
        store = self.store
        return TopicIndexes(lambda topic: exists(store, topic), calculate=lambda topic: calculated_index(store, topic))

    def _restore(self, part: RestorePart, request_id: bytes, author: Author) -> ApplyResult:
        """Adds one part of a restore to the staged state. The last part replaces the whole state by the staged one."""
        if part.lowest_index:
            self._jump_to(part.lowest_index)
        index = self.applied_index
        if part.number == 0:
            self.staging = Staging(part.restore_id, index)
        outcome, keys, replaced = CommandOutcome(index), NO_KEYS, False
        moment = Moment(index, self.time_ns, self.date_lead_ns)
        try:
            if self.staging is None:
                raise Conflict("the restore was aborted: it timed out, or an earlier chunk was rejected")
            self.staging.add(part, moment, self.store)
            if part.last:
                old, self.store = self.store, self.staging.finish(moment, self.store, part.terms, keeps_virtual=part.keeps_virtual)
                # the keys' own indexes may be old, and a view of a key ignores states with a lower index than its own
                if part.keeps_indexes:
                    self.store.keys.restored_at = index
                # the lost cluster may have created keys after its backup, so record that all keys were deleted
                if self.skipped_indexes and not self.store.keys.index_below(b""):
                    self.store.keys.deletions.add(index, b"", is_prefix=True)
                keys = KeyChanges(removed=((b"", old.keys.detach()),))
                if self.staging.autopilot is not None:
                    self._set_autopilot(self.staging.autopilot)
                self.topics = self._new_topics()
                self.topics.load(index, ())
                self.ancestors = tuple(dict.fromkeys((*self.ancestors, *part.ancestors)))[-MAX_ANCESTORS:]
                self.staging, self.changes, replaced = None, self.changes.after(Restore(index, self.date_ns, author)), True
        except RostraError as error:
            outcome = CommandOutcome(index, error.with_traceback(None))  # the traceback would keep the staged records alive
            if self.staging is not None and self.staging.restore_id == part.restore_id:
                self.staging = None
        self.results.remember(request_id, outcome, subject_of(part))
        return ApplyResult(outcome, NOTHING_TOUCHED, keys, replaced)

    def _jump_to(self, index: int) -> None:
        """Gives the last entry this index, if it is higher."""
        self.awaits_raise = False
        if not self.applied_index < index <= MAX_INDEX:
            return
        self.skipped_indexes += index - self.applied_index
        self.applied_index = index
        self._timeline = Timeline()  # the old one locates entries by their distance from the last

    # --- commands ---

    def _apply_command(self, command: Command, moment: Moment) -> None:
        match command:
            case KeyOperation():
                write_key(self.store, moment, command)
            case Registration():
                register(self.store, moment, command)
            case Deregistration():
                deregister(self.store, command)
            case CommandGroup(commands=(), aligns_indexes=True):
                self.topics.align()
                self.store.keys.deletions.forgotten.reset(self.store.keys.deletions.floor)
            case CommandGroup():
                for part in command.commands:
                    self._apply_command(part, moment)
            case AutopilotChange():
                self._change_autopilot(command)
            case CoordinateUpdate():
                if (key := fold(command.node)) in self.store.nodes:
                    self.store.set_coordinate(key, command.coordinate)
            case CreateSession(session):
                create_session(self.store, moment, session)
            case DestroySession(session_id):
                invalidate_session(self.store, moment, session_id)
            case SetAccess():
                set_access(self.store, moment, command)
            case RemoveAccess(kind, record_id):
                remove_access(self.store, kind, record_id)
            case BeginAccess():
                bootstrap_access(self.store, moment, command)
            case ExpireTokens():
                expire_tokens(self.store, moment)
            case AdmitNode():
                admit_node(self.store, moment, command)
            case NoteMember():
                note_member(self.store, moment, command)
            case SetSecrets():
                set_secrets(self.store, moment, command)
            case SetLink():
                set_link(self.store, moment, command)
            case RemoveLink(name):
                remove_link(self.store, name)
            case SetQuery():
                set_query(self.store, moment, command)
            case RemoveQuery(query_id):
                remove_query(self.store, query_id)
            case HistoryChange():
                self.store.history.apply(command, moment)
            case RaiseIndexes():
                self.store.keys.lowest_lock_index = moment.index
            case RestorePart() | Transaction():
                raise BadRequest("a command group cannot contain a restore or a transaction", field="command.group")
        invalidate_lost_sessions(self.store, moment)

    def _change_autopilot(self, change: AutopilotChange) -> None:
        """Replaces the configuration. The only possible error comes before the change, so no rollback is needed."""
        old = self.autopilot
        if change.only_at_index is not None and change.only_at_index != (old.modify_index if old is not None else 0):
            raise Conflict("the autopilot configuration was changed by another request")
        self._set_autopilot(change.configuration)

    def _set_autopilot(self, configuration: AutopilotConfiguration) -> None:
        created = self.applied_index if self.autopilot is None else self.autopilot.create_index
        self.autopilot = replace(configuration, create_index=created, modify_index=self.applied_index)
