"""Autopilot: keeps the Raft members equal to the servers in gossip, one change at a time (docs/guides/operate/members.md).

A Raft member is identified by its node ID and its store ID, which names its storage. Raft has *lost* a member if the leader has not heard
from it for ``LOST_AFTER_S``.

- A server that gossip shows alive becomes a learner. After it has been stable for some time, it becomes a voter. In a secure cluster, it
  must have been admitted as a server.
- A dev agent with join addresses stays a learner, because it loses its data at each restart. If it is a voter and a regular server is one
  too, it is removed and added again. While it is the only voter, it adds no servers that can bootstrap their own cluster.
- Any other server is removed only if Raft has lost it *and* gossip says that it left or failed. A server that gossip does not list counts
  as failed after a grace period (``absences``).
- A failed voter may return. It therefore stays if fewer than ``KEEP_VOTERS`` voters, or fewer than the configured quorum, would remain.
- A node that returns with a new store (a wiped disk) is a new member. The old voter is removed when the new member is ready to vote. An old
  learner is removed as soon as Raft has lost it and another store of its node responds.
- The due changes are tried in rotation, so one that fails or has no effect does not block the others.

A *dev agent* is a development server that keeps its data only in memory. ``due_changes`` and ``ChangeRotation`` are pure.
"""

import asyncio
import enum
import logging
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import Final, Protocol

from msgspec import Struct
from msgspec.structs import replace

from rostra.catalog import metrics
from rostra.catalog.cluster.absences import Absences
from rostra.catalog.cluster.member_tracker import MemberTracker
from rostra.catalog.cluster.server_health import Observation, ServerHealth
from rostra.catalog.driver.leadership import LeadershipWatch
from rostra.common.loop.beats import next_beat
from rostra.common.model.autopilot import AutopilotConfiguration, AutopilotState
from rostra.common.model.members import Member, MemberStatus
from rostra.common.model.servers import (
    BOOTSTRAP_TAG,
    DEV_JOIN_TAG,
    EXPECT_TAG,
    choose_server,
    cluster_tag,
    is_server,
    may_belong_to,
    server_address,
)
from rostra.common.role_clients.consensus import Configuration, RaftMember
from rostra.errors import NotLeader, RostraError

log = logging.getLogger("rostra.catalog")

INTERVAL_S: Final = 1.0
KEEP_VOTERS: Final = 3
"""A failed voter is removed only if this many others remain. Two voters cannot lose another one."""
READD_DELAY_S: Final = 60.0
"""How long a removed server is not added again although gossip shows it alive. It is leaving, or an operator removed it on purpose."""


MAX_LOGGED: Final = 64
"""Maximum number of log lines that are remembered so that each is written only once."""
LOST_AFTER_S: Final = 3.0
"""Raft has lost a server that it has not heard from for this long."""


class ChangeKind(enum.Enum):
    """The kind of a membership change. The value is the text of the log line."""

    ADD = "adding server to raft"
    MOVE = "updating server address"
    PROBE = "checking whether the server has a new Raft store"
    """Adds a server that Raft has lost as a learner again, to find out whether it now has a different store."""
    PROMOTE = "promoting server to voter"
    REMOVE = "removing server from raft"


class MembershipChange(Struct, frozen=True):
    """One membership change, and its reason."""

    kind: ChangeKind
    member: RaftMember
    reason: str


type MemberKey = tuple[str, str]
"""Identifies a Raft member: its node ID and store ID."""


def member_key(member: RaftMember) -> MemberKey:
    return (member.node_id, member.store_id)


class ClusterFacts(Struct, frozen=True):
    """The inputs for one autopilot decision."""

    configuration: Configuration
    servers: Mapping[str, Member]
    """This datacenter's servers in gossip, by node ID, in any status. A server that gossip has reaped (dropped from its list) keeps its
    last status."""
    stable_since: Mapping[MemberKey, float]
    """Since when each member has been alive in gossip and in contact with the leader."""
    leaving: Collection[str]
    """The nodes that removed themselves from Raft while gossip still shows them alive."""
    settled: bool
    """Whether gossip has had time to learn of every member."""
    last_index: int
    """The leader's commit index."""
    now: float
    overdue: Collection[str] = ()
    """The nodes that gossip does not list, and whose grace period for rejoining is over."""


def servers_by_id(servers: Collection[Member], configuration: Configuration) -> Mapping[str, Member]:
    """Returns gossip's servers by node ID.

    If several servers have the same ID, the one at the address known to Raft is used; if none is at that address, the ID is omitted.
    Servers of another cluster are omitted too, because they cannot be added.
    """
    claims: dict[str, list[Member]] = {}
    for server in servers:
        if (node_id := server.tags.get("id")) and may_belong_to(server.tags, cluster_tag(configuration.cluster_id)):
            claims.setdefault(node_id, []).append(server)
    known = {member.node_id: (member.address, member.node_name) for member in configuration.members}
    chosen = {node_id: choose_server(found, *known.get(node_id, ("", ""))) for node_id, found in claims.items()}
    return {node_id: server for node_id, server in chosen.items() if server is not None}


