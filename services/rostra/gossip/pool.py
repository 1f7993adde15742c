"""The public interface of one gossip pool: members and their changes, join, leave, user events, queries and the keyring.

``Pool`` connects the I/O-free protocol (``Core``) with its sockets, its files, the initial join, and the tracking of this member's cluster.
A *push-pull* is an exchange of the full member state with one other member. A *pinned* server (a Raft server whose roles run on several
hosts) keeps its first cluster ID, also across restarts, until it leaves the pool. A server *takes over* clients whose own servers are all
gone by naming their cluster in a tag; they then switch to its cluster. Gossip keys are *private* if the servers distribute them, so that
they never travel in gossip. The *known peers* are what is stored on disk about the pool, for the next run.
"""

import asyncio
import contextlib
import logging
import os
import random
import socket
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.common.model.addresses import host_port
from rostra.common.model.coordinates import Coordinate
from rostra.common.model.known_peers import KnownPeers
from rostra.common.model.members import Member, MemberChange, MemberStatus
from rostra.common.model.servers import RESTORED_TAG, ROLE_TAG, SERVER_ROLE
from rostra.errors import BadRequest, ConfigError, Conflict, NotReady
from rostra.gossip import transport
from rostra.gossip.cluster_tracker import ClusterTracker, MemberProfile
from rostra.gossip.core import Core, CoreConfig
from rostra.gossip.discovery import DiscoverySettings, PoolDiscovery
from rostra.gossip.driver import INVALID_RESPONSE, NO_RESPONSE, TIMED_OUT, Driver
from rostra.gossip.effects import CoreEvent, ExchangeDone
from rostra.gossip.feed import Feed, FeedSubscription
from rostra.gossip.joining import JoinResult, RetryJoin, resolve
from rostra.gossip.key_changes import KeyChanges
from rostra.gossip.log import PoolLog
from rostra.gossip.metrics import PoolMetrics
from rostra.gossip.name_conflicts import report_namesake
from rostra.gossip.network_faults import NetworkFaults
from rostra.gossip.persistence import Persistence
from rostra.gossip.query_run import KeyringResult, QueryRun, collect_key_responses
from rostra.gossip.restored import TAKE_OVER_S
from rostra.gossip.serf.departure import LeaveProgress, LeaveStep
from rostra.gossip.serf.key_queries import KeyOperation
from rostra.gossip.serf.queries import QueryAcked, QueryClosed, QueryKey, QueryRequest, QueryResponded
from rostra.gossip.serf.query_responses import KeyChangeRequested
from rostra.gossip.serf.serf import NameLost
from rostra.gossip.storage import PoolStorage
from rostra.gossip.swim.admission import ANYWHERE, Networks
from rostra.gossip.swim.membership import Admit, NameClaimed, NodeSuspected, admit_all
from rostra.gossip.swim.name_conflicts import Namesake
from rostra.gossip.swim.timing import LAN, Timing
from rostra.gossip.wire import limits
from rostra.gossip.wire.address import Address
from rostra.gossip.wire.envelope import Envelope
from rostra.gossip.wire.errors import Reason
from rostra.gossip.wire.keyring import Keyring, encode_key
from rostra.gossip.wire.serf_messages import KeyRequest, UserEvent, encode_serf
from rostra.gossip.wire.tags import decode_tags
from rostra.gossip.wire.versions import OURS, Versions

_log = logging.getLogger("rostra.gossip")

_START_S: Final = 5.0
_REPORT_REFUSALS_EVERY_S: Final = 60.0
_REMEMBER_S: Final = 3600.0
"""How long the address of a member from the last run is remembered if that member is not seen in this run."""
_MAX_SEARCHED_PEERS: Final = 8
_FIRST_INCARNATION_MAX: Final = 1 << 31
"""Half of the wire format's range, which leaves room for the higher incarnations of refutations."""


