"""The hub: keeps this process's copies of catalog data, and serves the reads and writes of all its roles (docs/architecture.md, "A read").

Terms
-----
- A *topic* is a part of the catalog that can be watched, such as one service. A *view* is this process's copy of a topic. A subscribed
  topic is *live* once its view has caught up and receives every change.
- A *barrier* is the leader's confirmation that the views miss no acknowledged write. Every read that is not stale needs such a proof.
- A *one-shot read* fetches one service or node without subscribing to it. Its response is cached, and is served during an outage.
- The *hold time* is how long a request waits for a leader. A *pinned* topic is in use, so the hub does not *release* (unsubscribe) it.
- The *upstream* is the server in use, and ``contact`` is its last heartbeat. ``history`` tracks which log the views come from. The server
  *lags* while it has not reached the log index that this process has already seen (``history.unconfirmed_index`` is then not 0).

How to use it
-------------
The agent creates one ``Hub`` for each process, runs ``await hub.run()`` in its task group, and passes the hub to the roles. They use it
through the interfaces ``Reader``, ``BarrierReader`` and ``Writer``, whose methods are documented in ``rostra.views.reader``. ``run`` does
not fail if there is no catalog: it searches for one until cancelled. Call all methods from the event loop of the process.

- ``peek`` is the fast path for stale reads: synchronous, no task, and no allocation except the ``Reading``. It returns None if the hub does
  not have a topic; ``read`` then fetches it. The first reads of one service or node are one-shot reads, or direct calls to a catalog in
  this process. All other reads subscribe to their topics.
- ``Hub.read_once`` starts a one-shot read with a callback instead of a task. The request carries its consistency, so it needs no separate
  barrier. The first response for a name is not a full view yet (``rostra.views.one_shot_view``).
- ``read`` supports every consistency. ``barrier`` and ``peek(topics, barrier)`` are the two halves of a read, for callers that serve many
  default reads in one callback. ``immediate_barrier`` is a shortcut if the leader is on this host.
- ``wait`` calls ``changed`` once initially and after each change of the views. It needs no barrier, but fails in an outage unless it is
  stale (``rostra.views.outages``). A blocking query that times out gets fresh data from ``read``.
- ``write`` returns when the views of this process show the write, or a second after it was applied.

Views are shared and change in place. Use a ``Reading`` before the next await, and do not modify it. Do not keep views: the hub stops
updating a view when it releases the topic (after ten idle minutes, or if more topics than the limit are in use).
"""

import asyncio
import contextlib
import math
import os
import random
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cached_property, partial
from typing import Final

from msgspec.structs import replace

from rostra.common.access.caller import unrestricted
from rostra.common.access.levels import Resource
from rostra.common.access.modes import AccessMode
from rostra.common.hints import HintReader
from rostra.common.loop.timeouts import timeout_in_steps
from rostra.common.loop.until_first_ends import run_until_first_ends
from rostra.common.model.changes import Command
from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.identity import Identity
from rostra.common.model.lag import Lag
from rostra.common.model.servers import Datacenter
from rostra.common.model.topics import KEYS_AND_SESSIONS, Entry, Topic
from rostra.common.role_clients.catalog_stream import CatalogStreamClient, prepare_write
from rostra.common.role_clients.messages import IDLE_REPORT_S
from rostra.common.rpc.caller import CLIENT, TOKEN
from rostra.common.rpc.hello import version_note
from rostra.common.rpc.hold_time import HOLD_S
from rostra.common.telemetry.refusals import Refusals
from rostra.common.tracing.steps import NO_STEP, STEP
from rostra.errors import Busy, NoLeader, NotReady, PermissionDenied, RostraError, ViewLate, ViewLoading
from rostra.views.access.agreement import AccessModeCheck
from rostra.views.access.callers import Callers, DownPolicy
from rostra.views.barriers import Barrier
from rostra.views.failover.connection import Connection
from rostra.views.failover.home import Home
from rostra.views.failover.upstreams import Upstream, Upstreams
from rostra.views.limits import DEFAULT_LIMITS, HubLimits
from rostra.views.metrics import BYTES, LIVE_TOPICS, count_request
from rostra.views.outages import OutageRule
from rostra.views.reader import CatalogWriter, InProcessTopics, ReadCallback, Reading
from rostra.views.reads.node_names import NodeNames
from rostra.views.reads.one_shot_reads import LATE_S, OneShotRead, OneShotReads
from rostra.views.reads.topic_resolver import ResolvedTopic, TopicResolver
from rostra.views.reads.waiting_readers import WaitingReaders
from rostra.views.streams.watch_driver import WatchDriver
from rostra.views.streams.write_driver import WriteDriver
from rostra.views.subscriptions.subscription import Pins, TopicSubscription
from rostra.views.view import View