def due_changes(facts: ClusterFacts, settings: AutopilotConfiguration) -> Iterator[MembershipChange]:
    """Yields the due changes, most urgent first. Each is safe on its own, but only in the current Raft configuration."""
    members = facts.configuration.members
    if facts.configuration.engine:
        return  # with another engine (etcd), servers join and leave automatically
    if len(members) > 1 and all(member.last_contact_ms is None for member in members):
        return  # this server has just lost leadership; a leader would have contact times
    learners = [member for member in members if not member.voter]
    candidates = [learner for learner in learners if not _is_joining_dev(learner, facts) and not learner.cannot_write]
    ready = [learner for learner in candidates if _is_ready_to_vote(learner, facts, settings)]
    for learner in learners:
        if learner in ready:
            former = next((each for each in members if each.voter and each.node_id == learner.node_id), None)
            if former is None:
                yield MembershipChange(ChangeKind.PROMOTE, learner, "stable")
            elif is_lost(former):
                yield MembershipChange(ChangeKind.REMOVE, former, "its node has a new Raft store")
        if is_lost(learner) and any(each.node_id == learner.node_id and _is_responding(each, facts) for each in members):
            yield MembershipChange(ChangeKind.REMOVE, learner, "it is a non-voter, and its node has a new Raft store")
    yield from _found_by_gossip(facts)
    yield from _dev_voter_removal(facts)
    # Give a stable learner a chance to be promoted before any member is removed. The wait is limited, because it may never catch up.
    stable_for_s = [facts.now - facts.stable_since[store] for store in map(member_key, candidates) if store in facts.stable_since]
    awaits_learner = any(seconds < settings.server_stabilization_time_s for seconds in stable_for_s)
    if facts.settled and not awaits_learner:
        yield from _removals(facts, settings)


class ChangeRotation:
    """Chooses among the due changes. None is tried again before all others have been tried."""

    def __init__(self) -> None:
        self._tried: set[tuple[ChangeKind, MemberKey]] = set()

    def choose(self, due: Sequence[MembershipChange]) -> MembershipChange | None:
        """Returns the change to try now, or None if none is due."""
        changes = {(change.kind, member_key(change.member)): change for change in due}
        self._tried.intersection_update(changes)
        if len(self._tried) == len(changes):
            self._tried.clear()
        for key, change in changes.items():
            if key not in self._tried:
                self._tried.add(key)
                return change
        return None


def _is_joining_dev(member: RaftMember, facts: ClusterFacts) -> bool:
    server = facts.servers.get(member.node_id)
    return server is not None and DEV_JOIN_TAG in server.tags


def _others_can_bootstrap(facts: ClusterFacts) -> bool:
    """Whether only dev agents vote here, and the other servers can bootstrap a cluster. As learners, they could not outlive this leader."""
    others = [each for each in facts.servers.values() if each.status is MemberStatus.ALIVE and DEV_JOIN_TAG not in each.tags]
    is_dev_cluster = all(_is_joining_dev(member, facts) for member in facts.configuration.members if member.voter)
    return is_dev_cluster and any(EXPECT_TAG in each.tags or BOOTSTRAP_TAG in each.tags for each in others)


def _dev_voter_removal(facts: ClusterFacts) -> Iterator[MembershipChange]:
    """Yields the removal of a dev agent that is a voter. It started before the servers that it joins."""
    voters = [member for member in facts.configuration.members if member.voter]
    dev = [voter for voter in voters if _is_joining_dev(voter, facts)]
    others = [voter for voter in voters if voter not in dev]
    if dev and others and all(voter.node_id in facts.servers and _is_responding(voter, facts) for voter in others):
        yield MembershipChange(ChangeKind.REMOVE, max(dev, key=is_lost), "a dev agent must not vote")


def _is_ready_to_vote(learner: RaftMember, facts: ClusterFacts, settings: AutopilotConfiguration) -> bool:
    since = facts.stable_since.get(member_key(learner)) if _is_responding(learner, facts) else None
    behind = facts.last_index - (learner.match_index or 0)
    return since is not None and facts.now - since >= settings.server_stabilization_time_s and behind <= settings.max_trailing_logs


def _is_responding(member: RaftMember, facts: ClusterFacts) -> bool:
    """Whether the member is known to be running.

    ``is_lost`` is not enough, because a leader measures a member's silence only from the election or from when the member was added. Only
    an acknowledged entry proves that it has responded.
    """
    if member.voter and member.node_id == facts.configuration.leader_id:
        return True
    return bool(member.match_index) and not is_lost(member)