class PoolConfig(Struct, frozen=True):
    """The settings of this member in one pool.

    ``pool`` is ``lan`` or ``wan`` and has no effect on the protocol. ``name`` is the full name in the pool (``<node>.<dc>`` on the WAN).
    ``advertise_host`` is the address that other members send to; if it is empty, they send to the bound address. ``keys``, primary first,
    encrypt the pool; if there are none, it is not encrypted. A keyring in ``storage`` takes precedence over ``keys``, because it may have
    changed since.
    """

    pool: str
    name: str
    bind_host: str
    bind_port: int
    tags: Mapping[str, str]
    advertise_host: str = ""
    advertise_port: int = 0
    timing: Timing = LAN
    keys: Sequence[bytes] = ()
    has_private_keys: bool = False
    """Whether the servers distribute the keys. This member then ignores Serf's key queries, as after ``Pool.set_keys``."""

    verify_incoming: bool = True
    verify_outgoing: bool = True
    compress: bool = True
    label: bytes = b""
    versions: Versions = OURS
    admit: Admit = admit_all
    """Returns why a member is not accepted into the pool, or an empty string."""
    in_pool: Admit = admit_all
    """Like ``admit``, for members of the other pool (LAN or WAN). A join fails because of them only if the peer is one itself."""
    networks: Networks = ANYWHERE
    """Datagrams from other networks are rejected. Streams are not checked, because a host with several addresses may connect from any of
    them. ``admit`` checks the addresses that members advertise."""

    votes_on_names: bool = False
    """If another process claims this member's name, start a vote, and stop if this member loses it. Serf does this, Consul does not."""

    start_join: Sequence[str] = ()
    """Join one of these addresses at start. If none responds, the pool stops with an error."""

    retry_join: RetryJoin | None = None
    storage: PoolStorage | None = None
    """None: nothing is stored on disk."""

    rejoins_after_leave: bool = False
    """Join the known peers at start even if the last run ended with a graceful leave."""

    profile: MemberProfile | None = None
    """This member's datacenter and whether it is a server. With None, it needs no servers and belongs to no cluster."""


class PoolWatch(Struct, frozen=True):
    """The members at one moment, and all later changes in order. If ``changes`` raises ``Resync``, the reader was too slow: watch again."""

    snapshot: tuple[Member, ...]
    changes: FeedSubscription[MemberChange]


