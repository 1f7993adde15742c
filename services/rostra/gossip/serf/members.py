"""Serf's view of the members: tags, and a status that distinguishes a graceful leave from a failure (docs/design/gossip-wire.md, section
12.3).

This builds on memberlist's layer, which is the SWIM failure detector. A member that leaves sends two messages: a leave intent, ordered by a
Lamport clock, and memberlist's dead message about itself. The intent alone makes it *leaving*. Once the member is gone, either message
makes it *left*. Serf requires both: if the dead message arrives first, Serf shows the member as failed for up to half a minute. One is
enough here, because only the member itself sends a dead message in its own name, and memberlist's layer already treats it as left. All
transitions of a member's status are in this module.

An *intent* announces a join or a leave, and ``ltime`` is its Lamport time. A *push-pull* is an exchange of the full state with one other
member. A member is *gone* if it has failed or left. To *prune* it is to remove it before the usual timeout. To *recall* a member is to add
it from the catalog.
"""

import math
import random
from collections.abc import Callable, Collection, Mapping
from itertools import islice
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.common.model.members import Member, MemberChange, MemberChangeKind, MemberStatus
from rostra.common.model.servers import ROLE_TAG, SERVER_ROLE
from rostra.common.text.durations import parse_duration
from rostra.gossip.serf.lamport import LamportClock
from rostra.gossip.swim.membership import Node, NodeState
from rostra.gossip.swim.timing import Timing
from rostra.gossip.wire import limits
from rostra.gossip.wire.address import Address
from rostra.gossip.wire.serf_messages import JoinIntent, LeaveIntent, encode_status_ltime
from rostra.gossip.wire.tags import decode_tags

RECONNECT_TIMEOUT_TAG: Final = "rc_tm"
"""Consul's tag for a member's own reconnect timeout. The value is a duration in Go's format."""

PARTITIONED_RECONNECT_FACTOR: Final = 10
"""A member that seems to be partitioned tries to reconnect this many times as often as ``reconnect_interval_s`` says."""
_TRIES_PER_SERVER: Final = 3
"""How many members of a pool without servers try each failed server in one round, on average."""
_RECENT_INTENTS_MAX: Final = 16_384
_ERASED_LEAVES_MAX: Final = 16_384

_EVICTION_BATCH_SIZE: Final = 1024
"""The number of members to remove in one batch when there are too many. More would take too long to find."""

_GONE: Final = (MemberStatus.FAILED, MemberStatus.LEFT)


class _Record(Struct, frozen=True):
    member: Member
    address: Address
    since: float
    """The time of the last change of status."""


class _RecentIntent(Struct, frozen=True):
    """An intent about a member that is not known yet."""

    ltime: int
    leaves: bool
    heard_at: float