def _found_by_gossip(facts: ClusterFacts) -> Iterator[MembershipChange]:
    """Yields a change for each server that is alive in gossip, but that Raft does not know, knows at another address, or has lost.

    The leader comes first, because the other servers forward requests to its address in the configuration.
    """
    for node_id, server in sorted(facts.servers.items(), key=lambda each: (each[0] != facts.configuration.leader_id, each[0])):
        if server.status is not MemberStatus.ALIVE:
            continue
        known = [member for member in facts.configuration.members if member.node_id == node_id]
        address = server_address(server)
        found = RaftMember(node_id, "", server.name, address, voter=False)
        if not known:
            if DEV_JOIN_TAG in server.tags or not (node_id in facts.leaving or _others_can_bootstrap(facts)):
                yield MembershipChange(ChangeKind.ADD, found, "found by gossip")
        elif len(known) == 1 and (known[0].address, known[0].node_name) != (address, server.name):
            yield MembershipChange(ChangeKind.MOVE, replace(known[0], address=address, node_name=server.name), address)
        elif node_id != facts.configuration.leader_id and all(map(is_lost, known)):
            yield MembershipChange(ChangeKind.PROBE, found, "alive in gossip, but not responding to raft")


def _removals(facts: ClusterFacts, settings: AutopilotConfiguration) -> Iterator[MembershipChange]:
    members = facts.configuration.members
    voters = sum(member.voter for member in members)
    for member in members:
        server = facts.servers.get(member.node_id)
        if member.node_id == facts.configuration.leader_id or not is_lost(member):
            continue
        remaining = voters - member.voter
        if server is not None and server.status is MemberStatus.LEFT and remaining >= 1:
            yield MembershipChange(ChangeKind.REMOVE, member, "it left")
        failed = member.node_id in facts.overdue if server is None else server.status is MemberStatus.FAILED
        if not failed or not settings.cleanup_dead_servers:
            continue
        if not member.voter:
            yield MembershipChange(ChangeKind.REMOVE, member, "it failed and is a non-voter")
        elif remaining >= max(settings.min_quorum, KEEP_VOTERS):
            yield MembershipChange(ChangeKind.REMOVE, member, "it failed, and enough voters remain")


def is_lost(member: RaftMember) -> bool:
    """Whether the leader has not heard from the member for ``LOST_AFTER_S``."""
    return member.last_contact_ms is None or member.last_contact_ms > LOST_AFTER_S * 1000


class Consensus(Protocol):
    """The part of ``ConsensusClient`` that autopilot needs."""

    async def get_configuration(self, timeout_s: float = ...) -> Configuration: ...

    async def add_learner(self, member: RaftMember, *, only_at_index: int = 0, timeout_s: float = ...) -> int: ...

    async def promote(self, member: RaftMember, *, only_at_index: int = 0, timeout_s: float = ...) -> int: ...

    async def remove(self, member: RaftMember, *, only_at_index: int = 0, timeout_s: float = ...) -> int: ...


class Departures:
    """Tracks the nodes that removed themselves from Raft.

    Gossip still shows them alive for a moment, which must not make autopilot add them again. They can be added again once gossip has shown
    them gone, or after ``READD_DELAY_S``.
    """

    def __init__(self) -> None:
        self._members: frozenset[str] = frozenset()
        self._left_at: dict[str, float] = {}

    def update(self, configuration: Configuration, servers: Mapping[str, Member], now: float) -> Collection[str]:
        """Returns the IDs of the nodes that are leaving. Call it on followers too, because a new leader must know that the former leader
        left."""
        members = frozenset(member.node_id for member in configuration.members)
        for node_id in self._members - members:
            self._left_at[node_id] = now
        self._members = members
        self._left_at = {
            node_id: left_at
            for node_id, left_at in self._left_at.items()
            if now - left_at < READD_DELAY_S and node_id in servers and servers[node_id].status is MemberStatus.ALIVE
        }
        return self._left_at.keys()


