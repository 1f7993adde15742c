"""Keeps a copy of gossip's LAN member list, for autopilot and the leader's reconciliation.

Every server does so, because a new leader must know which members were reaped (dropped from the list by gossip) before its election.
"""

import asyncio
import contextlib
import logging
import math
import random
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from rostra.catalog.store.store import Store, fold
from rostra.common.loop.back_off import BackOff
from rostra.common.loop.beats import next_beat
from rostra.common.loop.until_first_ends import run_until_first_ends
from rostra.common.model.members import Member, MemberChange, MemberChangeKind
from rostra.common.model.servers import ROLE_TAG, SERVER_ROLE
from rostra.common.role_clients.gossip import GossipClient, MemberEvent, Members, Settled
from rostra.errors import RostraError

log = logging.getLogger("rostra.catalog")

MAX_REAPED: Final = 16_384
"""Maximum number of reaped members that are remembered. The oldest are dropped first."""
PROBE_INTERVAL_S: Final = 1.0
GOSSIP_TIMEOUT_S: Final = 2.0
"""Gossip counts as unreachable if it takes longer to respond."""


class MemberTracker:
    """The members of the LAN pool, by name.

    ``members`` is the last known list, which may be outdated unless ``is_current``. ``reaped`` has the members that were reaped while this
    process was watching, and have not returned.
    """

    def __init__(self, gossip: GossipClient, rng: random.Random, is_trusted: Callable[[Member], bool] = lambda member: True) -> None:
        self.is_trusted = is_trusted
        """Returns whether the catalog may act on a member. A secure cluster trusts only admitted members."""
        self.settled = False
        """Whether gossip has had time to learn of every member. False while gossip is unreachable."""
        self.events = 0
        """The number of events received from gossip."""
        self.changed = asyncio.Event()
        """Set when ``take_changes`` has something to return."""
        self._gossip = gossip
        self._rng = rng
        self._heartbeat_at = -math.inf
        self._members: dict[str, Member] = {}
        self._spellings: dict[str, set[str]] = {}
        """The member names that contain capital letters, keyed by their lowercase form."""
        self._reaped: dict[str, Member] = {}
        self._servers: list[Member] | None = None
        """The cached value of ``servers``, or None if it must be recomputed."""
        self._dirty: set[str] = set()
        self._all_changed = True
        self._has_list = asyncio.Event()
        self._current_since: float | None = None

    async def wait_for_list(self, limit_s: float) -> None:
        """Waits for the first member list since this process started, for at most ``limit_s``."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(limit_s):
                await self._has_list.wait()

    @property
    def is_current(self) -> bool:
        """Whether gossip has sent its list, and still responds."""
        return self._current_since is not None

    @property
    def current_for_s(self) -> float:
        """How long ``is_current`` has been true without a break."""
        return 0.0 if self._current_since is None else time.monotonic() - self._current_since

    @property
    def members(self) -> Mapping[str, Member]:
        return self._members

    @property
    def reaped(self) -> Mapping[str, Member]:
        return self._reaped

    @property
    def servers(self) -> Sequence[Member]:
        """The servers among ``members`` and ``reaped``, each in its last known state."""
        if self._servers is None:
            self._servers = [each for each in (self._reaped | self._members).values() if each.tags.get(ROLE_TAG) == SERVER_ROLE]
        return self._servers

    def fingerprint(self, store: Store) -> object:
        """Returns a value that changes whenever any input of a comparison between the members and the store changes, including those of
        ``is_trusted``."""
        tokens = store.access.tokens
        return self.events, store.agents_change_marker, tokens.member_changes, tokens.credentials_digest

    def named(self, name: str) -> list[Member]:
        """Returns the members with this name, compared case-insensitively as in the catalog."""
        key = fold(name)
        return [self._members[each] for each in (key, *self._spellings.get(key, ())) if each in self._members]

    def trusted_named(self, name: str) -> list[Member]:
        """Returns the members with this name that the catalog may act on."""
        return list(filter(self.is_trusted, self.named(name)))

    def take_changes(self) -> tuple[set[str], bool]:
        """Returns the names that changed since the last call, and whether the whole list may have changed."""
        dirty, self._dirty = self._dirty, set()
        all_changed, self._all_changed = self._all_changed, False
        self.changed.clear()
        return dirty, all_changed

    def compare_all(self) -> None:
        """Marks the whole list as changed, so that the leader compares everything."""
        self._all_changed = True
        self.changed.set()

    async def run(self) -> None:
        """Follows gossip until cancelled, reconnecting after each failure."""
        backoff = BackOff(self._rng)
        while True:
            try:
                await run_until_first_ends(follow=self._follow(backoff), ask=self._probe_gossip())
            except RostraError as error:
                if self.is_current:
                    log.warning("gossip is unreachable: no node is removed until it recovers", extra={"reason": str(error)})
            self.settled, self._current_since = False, None
            await asyncio.sleep(backoff.next_delay_s())

    async def _follow(self, backoff: BackOff) -> None:
        async for event in self._gossip.watch_members(on_heartbeat=self._note_heartbeat):
            backoff.reset()
            self._apply_event(event)

    def _note_heartbeat(self) -> None:
        self._heartbeat_at = asyncio.get_running_loop().time()

    async def _probe_gossip(self) -> None:
        """Raises an error when gossip stops responding.

        Gossip is probed only while its heartbeats are overdue. The time by which a heartbeat is late counts toward the timeout.
        """
        while True:
            await next_beat(PROBE_INTERVAL_S)
            overdue_s = asyncio.get_running_loop().time() - self._heartbeat_at - PROBE_INTERVAL_S
            if overdue_s > PROBE_INTERVAL_S / 4:
                await self._gossip.ping(GOSSIP_TIMEOUT_S - overdue_s if overdue_s < 1.25 * PROBE_INTERVAL_S else GOSSIP_TIMEOUT_S)

    def _apply_event(self, event: MemberEvent) -> None:
        match event:
            case Members():
                self._members = {member.name: member for member in event.members}
                self._has_list.set()
                if self._current_since is None:
                    self._current_since = time.monotonic()
                self.settled, self._all_changed = event.settled, True
                self._spellings = {}
                for name in self._members:
                    self._note_listed(name)
            case Settled():
                self.settled = self._all_changed = True
            case MemberChange(kind=MemberChangeKind.REAPED):
                self._members.pop(event.member.name, None)
                if not self.named(event.member.name):
                    self._spellings.pop(fold(event.member.name), None)
                self._reaped[event.member.name] = event.member
                while len(self._reaped) > MAX_REAPED:
                    del self._reaped[next(iter(self._reaped))]
                self._dirty.add(event.member.name)
            case MemberChange():
                self._members[event.member.name] = event.member
                self._note_listed(event.member.name)
                self._dirty.add(event.member.name)
        self.events += 1
        self._servers = None
        self.changed.set()

    def _note_listed(self, name: str) -> None:
        self._reaped.pop(name, None)
        if (key := fold(name)) != name:
            self._spellings.setdefault(key, set()).add(name)