class SerfMembers:
    """All members with their status. The caller must call ``take_changes`` after each input."""

    def __init__(self, local_name: str, timing: Timing, rng: random.Random) -> None:
        self.clock = LamportClock()
        self.is_leaving = False
        """Whether this member has started a graceful leave."""
        self._local_name = local_name
        self._timing = timing
        self._rng = rng
        self._records: dict[str, _Record] = {}
        self._not_alive: dict[str, _Record] = {}
        self._status_ltimes: dict[str, bytes] = {}
        """The Lamport time of each member's last intent, already encoded for a push-pull."""
        self._recent_intents: dict[str, _RecentIntent] = {}
        self._prune_after: dict[str, float] = {}
        """For each member to be pruned, the time from which it is removed if it is gone."""
        self._erased_leaves: dict[str, None] = {}
        """The names of the members that left and were removed, for ``recall``. The oldest are forgotten first."""
        self._changes: list[MemberChange] = []
        self.on_change: Callable[[], None] = lambda: None
        """Called before each change, also one without an event."""

    # Current state

    def __len__(self) -> int:
        return len(self._records)

    def members(self) -> list[Member]:
        return [record.member for record in self._records.values()]

    def member(self, name: str) -> Member | None:
        record = self._records.get(name)
        return record.member if record else None

    def address(self, name: str) -> Address | None:
        record = self._records.get(name)
        return record.address if record else None

    def alive_servers(self) -> list[Address]:
        return [each.address for each in self._records.values() if _is_server(each) and each.member.status is MemberStatus.ALIVE]

    def is_at(self, address: Address, name: str) -> bool:
        """Whether the member with this name is at this address. With an empty name: whether any member is."""
        records = [self._records.get(name)] if name else self._records.values()
        return any(record is not None and record.address.endpoint == address.endpoint for record in records)

    def is_leaving_or_left(self, name: str) -> bool:
        record = self._records.get(name)
        return record is not None and record.member.status in (MemberStatus.LEAVING, MemberStatus.LEFT)

    def status_ltime(self, name: str) -> int:
        """Returns the Lamport time of the last intent about a member, or -1 if there is no such member."""
        record = self._records.get(name)
        return record.member.status_ltime if record else -1

    @property
    def encoded_status_ltimes(self) -> Collection[bytes]:
        """The status times of all members, encoded for a push-pull."""
        return self._status_ltimes.values()

    @property
    def alive_count(self) -> int:
        return len(self._records) - len(self._not_alive)

    @property
    def has_others(self) -> bool:
        """Whether another member was heard of, in any status. Members that were only added by ``recall`` do not count."""
        return any(name != self._local_name and not record.member.is_recalled for name, record in self._records.items())

    @property
    def prune_at(self) -> float:
        """The time at which the next member is due to be pruned; infinity if there is none."""
        return min((when for name, when in self._prune_after.items() if self._is_gone(name)), default=math.inf)

    def left_members(self) -> tuple[str, ...]:
        return tuple(name for name, record in self._not_alive.items() if record.member.status is MemberStatus.LEFT)

    def take_changes(self) -> list[MemberChange]:
        changes, self._changes = self._changes, []
        return changes

    # Events of memberlist's layer

    def on_joined(self, node: Node, now: float) -> None:
        """Handles a member that is new, or alive again after it was gone."""
        self._erased_leaves.pop(node.name, None)
        known = self._records.get(node.name)
        if known is None:
            status, ltime = MemberStatus.ALIVE, 0
            if (intent := self._recent_intents.pop(node.name, None)) is not None:
                ltime = intent.ltime
                status = MemberStatus.LEAVING if intent.leaves else MemberStatus.ALIVE
            if len(self._records) >= limits.MEMBERS:
                self._make_room(now)
            self._put(node, status, ltime, now, MemberChangeKind.JOINED)
            return
        returned = known.member.status is MemberStatus.FAILED
        kind = MemberChangeKind.RETURNED if returned else MemberChangeKind.JOINED
        self._put(node, MemberStatus.ALIVE, known.member.status_ltime, now, kind)

    def on_updated(self, node: Node, *, notify: bool) -> None:
        """Handles new data of an alive member. It is reported as a change if ``notify`` is set, or if the address is new."""
        if (known := self._records.get(node.name)) is not None:
            notify = notify or node.address != known.address
            self._put(node, known.member.status, known.member.status_ltime, known.since, MemberChangeKind.UPDATED if notify else None)

    def on_gone(self, node: Node, now: float) -> None:
        """Handles a member that is dead or has left. If a failed member is now reported as left, its status changes to left."""
        known = self._records.get(node.name)
        if known is None or known.member.status is MemberStatus.LEFT:
            return
        has_failed = known.member.status is MemberStatus.FAILED
        since = known.since if has_failed else now
        if node.state is NodeState.LEFT or known.member.status is MemberStatus.LEAVING:
            self._put(node, MemberStatus.LEFT, known.member.status_ltime, since, MemberChangeKind.LEFT)
        elif not has_failed:
            self._put(node, MemberStatus.FAILED, known.member.status_ltime, since, MemberChangeKind.FAILED)

    def recall(self, name: str, address: Address, tags: Mapping[str, str], now: float) -> None:
        """Adds a member that the catalog knows and gossip does not. Its status is failed, or left if its last intent says so.

        From now on it is treated like any such member: it can return or be forced to leave, and is eventually removed. Push-pulls do not
        pass on members that failed long ago, so a member that started later learns of them only in this way.
        """
        if name in self._records or len(self._records) >= limits.MEMBERS:
            return
        if name in self._erased_leaves:  # the catalog missed the removal, which no member list shows: report it again
            self._changes.append(MemberChange(MemberChangeKind.REAPED, Member(name, address.host, 0, tags, MemberStatus.LEFT, 0)))
            return
        intent = self._recent_intents.pop(name, _RecentIntent(0, False, now))
        status, kind = (MemberStatus.LEFT, MemberChangeKind.LEFT) if intent.leaves else (MemberStatus.FAILED, MemberChangeKind.FAILED)
        self._store(_Record(Member(name, address.host, address.port, tags, status, 0, intent.ltime), address, now), kind)

    # Intents

    def on_join_intent(self, intent: JoinIntent, now: float) -> bool:
        """Applies an intent. Returns True if it is new and must be rebroadcast. Check ``must_refute`` first."""
        self.clock.witness(intent.ltime)
        known = self._records.get(intent.node)
        if known is None:
            return self._remember(intent.node, _RecentIntent(intent.ltime, False, now))
        if intent.ltime <= known.member.status_ltime:
            return False
        if known.member.status is MemberStatus.LEAVING:
            self._set(known, MemberStatus.ALIVE, intent.ltime, now, MemberChangeKind.UPDATED)
        else:
            self._set(known, known.member.status, intent.ltime, known.since)
        return True

    def on_leave_intent(self, intent: LeaveIntent, now: float) -> bool:
        """Applies an intent. Returns True if it is new and must be rebroadcast. Check ``must_refute`` first."""
        self.clock.witness(intent.ltime)
        known = self._records.get(intent.node)
        if known is None:
            return self._remember(intent.node, _RecentIntent(intent.ltime, True, now))
        if intent.ltime <= known.member.status_ltime:
            return False
        match known.member.status:
            case MemberStatus.ALIVE:
                self._set(known, MemberStatus.LEAVING, intent.ltime, now, MemberChangeKind.LEAVING)
            case MemberStatus.FAILED:
                self._set(known, MemberStatus.LEFT, intent.ltime, known.since, MemberChangeKind.LEFT)
            case MemberStatus.LEAVING | MemberStatus.LEFT:
                self._set(known, known.member.status, intent.ltime, known.since)
        if intent.prune and intent.node != self._local_name:
            delay_s = 0.0
            if known.member.status in (MemberStatus.ALIVE, MemberStatus.LEAVING):  # its own dead message should arrive first
                delay_s = self._timing.broadcast_timeout_s + self._timing.leave_propagate_delay_s
            self._prune_after[intent.node] = now + delay_s
        return True

    def must_refute(self, intent: JoinIntent | LeaveIntent) -> bool:
        """Whether this is an intent about this member that is later than its own last intent in this run. Then other members may believe
        that this one is leaving, even if only the time arrives and not the intent, as in a push-pull. (Serf refutes only leave intents, so
        some members can keep showing an alive member as leaving.)"""
        known = self._records.get(self._local_name)
        return intent.node == self._local_name and not self.is_leaving and known is not None and intent.ltime > known.member.status_ltime

    # Timers

    def tick(self, now: float, is_alive: Callable[[str], bool]) -> list[str]:
        """Removes members that are to be pruned or that have been gone for long enough, and returns their names. ``is_alive`` returns
        whether a member is alive in memberlist's layer."""
        intents = self._recent_intents
        for name in [name for name, intent in intents.items() if now - intent.heard_at > self._timing.recent_intent_timeout_s]:
            del intents[name]
        for name, record in list(self._not_alive.items()):
            if record.member.status is MemberStatus.LEAVING and is_alive(name) and now - record.since > self._leaving_max_s:
                # A member that is really leaving would be gone by now. So the leave intent is from its former run, and its new join intent
                # was ignored because it had the same Lamport time.
                self._set(record, MemberStatus.ALIVE, record.member.status_ltime, now, MemberChangeKind.UPDATED)
        expired = [record for record in self._not_alive.values() if self._is_expired(record, now)]
        for record in expired:
            self._erase(record)
        return [record.member.name for record in expired]

    def choose_failed(self) -> Address | None:
        """Returns a failed member to reconnect to, or None. The probability limits the number of attempts in the whole pool. If at least
        half of all members seem to have failed, it is more likely that this one is partitioned, and it then tries every time. While no
        server is alive, the failed servers come first, so that a server is found within seconds of its return."""
        failed = [each for each in self._not_alive.values() if each.member.status is MemberStatus.FAILED and each.address.is_usable]
        servers = [record for record in failed if _is_server(record)]
        if servers and not self._has_alive_server and self._rng.random() * self.alive_count < _TRIES_PER_SERVER * len(servers):
            return self._rng.choice(servers).address
        is_partitioned = len(failed) >= self.alive_count
        if not failed or (not is_partitioned and self._rng.random() >= len(failed) / self.alive_count / PARTITIONED_RECONNECT_FACTOR):
            return None
        return self._rng.choice(failed).address

    @property
    def _has_alive_server(self) -> bool:
        return any(_is_server(record) and record.member.status is MemberStatus.ALIVE for record in self._records.values())

    # Records

    def _make_room(self, now: float) -> None:
        """Marks members that are gone for removal, the oldest first. A pool reaches the size limit only through forged names, and most of
        those are gone."""
        gone = (name for name in self._not_alive if self._is_gone(name) and name != self._local_name)
        self._prune_after |= dict.fromkeys(islice(gone, _EVICTION_BATCH_SIZE), now)

    def _remember(self, name: str, intent: _RecentIntent) -> bool:
        """Stores an intent about an unknown member. Returns False if it is not new, or if there is no room."""
        known = self._recent_intents.get(name)
        if known is None and len(self._recent_intents) >= _RECENT_INTENTS_MAX:
            return False
        if known is not None and intent.ltime <= known.ltime:
            return False
        self._recent_intents[name] = intent
        return True

    @property
    def _leaving_max_s(self) -> float:
        """Twice the longest time that a member needs from its leave intent until it exits."""
        return 2 * (2 * self._timing.broadcast_timeout_s + self._timing.leave_propagate_delay_s)

    def _is_expired(self, record: _Record, now: float) -> bool:
        name, status = record.member.name, record.member.status
        if status not in _GONE or name == self._local_name:
            return False
        if self._is_recalled_double(record.member):
            return True
        retention_s = self._reconnect_timeout_s(record.member) if status is MemberStatus.FAILED else self._timing.tombstone_timeout_s
        return now - record.since > retention_s or self._prune_after.get(name, math.inf) <= now

    def _is_recalled_double(self, member: Member) -> bool:
        """Whether this recalled member is an alive server under its WAN name. A leader of an earlier version may have registered it so."""
        if not member.is_recalled:
            return False
        server = self.member(member.name.removesuffix(f".{member.tags.get('dc')}"))
        return server is not None and server.status is MemberStatus.ALIVE and server.tags.get("id") == member.tags.get("id")

    def _reconnect_timeout_s(self, member: Member) -> float:
        """The time after which a failed member is removed. A member can set its own in a tag, for example if it will never return."""
        try:
            own_s = parse_duration(member.tags.get(RECONNECT_TIMEOUT_TAG, "0"))
        except ValueError:
            own_s = 0.0
        return own_s if own_s > 0 else self._timing.reconnect_timeout_s

    def _is_gone(self, name: str) -> bool:
        record = self._not_alive.get(name)
        return record is not None and record.member.status in _GONE

    def _put(self, node: Node, status: MemberStatus, ltime: int, since: float, kind: MemberChangeKind | None) -> None:
        tags, address = decode_tags(node.meta), node.address
        member = Member(node.name, address.host, address.port, tags, status, node.incarnation, ltime, *node.versions)
        self._store(_Record(member, address, since), kind)

    def _set(self, known: _Record, status: MemberStatus, ltime: int, since: float, kind: MemberChangeKind | None = None) -> None:
        self._store(replace(known, member=replace(known.member, status=status, status_ltime=ltime), since=since), kind)

    def _store(self, record: _Record, kind: MemberChangeKind | None) -> None:
        member = record.member
        former = self._records.get(member.name)
        self.on_change()
        self._records[member.name] = record
        if member.status is MemberStatus.ALIVE:
            self._not_alive.pop(member.name, None)
            self._prune_after.pop(member.name, None)
        else:
            self._not_alive[member.name] = record
        if former is None or former.member.status_ltime != member.status_ltime:
            # The receiver of a push-pull treats each of these times as a join intent. If it got the time of this member's own leave that
            # way, it would then drop the leave intent as old. So that time is sent one lower.
            is_own_leave = member.name == self._local_name and member.status is MemberStatus.LEAVING
            self._status_ltimes[member.name] = encode_status_ltime(member.name, member.status_ltime - is_own_leave)
        if kind is not None:
            self._changes.append(MemberChange(kind, record.member))

    def _erase(self, record: _Record) -> None:
        self.on_change()
        del self._records[record.member.name], self._status_ltimes[record.member.name]
        self._not_alive.pop(record.member.name, None)
        self._prune_after.pop(record.member.name, None)
        if record.member.status is MemberStatus.LEFT:
            self._erased_leaves[record.member.name] = None
            if len(self._erased_leaves) > _ERASED_LEAVES_MAX:
                del self._erased_leaves[next(iter(self._erased_leaves))]
        self._changes.append(MemberChange(MemberChangeKind.REAPED, record.member))


def _is_server(record: _Record) -> bool:
    return record.member.tags.get(ROLE_TAG) == SERVER_ROLE