class Pool:
    """This node's membership in one pool. All methods except ``bind``, ``close`` and ``run`` raise ``NotReady`` until ``ready`` is set."""

    def __init__(self, config: PoolConfig, on_member_change: Callable[[], None] = lambda: None) -> None:
        self.config = config
        self.ready: Final = asyncio.Event()
        self._metrics = PoolMetrics()
        self._log = PoolLog(config.pool, config.name)
        self._rng = random.Random()
        self._sockets: tuple[socket.socket, socket.socket] | None = None
        self._keyring: Keyring | None = None
        self._known = KnownPeers()
        self._has_met_other_machines = False
        self._missing_peers: dict[str, str] = {}
        """The host:port, by name, of the members from the last run that have not been seen in this run."""
        self._running: tuple[Core, Driver] | None = None
        self._on_member_change = on_member_change
        self._changes: Feed[MemberChange] = Feed()
        self._user_events: Feed[UserEvent] = Feed()
        self._exchanges: dict[int, asyncio.Future[str]] = {}
        """The future of each join in progress, by the core's exchange number. Its result is an error text, or empty."""
        self._open_queries: dict[QueryKey, QueryRun] = {}
        self._left = asyncio.Event()
        self._persistence = Persistence(config.pool, config.storage, self._known_peers)
        self._key_changes = KeyChanges(self._persistence, self._finish_key_change)
        self._name_lost: asyncio.Future[Conflict] | None = None
        self._cluster_tracker: ClusterTracker | None = None
        self._is_client = config.profile is not None and not config.profile.is_server
        self._takes_over_until = 0.0
        """Until this time, shortly after a successful join, this server takes over clients without servers. Gossip may still show their
        lost servers as alive at first."""
        self._is_pinned = config.profile is not None and config.profile.is_pinned
        known = self._persistence.load_peers() if self._is_pinned else self._known
        self.pinned_cluster = known.pinned_cluster
        """The cluster ID to which this server is pinned, or empty."""
        self._keeps_cluster = False
        """Whether this server has left the pool but is still a Raft member, and so must keep its pinned cluster ID."""
        self.stays_out = False
        """An operator has taken this member out of the pool, and it has met no other member since."""

    def bind(self) -> Address:
        """Reads the keyring and binds the address, so that problems with either are found before anything starts. ``run`` calls this if the
        caller did not."""
        if self._sockets is None:
            self._known = self._persistence.load_peers()
            # Ctrl-C is a graceful leave too. It keeps a client out of the pool, but a server rejoins, to keep the quorum.
            is_server = self.config.profile is not None and self.config.profile.is_server
            self.stays_out = (self._known.stays_out or (self._known.has_left and not is_server)) and not self.config.rejoins_after_leave
            keys = self._persistence.load_keys(self.config.keys)
            self._keyring = Keyring(keys, is_private=self.config.has_private_keys) if keys else None
            self._sockets = transport.bind(self.config.bind_host, self.config.bind_port)
        return Address.parse(*self._sockets[0].getsockname()[:2])

    def close(self) -> None:
        """Closes the sockets of a pool that was bound but never run. ``run`` closes its own."""
        if self._sockets is not None and self._running is None:
            for bound in self._sockets:
                bound.close()
            self._sockets = None

    async def run(self) -> None:
        """Takes part in the pool until cancelled. Cancelling is not a graceful leave: other members see this one as failed. Raises
        ``Conflict`` if the pool votes for another process with the same name, and ``Unavailable`` if no join succeeded."""
        core, envelope = self._build(self.bind())
        assert self._sockets is not None
        driver = Driver(core, envelope, self._sockets, self._on_events, self.config.networks, f"serf_{self.config.pool}")
        faults = NetworkFaults(self.config.pool, core.config.address)
        driver.on_tick = lambda now: faults.check(now, is_udp_blocked=core.is_udp_blocked)
        self._running = core, driver
        core.serf.members.on_change = self._on_member_change
        self._on_member_change()
        self._name_lost = asyncio.get_running_loop().create_future()
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(driver.run(self.ready), name=f"gossip {self.config.pool}")
                await self.ready.wait()
                tasks.create_task(self._find_the_pool(), name=f"gossip {self.config.pool}: join")
                tasks.create_task(self._report_refusals(), name=f"gossip {self.config.pool}: refusals")
                tasks.create_task(self._persistence.save_peers_on_change(), name=f"gossip {self.config.pool}: known peers")
                tasks.create_task(self._forget_missing_peers(), name=f"gossip {self.config.pool}: members of the last run")
                if self._keyring is not None:
                    tasks.create_task(self._key_changes.run(self._keyring), name=f"gossip {self.config.pool}: key changes")
                raise await self._name_lost
        finally:
            self.ready.clear()
            faults.close()
            if self._cluster_tracker is not None:
                self._cluster_tracker.close()
            try:
                await self._persistence.save_peers()
            finally:
                self._running = self._sockets = None
                for waiting in self._exchanges.values():
                    waiting.cancel()

    def _build(self, bound: Address) -> tuple[Core, Envelope]:
        config, known = self.config, self._known
        address = Address.parse(config.advertise_host or bound.host, config.advertise_port or bound.port)
        if not address.is_usable:
            raise ConfigError([f"advertise: other members cannot send to {address.host}; set an address that they can reach"])
        self._missing_peers = dict(known.members)
        if config.profile is not None:
            has_addresses = bool(config.start_join or config.retry_join)
            cluster = self.pinned_cluster if self._is_pinned else known.cluster
            self._cluster_tracker = ClusterTracker(config.name, config.profile, cluster, has_addresses=has_addresses)
        envelope = Envelope(
            entropy=os.urandom,
            keyring=self._keyring,
            label=config.label,
            verify_incoming=config.verify_incoming,
            verify_outgoing=config.verify_outgoing,
        )
        core_config = CoreConfig(
            name=config.name,
            address=address,
            tags={**config.tags, **(self._cluster_tracker.tags if self._cluster_tracker else {})},
            timing=config.timing,
            versions=config.versions,
            compress=config.compress,
            admit=config.admit,
            in_pool=config.in_pool,
            votes_on_names=config.votes_on_names,
            stores_keys=config.storage is not None,
            incarnation=_first_incarnation(time.time()),
        )
        core = Core(core_config, envelope, self._rng, asyncio.get_running_loop().time())
        core.serf.restore_clocks(known.member_time, known.event_time, known.query_time)
        return core, envelope

    # Current state

    @property
    def name(self) -> str:
        return self.config.name

    @property
    def address(self) -> Address:
        """The advertised address, which other members send to."""
        return self._core.config.address

    @property
    def joined_cluster(self) -> str:
        """The ID of the cluster that this member belongs to, or an empty string if it is unknown."""
        return self._cluster_tracker.cluster if self._cluster_tracker is not None else ""

    @property
    def has_others(self) -> bool:
        """Whether another member was heard of, in any status."""
        return self._core.serf.members.has_others

    @property
    def alive_count(self) -> int:
        """The number of alive members."""
        return self._core.serf.members.alive_count

    @property
    def lacks_servers(self) -> bool:
        """Whether this member needs a server, and none is alive."""
        return self._cluster_tracker is not None and self._cluster_tracker.lacks_servers and not self._core.serf.members.is_leaving

    @property
    def is_settled(self) -> bool:
        """Whether this member has completed a push-pull with another member. Before that, a node that is not in the list may still be in
        the pool. A push-pull with this member's own address does not count."""
        return self._core.is_settled and self.has_others

    @property
    def is_encrypted(self) -> bool:
        return bool(self.keys)

    @property
    def has_private_keys(self) -> bool:
        return self._keyring is not None and self._keyring.is_private

    @property
    def keys(self) -> tuple[bytes, ...]:
        """This member's own keyring, primary first."""
        return self._keyring.keys if self._keyring is not None else ()

    def members(self) -> list[Member]:
        """Returns all members in any status, unordered."""
        return self._core.serf.members.members()

    def local_member(self) -> Member:
        member = self._core.serf.members.member(self.config.name)
        assert member is not None
        return member

    def watch(self) -> PoolWatch:
        return PoolWatch(tuple(self.members()), self._changes.subscribe())

    def watch_user_events(self) -> FeedSubscription[UserEvent]:
        return self._user_events.subscribe()

    def coordinate(self) -> Coordinate:
        """This member's own coordinate."""
        return self._core.coordinates.coordinate

    def coordinates(self) -> dict[str, Coordinate]:
        """Returns this member's coordinate and the last known coordinates of all members that were probed and have not left."""
        left = set(self._core.serf.members.left_members())
        known = {name: coordinate for name, coordinate in self._core.coordinates.peers.items() if name not in left}
        return {**known, self.config.name: self.coordinate()}

    def stats(self) -> dict[str, int]:
        """Returns numbers for metrics and ``/v1/agent/self``."""
        core = self._core
        members = core.serf.members.members()
        return {
            **self._driver.counters,
            **core.stats(),
            **{status.value: sum(member.status is status for member in members) for status in MemberStatus},
        }

    @property
    def health_score(self) -> int | None:
        """This member's Lifeguard health score, where 0 is healthy. None until the pool runs."""
        return self._core.awareness.score if self.ready.is_set() else None

    def refused(self) -> dict[str, int]:
        """Returns how many inputs were rejected, by reason."""
        return {reason.value: count for reason, count in self._core.refused.items()}

    # Commands

    async def join(self, addresses: Sequence[str], *, ignore_old_events: bool = True) -> list[JoinResult]:
        """Joins the members at these addresses (``host``, ``host:port``) with a push-pull each. Returns one result for each address, in
        order. User events that were sent before the join are delivered only without ``ignore_old_events``. Waits for a pool that is
        starting, because the HTTP port opens a moment earlier."""
        try:
            async with asyncio.timeout(_START_S):
                await self.ready.wait()
        except TimeoutError:
            raise NotReady(f"the {self.config.pool.upper()} pool is not running") from None
        return await asyncio.gather(*(self._join(address, ignore_old_events) for address in addresses))

    async def leave(self, *, stays_out: bool = False, keeps_cluster: bool = False) -> None:
        """Leaves the pool gracefully, so that other members see this one as left. After it returns, ``run`` may be cancelled. With
        ``stays_out``, no later run rejoins the known peers. With ``keeps_cluster``, the next run stays pinned to the same cluster ID."""
        self._keeps_cluster = keeps_cluster
        self.stays_out |= stays_out
        self._driver.command(self._core.leave)
        await self._left.wait()
        await self._persistence.save_peers()

    def force_leave(self, name: str, *, prune: bool = False, known_elsewhere: bool = False) -> None:
        """Marks a failed member as left; with ``prune``, also removes its record. An alive member refutes this. Raises ``NotFound`` for an
        unknown name, unless it is ``known_elsewhere``."""
        self._driver.command(lambda now: self._core.force_leave(name, now, prune=prune, known_elsewhere=known_elsewhere))

    def search(self, name: str, host: str) -> None:
        """Joins the node of this name if it responds to a ping at ``host``: on its port of the last run, or else on this member's port."""
        if _is_member_name(name):
            self._driver.command(lambda _: self._core.search(name, self._last_address(name, host, self.address.port)))

    def prefer(self, name: str, node_id: str, host: str) -> None:
        """Resolves a name conflict in favour of the process with this node ID, if it is alive. If both processes have that ID, because one
        runs on a copy of the other's data directory, the one at ``host`` wins."""
        self._driver.command(lambda now: self._core.prefer(name, node_id, host, now))

    def recall(self, name: str, host: str, tags: Mapping[str, str]) -> None:
        """Adds a member with the status failed, because the catalog knows it and gossip does not.

        Gossip tries to reconnect to it only if it was a member at ``host`` in the last run. A restored backup can contain the nodes of
        another pool, which must not merge with this one.
        """
        if _is_member_name(name):
            self._driver.command(lambda now: self._core.recall(name, self._last_address(name, host, 0), tags, now))

    def set_tags(self, tags: Mapping[str, str]) -> None:
        self._driver.command(lambda now: self._core.set_tags(tags, now))

    def user_event(self, name: str, payload: bytes, *, coalesce: bool = False) -> int:
        """Sends a user event to every member, including this one. Returns the event's Lamport time."""
        self._driver.command(lambda now: self._core.user_event(name, payload, now, coalesce=coalesce))
        return self._core.serf.events.clock.time - 1

    def query(self, request: QueryRequest) -> QueryRun:
        """Sends a query to every member. Iterate over the result for the responses."""
        if self._core.is_finished:  # its timers have stopped, so the query would never time out
            raise NotReady(f"this node has left the {self.config.pool.upper()} pool")
        key = self._driver.command(lambda now: self._core.send_query(request, now))
        run = self._open_queries[key] = QueryRun()
        return run

    async def change_keys(
        self, operation: KeyOperation, key: bytes = b"", *, relay_factor: int = 0, only: Sequence[str] = ()
    ) -> KeyringResult:
        """Installs, uses or removes a key on every member, including this one. If ``only`` is not empty, only the members that it names get
        the change."""
        if self._own_keyring().is_private and not only:
            raise Conflict("the gossip keys of this cluster are managed by the servers, and cannot be distributed through gossip")
        expected = set(only) or {member.name for member in self.members() if member.status is MemberStatus.ALIVE}
        request = QueryRequest(operation.value, encode_serf(KeyRequest(key=key)), relay_factor=relay_factor, only=only)
        return await collect_key_responses(self.query(request), expected)

    async def set_keys(self, keys: Sequence[bytes]) -> None:
        """Stores and uses these keys, primary first. From now on, this member ignores Serf's key queries, and broadcasts none."""
        keyring = self._own_keyring()
        keyring.is_private = True
        await self._key_changes.replace(keyring, keys)

    def _finish_key_change(self, change: KeyChangeRequested, error: str) -> None:
        if self._running is not None:
            self._driver.command(lambda now: self._core.finish_key_change(change, error, now))

    def _own_keyring(self) -> Keyring:
        if self._sockets is None:
            raise NotReady(f"the {self.config.pool.upper()} pool is not running")
        if self._keyring is None:
            raise BadRequest("the pool is not encrypted: this member has no keyring", field="key")
        return self._keyring

    async def list_keys(self, *, relay_factor: int = 0, local_only: bool = False, only: Sequence[str] = ()) -> KeyringResult:
        """Returns the keys of every member; with ``local_only``, only those of this member."""
        if not local_only:
            return await self.change_keys(KeyOperation.LIST, relay_factor=relay_factor, only=only)
        keys = [encode_key(key) for key in self.keys]
        return KeyringResult(1, 1, {}, {}, dict.fromkeys(keys, 1), dict.fromkeys(keys[:1], 1))

    # Joining

    async def _join(self, text: str, ignore_old_events: bool) -> JoinResult:
        try:
            found = await resolve(text, self._core.config.address.port)
        except BadRequest as error:
            return JoinResult(text, str(error))
        errors = await asyncio.gather(*(self._exchange(address, ignore_old_events) for address in found))
        problems = [self._describe_failure(address, error) for address, error in zip(found, errors, strict=True) if error]
        return JoinResult(text, "" if len(problems) < len(found) else "; ".join(problems))

    def _describe_failure(self, address: Address, error: str) -> str:
        """Adds this pool's port if another port was joined and did not respond with gossip, as the server port or the HTTP port."""
        if address.port == self.address.port or not error.startswith((INVALID_RESPONSE, NO_RESPONSE, TIMED_OUT)):
            return f"{address}: {error}"
        return f"{address}: {error} (this agent's {self.config.pool.upper()} gossip port is {self.address.port})"

    async def _exchange(self, address: Address, ignore_old_events: bool) -> str:
        waiting: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        number = self._driver.command(lambda now: self._core.join(address, now, ignore_old_events=ignore_old_events))
        self._exchanges[number] = waiting  # not too late: the result arrives in a later iteration of the event loop
        try:
            return await waiting
        finally:
            del self._exchanges[number]

    def on_join_attempt(self, succeeded: bool) -> None:
        """Records the result of a join with configured addresses, or with addresses that an operator gave."""
        self._reconcile_cluster(join_succeeded=succeeded)

    def search_missing_peers(self) -> None:
        """Pings some members of the last run that have not been seen in this one, and joins those that respond."""
        for name in self._rng.sample(sorted(self._missing_peers), min(len(self._missing_peers), _MAX_SEARCHED_PEERS)):
            self.search(name, self._missing_peers.get(name, "").rpartition(":")[0].strip("[]"))

    async def wait_for_server_change(self, seconds: float | None) -> bool:
        """Waits until a server appears or disappears. Returns False on timeout."""
        assert self._cluster_tracker is not None
        return await self._cluster_tracker.wait_for_change(seconds)

    def _reconcile_cluster(self, *, join_succeeded: bool | None = None) -> None:
        """Updates which cluster this member belongs to, and announces it in the member's tags."""
        if self._cluster_tracker is None or not self.ready.is_set() or self._core.serf.members.is_leaving:
            return
        now = asyncio.get_running_loop().time()
        if join_succeeded and self._cluster_tracker.profile.is_server:
            self._takes_over_until = now + TAKE_OVER_S
        if now < self._takes_over_until:
            self._cluster_tracker.take_over(self.members())
        self._cluster_tracker.reconcile(join_succeeded=join_succeeded, is_restored=self._follow_restore(self._cluster_tracker))
        if self._is_pinned and self.pinned_cluster != self._cluster_tracker.cluster:
            self.pinned_cluster = self._cluster_tracker.cluster
            self._persistence.start_saving_peers()
        own = self.local_member().tags
        if (tags := {**own, **self._cluster_tracker.tags}) != own:
            with contextlib.suppress(BadRequest):  # the user's tags leave no room; hubs then learn a server's cluster when they connect
                self.set_tags(tags)

    def _follow_restore(self, tracker: ClusterTracker) -> bool:
        """Returns whether this client may switch to new servers that have restored its cluster from a backup. If so, its former servers are
        declared dead."""
        if not (self._is_client and tracker.cluster):
            return False
        own, others = tracker.possible_servers, tracker.foreign_servers
        return self._driver.command(lambda now: self._core.follow_restore(tracker.cluster, own, others, now))

    def _last_address(self, name: str, host: str, default_port: int) -> Address:
        """Returns ``host`` with the port that the member had there in the last run, or else with ``default_port``. Returns the unspecified
        address if ``host`` is not an IP address."""
        last_host, _, port = self._missing_peers.get(name, "").rpartition(":")
        try:
            address = Address.parse(host, default_port)
            return Address(address.ip, int(port)) if last_host.strip("[]") == address.host and 0 < int(port) < 65536 else address
        except ValueError:
            return Address(bytes(4), 0)

    async def _forget_missing_peers(self) -> None:
        await asyncio.sleep(_REMEMBER_S)
        self._missing_peers.clear()

    async def _find_the_pool(self) -> None:
        config, known = self.config, self._known
        wanted = known.addresses if config.rejoins_after_leave or not (known.has_left or known.stays_out) else ()
        peers = [address for address in wanted if address != str(self.address)]
        if self.stays_out and known.addresses and not (config.start_join or config.retry_join):
            advice = "Ctrl-C on a client agent also counts as a leave. To rejoin, run rostra join, or restart with -rejoin."
            _log.warning("not rejoining previous peers after rostra leave", extra={"pool": config.pool, "advice": advice})
        retry = config.retry_join
        if retry is not None and (known.cluster or known.members):  # this is not the first start
            retry = replace(retry, awaits_others=False)
        search = DiscoverySettings(peers, config.start_join, retry, config.timing.reconnect_interval_s)
        discovery = PoolDiscovery(config.pool, self.join, self, self._rng)
        await discovery.find(search)
        if self._cluster_tracker is not None:
            await discovery.rejoin_while_no_server(search)

    # Persistence and events

    def _known_peers(self) -> KnownPeers:
        members = self._core.serf.members
        own = self.config.name
        others = [m for m in self.members() if m.status in (MemberStatus.ALIVE, MemberStatus.FAILED) and m.name != own and m.port]
        alive = [host_port(m.address, m.port) for m in others if m.status is MemberStatus.ALIVE]
        peers = KnownPeers(
            addresses=tuple(alive) if self.is_settled else tuple(dict.fromkeys((*alive, *self._known.addresses))),
            member_time=members.clock.time,
            event_time=self._core.serf.events.clock.time,
            query_time=self._core.serf.queries.clock.time,
            has_left=self._left.is_set(),
            members=self._missing_peers | {m.name: host_port(m.address, m.port) for m in others},
            cluster=self.joined_cluster,
            stays_out=self.stays_out,
            keeps_cluster=self._keeps_cluster,
            has_met_other_machines=self._has_met_other_machines or self._known.knows_other_machines,
        )
        self._has_met_other_machines = peers.knows_other_machines
        return peers

    async def _report_refusals(self) -> None:
        """Logs rejected input, with at most one line a minute."""
        reported: Counter[str] = Counter()
        while True:
            await asyncio.sleep(_REPORT_REFUSALS_EVERY_S)
            total = Counter(self.refused())
            new_refusals = dict(total - reported)
            new_refusals.pop(Reason.STALE.value, None)  # normal: networks delay some packets
            if new_refusals:
                _log.warning("rejected incoming gossip messages", extra={"pool": self.config.pool, "reasons": new_refusals})
            reported = total

    def _on_events(self, events: Sequence[CoreEvent]) -> None:
        now = asyncio.get_running_loop().time()
        for event in events:
            self._log.write(event, now)
            self._metrics.count(event, now)
            match event:
                case MemberChange():
                    self._missing_peers.pop(event.member.name, None)
                    if self.stays_out and self.alive_count > 1 and not self._core.serf.members.is_leaving:
                        self.stays_out = False
                    # ``RESTORED_TAG`` marks a server that has restored a lost cluster from a backup.
                    if self._cluster_tracker is not None and (
                        self._cluster_tracker.on_member_change(event.member) or RESTORED_TAG in event.member.tags
                    ):
                        asyncio.get_running_loop().call_soon(self._reconcile_cluster)  # the core must not be called from here
                    self._changes.publish(event)
                    self._persistence.on_change()
                case NodeSuspected(node=node) if self._is_client and self._cluster_tracker is not None:
                    if self._cluster_tracker.on_suspected(node.name):
                        asyncio.get_running_loop().call_soon(self._reconcile_cluster)
                # A server's name appears with another address, which may be a restored server.
                case NameClaimed(node=node) if self._is_client and decode_tags(node.meta).get(ROLE_TAG) == SERVER_ROLE:
                    asyncio.get_running_loop().call_soon(self._reconcile_cluster)
                case UserEvent():
                    self._user_events.publish(event)
                    self._persistence.on_change()
                case QueryAcked(key=key) | QueryResponded(key=key):
                    if (run := self._open_queries.get(key)) is not None:
                        run.put(event)
                case QueryClosed(key=key):
                    if (run := self._open_queries.pop(key, None)) is not None:
                        run.put(event)
                case ExchangeDone(exchange=exchange, error=error):
                    if (waiting := self._exchanges.get(exchange)) is not None and not waiting.done():
                        waiting.set_result(error)
                case KeyChangeRequested():
                    self._key_changes.submit(event)
                # A name conflict: two running processes stand for one node.
                case Namesake() if self.config.pool == "lan":
                    report_namesake(event, self.name, self.config.tags)
                case NameLost():
                    assert self._name_lost is not None
                    if not self._name_lost.done():
                        self._name_lost.set_result(
                            Conflict(f"another process in the {self.config.pool.upper()} pool uses the name {self.name!r}")
                        )
                case LeaveProgress(step=LeaveStep.DONE):
                    self._left.set()
                case _:
                    pass

    @property
    def _core(self) -> Core:
        if self._running is None:
            raise NotReady(f"the {self.config.pool.upper()} pool is not running")
        return self._running[0]

    @property
    def _driver(self) -> Driver:
        if self._running is None:
            raise NotReady(f"the {self.config.pool.upper()} pool is not running")
        return self._running[1]


def _is_member_name(name: str) -> bool:
    """Whether the wire format can carry this name. The catalog accepts longer ones."""
    return 0 < len(name.encode()) <= limits.NAME_BYTES


def _first_incarnation(unix_time_s: float) -> int:
    """Returns the seconds since 1970, so that each run has a higher incarnation than the one before. A clock that was set back does no
    harm: then the member refutes what others remember of its last run."""
    return min(max(int(unix_time_s), 1), _FIRST_INCARNATION_MAX)