FIRST_SNAPSHOT_S: Final = 1.0
"""How long a stale read waits for a topic that the hub has never had."""
ONE_SHOT_TIMEOUT_S: Final = 2.5
"""How long a stale read waits for one service or node. That is enough time to try two other servers."""
CACHE_FALLBACK_S: Final = (1.5, 0.5)
"""How long a stale read waits before it falls back to a cached response, provided that the other servers were tried. The first value
applies while the hub has a server, which may only be busy. The second is counted from the loss of the server."""
MAX_QUEUE_WAIT_S: Final = 60.0
"""How much longer than the hold time a read of keys or sessions may be queued behind other subscriptions."""
LATE_REPORT_S: Final = 0.25
"""How late a heartbeat may be before waiting reads ask the leader for a confirmation."""

CATCH_UP_S: Final = 1.0
"""How long an applied write waits until the views of this process show it. A busy machine needs a part of this time; views without a server
need all of it."""
IN_PROCESS_TURNS: Final = 20
"""Event loop iterations within which a message from an in-process catalog arrives. The next message may take a second."""
WATCH_MESSAGE_WAIT_S: Final = 0.050
"""How long an applied write waits for the next messages of the Watch stream, which usually bring the views far enough. After that, it sends
a barrier."""

type TimeLimit = contextlib.AbstractAsyncContextManager[object]