class Autopilot:
    """The autopilot loop. It runs in every server's catalog, except an observer (an extra catalog that only follows the log), but makes
    changes only while that server is the leader."""

    def __init__(
        self,
        *,
        consensus: Consensus,
        datacenter: str,
        members: MemberTracker,
        leadership: LeadershipWatch,
        settings: Callable[[], AutopilotConfiguration],
        heartbeat_s: float,
        may_join: Callable[[str], bool] = lambda name: True,
    ) -> None:
        """``heartbeat_s`` is how long a healthy server may be silent when there are no writes. ``may_join`` returns whether the server with
        a given name may become a Raft member."""
        self._may_join = may_join
        self._consensus = consensus
        self._datacenter = datacenter
        self._members = members
        self._leadership = leadership
        self._settings = settings
        self._heartbeat_s = heartbeat_s
        self._health = ServerHealth()
        self._stable_since: dict[MemberKey, float] = {}
        self._departures = Departures()
        self._rotation = ChangeRotation()
        self._absences: Absences[str] = Absences()
        self._logged: set[str] = set()

    async def run(self) -> None:
        """Runs until cancelled."""
        while True:
            try:
                await self._tick()
            except RostraError as error:
                self._log_once("failed to change raft membership: %s", str(error))
            await next_beat(INTERVAL_S)

    async def state(self) -> AutopilotState:
        """Returns the autopilot configuration and the health of the servers. Raises ``NotLeader`` on a follower."""
        if not self._leadership.current.is_leader:
            raise NotLeader
        configuration = await self._consensus.get_configuration(timeout_s=1.0)
        if not self._leadership.current.is_leader:
            raise NotLeader
        return self._report(configuration, servers_by_id(self._servers(configuration), configuration))

    def _servers(self, configuration: Configuration) -> list[Member]:
        known = {(member.node_name, member.node_id) for member in configuration.members}
        servers = (member for member in self._members.servers if is_server(member.tags, self._datacenter))
        return [each for each in servers if (each.name, each.tags.get("id")) in known or self._may_join(each.name)]

    def _report(self, configuration: Configuration, servers: Mapping[str, Member]) -> AutopilotState:
        known, leadership = servers if self._members.is_current else None, self._leadership.current
        facts = Observation(
            configuration, known, leadership.term, leadership.commit_index, self._heartbeat_s, time.time_ns(), time.monotonic()
        )
        return self._health.report(facts, self._settings())

    def _overdue(self, configuration: Configuration, listed: Collection[Member], now: float) -> Collection[str]:
        """Returns the Raft nodes that have been missing from gossip for too long. Followers track this too, in case they become the
        leader."""
        if not self._members.is_current:
            return ()
        absent = {member.node_id for member in configuration.members} - {server.tags.get("id") for server in listed}
        return self._absences.tick(absent, now, has_leader=bool(configuration.leader_id), gossip_for_s=self._members.current_for_s)

    async def _tick(self) -> None:
        try:
            configuration = await self._leadership.configurations.get_configuration(timeout_s=1.0)
        except RostraError:
            metrics.record_autopilot(None)
            raise
        now = asyncio.get_running_loop().time()
        listed = self._servers(configuration)
        servers = servers_by_id(listed, configuration)
        leaving = self._departures.update(configuration, servers, now)
        overdue = self._overdue(configuration, listed, now)
        leads = self._leadership.current.is_leader
        metrics.record_autopilot(self._report(configuration, servers) if leads else None, listed)
        if not leads:
            self._health.forget()
        if not leads or not self._members.is_current:
            self._stable_since.clear()
            return
        self._update_stability(configuration, servers, now)
        facts = ClusterFacts(
            configuration=configuration,
            servers=servers,
            stable_since=self._stable_since,
            leaving=leaving,
            settled=self._members.settled,
            last_index=self._leadership.current.commit_index,
            now=now,
            overdue=overdue,
        )
        change = self._rotation.choose(list(due_changes(facts, self._settings())))
        if change is None:
            self._logged.clear()
            return
        self._log_once("%s: %s (%s)", change.kind.value, change.member.node_name, change.reason)
        act = {
            ChangeKind.ADD: self._consensus.add_learner,
            ChangeKind.MOVE: self._consensus.add_learner,
            ChangeKind.PROBE: self._consensus.add_learner,
            ChangeKind.PROMOTE: self._consensus.promote,
            ChangeKind.REMOVE: self._consensus.remove,
        }[change.kind]
        await act(change.member, only_at_index=configuration.index)

    def _update_stability(self, configuration: Configuration, servers: Mapping[str, Member], now: float) -> None:
        """Updates ``stable_since``. A member is stable while gossip shows it alive and Raft is in contact with it."""
        before, self._stable_since = self._stable_since, {}
        for member in configuration.members:
            server = servers.get(member.node_id)
            alive = server is not None and server.status is MemberStatus.ALIVE
            if alive and not is_lost(member):
                self._stable_since[member_key(member)] = before.get(member_key(member), now)

    def _log_once(self, message: str, *arguments: str) -> None:
        """Logs a line only once, until no change is due. A failed change is retried every tick, and usually fails for the same reason."""
        if (line := message % arguments) not in self._logged:
            if len(self._logged) >= MAX_LOGGED:
                self._logged.clear()
            self._logged.add(line)
            log.info(message, *arguments)