class Hub:
    """The views of one process, and its write path to the catalog. Implements ``BarrierReader`` and ``Writer``.

    - ``upstreams`` lists the catalogs that the hub may connect to. ``home``, the catalog of this process's own server, is used whenever it
      works.
    - ``role`` is the hub's name in the first message of each stream (Hello), in which both sides introduce themselves.
      ``runs_local`` adds there that this process has the local role.
    - ``datacenter`` names a remote datacenter, to which the catalogs then forward the streams.
    - ``in_process_writer`` and ``in_process_topics`` are direct interfaces to a catalog in this process: for writes, and for reads of one
      service or node.
    - ``down_policy`` is None if this process has no ``acl`` block. Otherwise it says which permissions apply while no server responds. With
      ``report_only``, the process has such a block, but also accepts a catalog without access control. With ``expects_tokens``, access
      control counts as on until a catalog says otherwise.
    - ``translate`` rewrites each entry before a view stores it.
    - ``hint`` reads the read index that consensus publishes on this host. A barrier is reused while that index is unchanged.

    The attribute ``callers`` knows which token may see which topics.
    """

    def __init__(
        self,
        upstreams: Upstreams,
        identity: Identity,
        *,
        role: str = "gateway",
        runs_local: bool = False,
        datacenter: str = "",
        hold_s: float = HOLD_S,
        limits: HubLimits = DEFAULT_LIMITS,
        down_policy: DownPolicy | None = None,
        report_only: bool = False,
        expects_tokens: bool = False,
        in_process_writer: CatalogWriter | None = None,
        in_process_topics: InProcessTopics | None = None,
        rng: random.Random | None = None,
        translate: Callable[[Entry], Entry] | None = None,
        hint: HintReader | None = None,
        home: Upstream | None = None,
    ) -> None:
        access = AccessMode.of(enabled=down_policy is not None, report_only=report_only)

        def connect(upstream: Upstream) -> CatalogStreamClient:
            return CatalogStreamClient(upstream.channel, identity, role, datacenter, access, runs_local=runs_local)

        self._write_hold_s = hold_s
        # never idle: an idle hub gets rare heartbeats, but permissions must be revoked as soon as the server is lost
        if down_policy is DownPolicy.DENY:
            limits = replace(limits, idle_after_s=math.inf)
        self.home = None if home is None else Home(home)
        if home is not None:  # in a large cluster, rarer heartbeats would hide a hung catalog for more than 10 s
            limits = replace(limits, idle_report_s=IDLE_REPORT_S)
        self._limits = limits
        self._in_process_writer = in_process_writer
        self._in_process_topics = in_process_topics
        self.population = upstreams.population
        """Returns the number of agents, or 0 if it is unknown."""
        rng = rng or random.Random()
        self._watch_driver = WatchDriver(upstreams, connect, hold_s=hold_s, limits=limits, rng=rng, hint=hint, home=self.home)
        self._write_driver = WriteDriver(connect, self._watch_driver, rng)
        self._subscriptions = self._watch_driver.subscriptions
        self._failover_driver = self._watch_driver.failover_driver
        self._activity = self._watch_driver.activity
        self._subscriptions.translate = translate
        self._resolver = TopicResolver(self._subscriptions)
        self._node_names = NodeNames(self._subscriptions, upstreams.population, limits.idle_s)
        self.callers = self._make_callers(datacenter or identity.datacenter, down_policy)
        self._subscriptions.token_of = self.callers.token_of
        self._watch_driver.on_loss = self.callers.on_server_lost
        self._watch_driver.on_log_replaced = self.callers.forget_all
        self.callers.set_enabled(is_on=access.has_tokens or expects_tokens)
        agreement = AccessModeCheck(access, f"{role} of node {identity.name}", upstreams, self.callers, self._drop_views)
        self._watch_driver.on_hello, self._watch_driver.on_open = agreement.accept, agreement.adopt_mode
        self._write_driver.on_hello = agreement.check
        self._waiting_readers = WaitingReaders(self._find_views, lambda: self._watch_driver.barriers.in_flight_since, self._not_ready_error)
        self.outages = OutageRule(self._is_confirmed, lambda: asyncio.shield(self.barrier(Consistency.DEFAULT)))
        self._one_shot_reads = OneShotReads(self._watch_driver, self._one_shot_result, self._finish_slow_read)
        self._last_write_index = 0
        """The highest log index of any write made by this process."""
        if not datacenter:
            self._watch_driver.check_cluster = lambda upstream, cluster_id: upstream.check_cluster(cluster_id)
            LIVE_TOPICS.set_function(lambda: self._subscriptions.live_count)
            for name, of_keys in (("keys", True), ("catalog", False)):
                BYTES.labels(name).set_function(partial(self._subscriptions.size, of_keys=of_keys))

    def _make_callers(self, datacenter: str, down_policy: DownPolicy | None) -> Callers:
        return Callers(self._watch_driver.tokens, datacenter, down_policy, Refusals())

    async def run(self) -> None:
        """Runs the streams until cancelled. Then all waiting calls raise ``NotReady``."""
        TOKEN.set("")  # the task may have been started by a request; each topic and each write has its own token
        CLIENT.set("")
        STEP.set(NO_STEP)
        try:
            await run_until_first_ends(
                watch=self._watch_driver.run(), write=self._write_driver.run(), sweep=self._sweep(), outages=self.outages.run()
            )
        finally:
            self._one_shot_reads.stop()
            self._waiting_readers.fail_all(NotReady("the catalog client has stopped"))

    def follow_datacenters(self, callback: Callable[[Sequence[Datacenter]], None]) -> None:
        """Calls ``callback`` with the datacenters that the server knows, at each of its heartbeats. The list is the same object until it
        changes."""
        self._watch_driver.on_datacenters = callback

    def _drop_views(self) -> None:
        self._subscriptions.invalidate_all()
        self.callers.forget_all()

    @cached_property
    def _loop(self) -> asyncio.AbstractEventLoop:
        """The event loop of the hub."""
        return asyncio.get_running_loop()

    @property
    def hold_s(self) -> float:
        """How long a read waits for a leader."""
        return self._watch_driver.barriers.hold_s

    def has_outage_exceeded(self, hold_s: float) -> bool:
        """Whether reads have found an outage, and it has lasted for ``hold_s``. A request with this hold time must then not wait."""
        return self._watch_driver.has_outage_exceeded(hold_s)

    def _is_confirmed(self) -> bool:
        return self._loop.time() <= self._watch_driver.fresh_until + LATE_REPORT_S

    @property
    def ready(self) -> bool:
        """Whether a catalog has responded."""
        return self._watch_driver.ready

    @property
    def has_reached_own_catalog(self) -> bool:
        """Whether a configured or discovered catalog has responded. A fallback does not count, because it would hide a wrong address."""
        return self.ready and (self.home is None or self.home.has_responded)

    @property
    def is_on_fallback(self) -> bool:
        """Whether the hub has fallen back from its server's own catalog to another server."""
        return self.home is not None and self.home.is_on_fallback

    @property
    def contact(self) -> Contact:
        """The server's last heartbeat, which says how fresh its state is."""
        return self._watch_driver.contact

    @property
    def changes(self) -> int:
        """A number that changes whenever a view or the permissions of a token change."""
        in_process_index = self._in_process_topics.applied_index if self._in_process_topics is not None else 0
        return self._subscriptions.changes + self.callers.changes + in_process_index

    @property
    def cluster_id(self) -> str:
        return self._subscriptions.cluster_id

    @property
    def upstream(self) -> str:
        """Address of the catalog that updates the views now; empty if there is none."""
        return self._watch_driver.upstream

    @property
    def connection(self) -> Connection | None:
        """The connection to the current server, which all other calls should use too; None if there is none."""
        return self._failover_driver.connection

    async def connected(self) -> Connection:
        """Waits for ``connection``."""
        return await self._failover_driver.connected()

    def mark_used(self) -> None:
        """Records a request that was served from a cache, so that the hub does not become idle."""
        self._activity.mark_used()

    def is_former_index(self, index: int) -> bool:
        """Whether the index is known to be from before a rebuild or a rollback of the cluster."""
        return self._subscriptions.history.is_former(index)

    def no_leader_error(self) -> RostraError:
        """Returns the error for a request that no catalog has served. It names the cause."""
        return self._watch_driver.no_leader_error()

    def _not_ready_error(self) -> NotReady:
        """Returns the error for a stale read of data that this process does not have."""
        return NotReady(f"no catalog has answered yet{version_note(self.no_leader_error())}")

    def is_too_old(self, upstream: Upstream) -> bool:
        """Whether this catalog was refused for its version."""
        return upstream.address in self._failover_driver.too_old

    def lag(self) -> Lag | None:
        """Returns since when no server has confirmed that the views are up to date, or None if the last confirmation is still valid."""
        since = self._watch_driver.fresh_until
        if self._loop.time() <= since:
            return None
        return Lag(since, f"Last error: {self.no_leader_error()}.")

    @property
    def is_connected(self) -> bool:
        """Whether a server that has a leader confirmed the views recently. It stays true during an ordinary election or failover."""
        return self.contact.caught_up and self._loop.time() <= self._watch_driver.fresh_until + self._limits.election_s

    def stats(self) -> Mapping[str, Mapping[str, str]]:
        """Returns the figures for ``rostra info``."""
        figures = {
            "upstream": self._watch_driver.upstream,
            "cluster_id": self._subscriptions.cluster_id,
            "topics": str(len(self._subscriptions)),
            "live_topics": str(self._subscriptions.live_count),
            "tokens": str(len(self._watch_driver.tokens)),
            "reconnects": str(self._failover_driver.reconnects),
        }
        return {"views": figures}

    def barrier(self, consistency: Consistency) -> asyncio.Future[Barrier]:
        return self._watch_driver.barrier(consistency)

    def read_hint(self) -> object:
        """Returns a value that changes with each commit and each change of leader, or None if consensus publishes none on this host."""
        return self._watch_driver.read_hint()

    def immediate_barrier(self, consistency: Consistency, requests: int) -> Barrier | None:
        return self._watch_driver.immediate_barrier(consistency, requests)

    def peek(self, topics: Sequence[Topic], barrier: Barrier | None = None) -> Reading | None:
        self._activity.mark_used()
        now = self._loop.time()
        views: list[View] = []
        for topic in topics:
            source = self._subscriptions.get(topic, now)
            if source is None and (name := self._one_shot_topic(topics)) is not None:
                source = None if name is topic else self._subscriptions.get(name, now)
                if source is None:
                    return self._peek_in_process(name, barrier, now)
            view, source = (source.view, source) if source is not None else self._find(topic, now)
            if source.loaded and (
                not self._may_lack_own_write(source, now) if barrier is None else self._subscriptions.covers(barrier, source)
            ):
                views.append(view)
        return self._reading(tuple(views), barrier) if len(views) == len(topics) else None

    def peek_node(self, topic: Topic) -> View | None:
        """Like ``peek``, for a node whose services and checks are not needed. Returns the view of the node list if that can serve the
        lookup."""
        now = self._loop.time()
        nodes = self._node_names.list_for(topic, now)
        if nodes is not None and not self._may_lack_own_write(nodes, now):
            self._activity.mark_used()
            return nodes.view
        if self._subscriptions.has_requests:
            self._watch_driver.wake()
        reading = self.peek((topic,))
        return None if reading is None else reading.views[0]

    def _find(self, topic: Topic, now: float) -> ResolvedTopic:
        """Returns the view of a topic and its subscription. Wakes the sender if the subscription is new."""
        found = self._resolver.find(topic, now)
        if self._subscriptions.has_requests:
            self._watch_driver.wake()
        return found

    def _may_lack_own_write(self, source: TopicSubscription, now: float) -> bool:
        """Whether the topic is reloading its snapshot, and may not show the last write of this process yet.

        A write does not wait for such a topic. Stale reads of the topic wait instead, for at most the same time.
        """
        return (
            source.reload_started_at is not None
            and self._last_write_index > source.view.index
            and now < source.reload_started_at + CATCH_UP_S
        )

    def _reading(self, views: tuple[View, ...], barrier: Barrier | None) -> Reading:
        return Reading(views, self._watch_driver.contact, barrier.consistency if barrier else Consistency.STALE)

    def _one_shot_topic(self, topics: Sequence[Topic]) -> Topic | None:
        """Returns the topic for a one-shot read if ``topics`` is a single service or node, otherwise None."""
        return self._resolver.one_shot_topic(topics[0]) if len(topics) == 1 else None

    def _peek_in_process(self, name: Topic, barrier: Barrier | None, now: float) -> Reading | None:
        """Reads one service or node directly from the catalog in this process. Returns None if the stream must be used instead."""
        subscriptions = self._subscriptions
        if self._in_process_topics is None or not self._watch_driver.is_in_process or subscriptions.history.unconfirmed_index:
            return None
        if barrier is not None and not subscriptions.is_from_current_stream(barrier):
            return None
        view = subscriptions.read_in_process(name, self._in_process_topics, now)
        return None if view is None else self._reading((view,), barrier)

    def read_once(self, topic: Topic, on_done: ReadCallback, consistency: Consistency = Consistency.STALE) -> bool:
        """Starts a one-shot read that calls ``on_done`` with its result. Returns False, and does nothing, if the caller must use
        ``read``."""
        name, now = self._resolver.one_shot_topic(topic), self._loop.time()
        if name is None or not self._can_read_once(name, now):
            return False
        if consistency is Consistency.STALE or self._needs_no_barrier:
            self._start_one_shot_read(name, on_done, consistency, None, now, self.hold_s)
            return True
        try:
            self.barrier(consistency).add_done_callback(partial(self._read_after_barrier, name, on_done, now))
        except RostraError as error:
            self._loop.call_soon(on_done, error)
        return True

    def subscribe(self, topics: Sequence[Topic]) -> None:
        if not self._reads_in_process and (name := self._one_shot_topic(topics)) is not None:
            with contextlib.suppress(Busy):  # the read reports it
                self._find(name, self._loop.time())

    def _can_read_once(self, name: Topic, now: float) -> bool:
        """Whether a one-shot read is possible and needed: the hub has a server that does not lag, and no loaded view of the topic."""
        if not self._watch_driver.upstream or self._subscriptions.history.unconfirmed_index or self._one_shot_reads.is_stopped:
            return False
        return (found := self._subscriptions.get(name, now)) is None or not found.loaded

    @property
    def _needs_no_barrier(self) -> bool:
        """Whether a one-shot read can carry its consistency. With an in-process catalog, a barrier and a direct call cost less."""
        return self._watch_driver.can_read_fresh_without_barrier and not self._reads_in_process

    @property
    def _reads_in_process(self) -> bool:
        return self._in_process_topics is not None and self._watch_driver.is_in_process

    def _start_one_shot_read(
        self, name: Topic, on_done: ReadCallback, consistency: Consistency, barrier: Barrier | None, started_at: float, timeout_s: float
    ) -> None:
        start_seq = self._subscriptions.next_sequence_number()
        subscription = self._subscriptions.request_once(name, self._loop.time(), consistency if barrier is None else Consistency.STALE)
        self._one_shot_reads.add(OneShotRead(subscription, consistency, barrier, on_done, start_seq, started_at, timeout_s))

    def _read_after_barrier(self, name: Topic, on_done: ReadCallback, started_at: float, barrier_future: asyncio.Future[Barrier]) -> None:
        """Continues a one-shot read when its barrier is done, and passes the result or the error to ``on_done``."""
        try:
            barrier = barrier_future.result()
            if (reading := self.peek((name,), barrier)) is None:
                self._start_one_shot_read(name, on_done, barrier.consistency, barrier, started_at, self.hold_s)
                return
        except RostraError as error:
            on_done(error)
        else:
            on_done(reading)

    def _one_shot_result(self, one_shot: OneShotRead) -> Reading | None:
        """Returns the result of a one-shot read, or None if no response that is fresh enough has arrived."""
        subscription, barrier, consistency = one_shot.subscription, one_shot.barrier, one_shot.consistency
        if barrier is not None or consistency is Consistency.STALE:
            return self._response_since(one_shot.start_seq, subscription, barrier) or self.peek((subscription.topic,), barrier)
        if subscription.response_seq <= one_shot.start_seq or subscription.response_consistency is not consistency:
            return None
        self._watch_driver.count_fresh_response(consistency)
        return Reading((subscription.view,), self._watch_driver.contact, consistency)

    async def _finish_slow_read(self, one_shot: OneShotRead) -> Reading:
        """Completes a one-shot read whose response is late or not fresh enough, with the timeouts and fallbacks of ``read``."""
        topics, barrier, consistency = (one_shot.subscription.topic,), one_shot.barrier, one_shot.consistency
        if reading := self._one_shot_result(one_shot):
            return reading
        if consistency is Consistency.STALE:
            return await self._load_for_stale_read(topics, None, one_shot)
        deadline = one_shot.started_at + one_shot.timeout_s
        if barrier is not None:
            return await self._read_fresh(topics, consistency, asyncio.timeout_at(deadline), barrier, one_shot)
        barrier_future = self.barrier(consistency)  # distinguishes a distant server from one that is silent or has no leader
        if self._subscriptions.is_pending_one_shot(one_shot.subscription):
            live_future = self._watch_driver.live_future(one_shot.subscription)
            try:
                await asyncio.wait((barrier_future, live_future), timeout=deadline - self._loop.time(), return_when=asyncio.FIRST_COMPLETED)
            finally:
                self._watch_driver.discard_live_future(one_shot.subscription, live_future)
            if live_future.done():
                live_future.result()
            if reading := self._one_shot_result(one_shot):
                return reading
        await asyncio.wait((barrier_future,), timeout=deadline - self._loop.time())
        if not barrier_future.done():
            raise self.no_leader_error()
        barrier = barrier_future.result()
        return self.peek(topics, barrier) or await self._read_fresh(topics, consistency, asyncio.timeout_at(deadline), barrier)

    async def _try_one_shot_read(self, topics: Sequence[Topic], consistency: Consistency, timeout_s: float) -> Reading | None:
        """Returns the response to a one-shot read that carries its consistency, or None if the read needs a barrier."""
        name, now = self._one_shot_topic(topics), self._loop.time()
        if name is None or timeout_s < 2 * LATE_S or not (self._needs_no_barrier and self._can_read_once(name, now)):
            return None
        result: asyncio.Future[Reading | RostraError | None] = self._loop.create_future()
        self._start_one_shot_read(
            name, lambda outcome: None if result.done() else result.set_result(outcome), consistency, None, now, timeout_s
        )
        if isinstance(outcome := await result, RostraError):
            raise outcome
        return outcome

    async def read(self, topics: Sequence[Topic], consistency: Consistency, *, timeout_s: float | None = None) -> Reading:
        if consistency is Consistency.STALE:
            return self.peek(topics) or await self._load_for_stale_read(topics, timeout_s)
        if reading := await self._try_one_shot_read(topics, consistency, self.hold_s if timeout_s is None else timeout_s):
            return reading
        deadline = self._loop.time() + (self.hold_s if timeout_s is None else timeout_s)
        if timeout_s is None:
            # The usual path needs no timer: the hold time of the batch applies to this request.
            barrier = self.immediate_barrier(consistency, 1) or await asyncio.shield(self.barrier(consistency))
            return self.peek(topics, barrier) or await self._read_fresh(
                topics, consistency, self._default_time_limit(topics, deadline), barrier
            )
        return await self._read_fresh(topics, consistency, asyncio.timeout_at(deadline), None)

    async def wait(
        self, topics: Sequence[Topic], consistency: Consistency, changed: Callable[[Reading], bool], *, timeout_s: float
    ) -> Reading:
        with self._activity.keep_active():
            return await self.outages.enforce(consistency, self._waiting_readers.wait(tuple(topics), changed, timeout_s))

    async def write(self, command: Command, *, request_id: bytes = b"", timeout_s: float | None = None) -> int:
        try:
            index = await self._write(command, request_id or os.urandom(16), self._write_hold_s if timeout_s is None else timeout_s)
        except RostraError as error:
            count_request(error)
            raise
        count_request()
        if not self.is_visible(index):
            await self.wait_until_visible(index)
        return index

    async def wait_until_visible(self, index: int) -> None:
        """Waits briefly until the views show the write with this log index."""
        if self._watch_driver.is_in_process:
            for _ in range(IN_PROCESS_TURNS):
                await asyncio.sleep(0)
                if self.is_visible(index):
                    return
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(WATCH_MESSAGE_WAIT_S):
                await self._watch_driver.applied.wait_for(index)
        await self.caught_up(index, timeout_s=CATCH_UP_S)

    def is_visible(self, index: int) -> bool:
        """Whether the views show the write with this log index. Also records the index as a write of this process."""
        self._last_write_index = max(self._last_write_index, index)
        driver = self._watch_driver
        if driver.applied.index < index:
            driver.update_applied()
        return driver.applied.index >= index

    async def _write(self, command: Command, request_id: bytes, timeout_s: float) -> int:
        """Writes directly to an in-process catalog if possible, otherwise over the Write stream."""
        deadline = self._loop.time() + timeout_s
        # ``callers.refusal`` is set if no catalog accepts this process.
        if self._in_process_writer is not None and not self.callers.refusal:
            try:
                return await self._in_process_writer.write(command, request_id=request_id, timeout_s=timeout_s)
            except NoLeader:
                pass  # nothing was done; the stream tries again while there is time
        return await self._write_driver.write(prepare_write(command, request_id), deadline - self._loop.time())

    async def caught_up(self, index: int, *, timeout_s: float) -> bool:
        """Waits until the views have reached ``index``, and returns whether they did in time.

        It uses a barrier, shared with other reads, because an index alone does not say which topics a write changed. A catalog in this
        process has usually applied the write already; then no barrier is needed.
        """
        if not self.is_visible(index):
            try:
                async with asyncio.timeout(timeout_s):
                    while self._watch_driver.applied.index < index:
                        if (await asyncio.shield(self.barrier(Consistency.DEFAULT))).index < index:
                            return False  # the index belongs to another log, as after an ACL write that went to the primary datacenter
            except TimeoutError, RostraError:
                return False
        return True

    def _find_views(self, topics: Sequence[Topic]) -> tuple[Reading | None, Sequence[TopicSubscription]]:
        """Returns the reading for these topics (None unless all are loaded), and the subscriptions behind it."""
        now = self._loop.time()
        found = [self._find(topic, now) for topic in topics]
        sources = [source for _, source in found]
        are_all_loaded = all(source.loaded and not self._may_lack_own_write(source, now) for source in sources)
        return self._reading(tuple(view for view, _ in found), None) if are_all_loaded else None, sources

    def subscription(self, topic: Topic) -> TopicSubscription:
        """Returns the subscription that serves a topic, and subscribes if necessary."""
        return self._resolver.find(topic, self._loop.time())[1]

    def is_subscribed(self, subscription: TopicSubscription) -> bool:
        """Whether the hub still follows the changes of this subscription."""
        return self._subscriptions.holds(subscription) and not subscription.is_one_shot

    async def _load_for_stale_read(self, topics: Sequence[Topic], timeout_s: float | None, one_shot: OneShotRead | None = None) -> Reading:
        """Serves a stale read that ``peek`` could not serve, by waiting for the first snapshot or for a one-shot response."""
        longest_s = FIRST_SNAPSHOT_S if timeout_s is None else min(timeout_s, FIRST_SNAPSHOT_S)
        if reading := await self._wait_for_reload(topics, self._loop.time() + longest_s):
            return reading
        if (name := self._one_shot_topic(topics)) is not None and (reading := await self._read_once_or_cached(name, timeout_s, one_shot)):
            return reading
        if timeout_s is None and self.upstream and all(topic.kind in KEYS_AND_SESSIONS for topic in topics):
            longest_s = max(longest_s, self.hold_s)  # they may be large, or wait behind thousands of others
        deadline = self._loop.time() + longest_s
        limit = self._default_time_limit(topics, deadline) if timeout_s is None else asyncio.timeout_at(deadline)
        with Pins() as pins:
            try:
                async with limit:  # only this wait raises the error if the server refuses a topic
                    await self._wait_until_live([topic for topic in topics if not self.subscription(topic).loaded], pins)
            except TimeoutError:
                # ``parts`` is set while a snapshot is still being received.
                if any(source.parts is not None and not source.loaded for source in pins):
                    raise ViewLoading from None
        return await self.wait(topics, Consistency.STALE, lambda _: True, timeout_s=max(0.0, deadline - self._loop.time()))

    def _default_time_limit(self, topics: Sequence[Topic], deadline: float) -> TimeLimit:
        """Returns the time limit for a read whose caller has set none."""
        may_be_queued = any(topic.kind in KEYS_AND_SESSIONS for topic in topics)
        return timeout_in_steps(self._queue_timeout_steps(deadline)) if may_be_queued else asyncio.timeout_at(deadline)

    def _queue_timeout_steps(self, deadline: float) -> Iterator[float]:
        """Yields the time until the deadline, and then extensions for as long as the queue of key subscriptions makes progress."""
        clock, passed = self._loop.time, self._subscriptions.key_queue_progress
        yield deadline - clock()
        while self._subscriptions.key_queue_progress > passed and clock() < deadline + MAX_QUEUE_WAIT_S:
            passed = self._subscriptions.key_queue_progress
            yield self.hold_s

    async def _wait_for_reload(self, topics: Sequence[Topic], deadline: float) -> Reading | None:
        """Waits for the topics that may lack a write of this process, and returns the reading. Returns None if there are no such topics, or
        if other topics are missing."""
        now = self._loop.time()
        sources = (self._subscriptions.get(self._resolver.one_shot_topic(topic) or topic, now) for topic in topics)
        behind = [source for source in sources if source is not None and self._may_lack_own_write(source, now)]
        if not behind:
            return None
        with Pins() as pins, contextlib.suppress(TimeoutError):
            async with asyncio.timeout_at(deadline):
                await self._wait_until_live([source.topic for source in behind], pins)
        for source in behind:
            source.reload_started_at = None
        return self.peek(topics)

    async def _read_fresh(
        self,
        topics: Sequence[Topic],
        consistency: Consistency,
        limit: TimeLimit,
        barrier: Barrier | None,
        one_shot: OneShotRead | None = None,
    ) -> Reading:
        """Serves a default or consistent read: waits alternately for the topics to be live and for a barrier, until one barrier covers all
        topics."""
        with Pins() as pins:
            try:
                async with limit:
                    while True:
                        if barrier is not None:
                            if (name := self._one_shot_topic(topics)) is None:
                                await self._wait_until_live(topics, pins)
                            elif reading := await self._request_once(name, barrier, pins, one_shot):
                                return reading
                            if reading := self.peek(topics, barrier):
                                return reading
                        barrier, one_shot = await asyncio.shield(self.barrier(consistency)), None
                        if reading := self.peek(topics, barrier):
                            return reading
            except TimeoutError:
                if self._watch_driver.contact.known_leader and any(source.parts is not None for source in pins):
                    raise ViewLate from None
                raise self._watch_driver.no_leader_error() from None

    async def _request_once(self, name: Topic, barrier: Barrier | None, pins: Pins, one_shot: OneShotRead | None) -> Reading | None:
        """Sends a one-shot read and returns its response. If ``one_shot`` is still pending, waits for it instead of sending another.

        Returns None if the topic was subscribed instead and is now live, or if the barrier belongs to another stream.
        """
        subscriptions = self._subscriptions
        if one_shot is not None and subscriptions.is_pending_one_shot(one_shot.subscription):
            start_seq, subscription = one_shot.start_seq, pins.add(one_shot.subscription)
        else:
            start_seq, subscription = subscriptions.next_sequence_number(), pins.add(subscriptions.request_once(name, self._loop.time()))
        try:
            await self._watch_driver.wait_until_live(subscription)
        except asyncio.CancelledError:
            if subscription.is_one_shot:
                pins.remove(subscription)
                subscriptions.cancel_one_shot(subscription)
            raise
        return self._response_since(start_seq, subscription, barrier)

    def _response_since(self, start_seq: int, subscription: TopicSubscription, barrier: Barrier | None) -> Reading | None:
        """Returns the one-shot response if its request was sent after the sequence number ``start_seq``, otherwise None."""
        is_fresh = subscription.response_seq > start_seq and (barrier is None or self._subscriptions.is_from_current_stream(barrier))
        return self._reading((subscription.view,), barrier) if is_fresh else None

    async def _read_once_or_cached(self, name: Topic, timeout_s: float | None, one_shot: OneShotRead | None) -> Reading | None:
        """Serves a stale read of one service or node. If no server responds, returns the cached response, or raises ``NotReady``."""
        loop, driver = self._loop, self._failover_driver
        started_at = loop.time() if one_shot is None else one_shot.started_at
        deadline = started_at + (ONE_SHOT_TIMEOUT_S if timeout_s is None else min(ONE_SHOT_TIMEOUT_S, timeout_s))

        def is_exhausted() -> bool:
            """Whether all other servers were tried, and none would serve the read. If the current one lags, the hub has found none that
            lags less."""
            lags = bool(self.upstream and self._subscriptions.history.unconfirmed_index)
            return driver.failover.is_exhausted and (lags or not driver.failover.has_alternative)

        def left_s() -> float:
            """Returns how long it is still worth waiting. A cached response may be outdated, so the other servers are tried first."""
            has_usable_server = self.upstream and not self._subscriptions.history.unconfirmed_index
            # Wait until the deadline while other servers are being tried, or if a usable server is the only hope because nothing is cached.
            if not is_exhausted() or (has_usable_server and (driver.failover.attempts or not self._cached_reading(name))):
                return deadline - loop.time()
            longest_s = CACHE_FALLBACK_S[not has_usable_server] if self._cached_reading(name) else FIRST_SNAPSHOT_S
            # A newly chosen server also gets the full wait, even if it knows no leader.
            return min(deadline, max(min(started_at, driver.lost_at or started_at), driver.failover.moved_at) + longest_s) - loop.time()

        def steps_s() -> Iterator[float]:
            while (step_s := min(left_s(), self._limits.timeout_s / 2)) > 0:
                yield step_s + 0.001

        has_response = False
        if left_s() > 0:
            with Pins() as pins, contextlib.suppress(TimeoutError):
                async with timeout_in_steps(steps_s()):
                    reading = await self._request_once(name, None, pins, one_shot) or self.peek((name,))
                    if reading or not self._subscriptions.history.unconfirmed_index:
                        return reading
                    has_response = True  # from a lagging server, whose response only counts as a cached one
        if (has_response or is_exhausted()) and (reading := self._cached_reading(name)):
            return reading
        raise self._not_ready_error()

    def _cached_reading(self, name: Topic) -> Reading | None:
        """Returns the cached response with its age, or None. An empty response is not served, because the name may exist by now."""
        cached = self._subscriptions.get_cached(name)
        valid_at = None if cached is None else self._subscriptions.confirmations.valid_at(cached)
        if cached is None or valid_at is None or not len(cached.view) or not self._may_still_see(cached):
            return None
        if self._in_process_topics is not None and self._in_process_topics.version(name)[0] > cached.view.index:
            return None
        contact, age_ms = self.contact, round((self._loop.time() - valid_at) * 1000)
        contact = replace(contact, known_leader=False, last_contact_ms=max(contact.last_contact_ms, age_ms))
        return Reading((cached.view,), contact, Consistency.STALE)

    def _may_still_see(self, cached: TopicSubscription) -> bool:
        """Whether the reader's permissions still match the cached response.

        Only the anonymous token needs this check. The topics of other tokens include a name for their permissions (the visible set), so
        they become different topics when the permissions change.
        """
        if cached.topic.visible_set or not self.callers.is_on:
            return True
        permissions = self.callers.cached_permissions("")
        if permissions is None:
            return False
        catalog = (Resource.NODE, Resource.SERVICE)
        reads_all = permissions.caller.visible_set(*catalog) == unrestricted().visible_set(*catalog)
        return permissions.caller.record_set() == cached.visible_set or (reads_all and not cached.view.hides)

    async def _wait_until_live(self, topics: Sequence[Topic], pins: Pins) -> None:
        """Waits until all topics are live, and pins them so that they are not released. Otherwise, reads that need more topics than the
        limit allows would evict each other's topics forever."""
        for topic in topics:
            while pins.add(source := self.subscription(topic)).live_seq is None:
                await self._watch_driver.wait_until_live(source)

    async def _sweep(self) -> None:
        """Periodically releases idle topics. Before an idle node list is released, caches the nodes that were looked up in it."""
        while True:
            await asyncio.sleep(self._limits.idle_s / 8)
            self._node_names.sweep(self._loop.time())
            self._subscriptions.sweep(self._loop.time())
            self._watch_driver.flush_pending()
            while self.upstream and (nodes := self._node_names.nodes_to_fetch(self._loop.time())):
                if not all(await asyncio.gather(*map(self._cache_node, nodes))):
                    break

    async def _cache_node(self, node: Topic) -> bool:
        """Caches a node that was served from the node list, for use in an outage. Returns False if the next sweep must try again."""
        try:
            if self._subscriptions.get_cached(node) is None:
                await self.read((node,), Consistency.STALE)
        except PermissionDenied:
            pass  # the token no longer sees this list
        except RostraError:
            return False
        self._node_names.fetched(node)
        return True
