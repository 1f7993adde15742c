"""Runs the hub's Watch stream, over which a server sends the catalog data that this process has subscribed to.

The driver sends subscriptions, one-shot reads and barriers, and passes the server's events on. The modules ``subscriptions`` and
``barriers`` make the decisions, and ``failover`` chooses the server; this module has the tasks, timers and futures. All changes between two
awaits are atomic, so a reader never sees a part of an event.

- A *view* is the copy of one *topic*, a part of the catalog. A topic is *live* once its view has caught up and receives every change. A
  *one-shot read* fetches one service or node without subscribing.
- A *barrier* is the leader's confirmation that the views miss no acknowledged write.
- A *report* (``Contact``) is the server's heartbeat, which says how fresh its state is. A ``Pace`` requests a longer interval between
  reports.
- The *hint* is the read index that consensus publishes on this host. ``history`` tracks which log the views come from. The server *lags*
  while it has not reached the log index that this process has already seen (``history.unconfirmed_index`` is then not 0).
"""

import asyncio
import itertools
import logging
import math
import random
import time
from collections.abc import Callable, Iterable, Sequence
from functools import cached_property
from typing import Any

from msgspec.structs import replace

from rostra.common.hints import COUNT_VALID_S, HintReader, HintValue, read_scope
from rostra.common.loop.batching import ReturningClients
from rostra.common.loop.until_first_ends import run_until_first_ends
from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.log_position import Relation
from rostra.common.model.servers import Datacenter
from rostra.common.model.topics import KEY_KINDS, NAMED, Topic
from rostra.common.role_clients.catalog_stream import CatalogStreamClient, WatchProgress, WatchStream
from rostra.common.role_clients.messages import (
    REPORT_S,
    UNSOLICITED,
    BarrierResponse,
    Delta,
    Ended,
    KeptNotice,
    Pace,
    Receipt,
    Resumed,
    SnapshotPart,
    WatchEvent,
    WatchRequest,
)
from rostra.common.role_clients.streams import GROUP_MESSAGES
from rostra.common.role_clients.token_messages import TokenStates
from rostra.common.rpc.hello import version_note
from rostra.common.telemetry.clock_check import CLIENT_GRACE_S, ClockCheck
from rostra.errors import NoLeader, NotReady, NotServed, PermissionDenied, Resync, RostraError
from rostra.views import metrics
from rostra.views.access.token_watch import TokenWatch
from rostra.views.applied_index import AppliedIndex
from rostra.views.barriers import Barrier, Barriers
from rostra.views.failover.core import Demand
from rostra.views.failover.driver import FailoverDriver
from rostra.views.failover.home import Home
from rostra.views.failover.upstreams import Upstream, Upstreams
from rostra.views.limits import HubLimits
from rostra.views.streams.activity import Activity
from rostra.views.streams.writes import Writes
from rostra.views.subscriptions.subscription import TopicSubscription
from rostra.views.subscriptions.table import Subscriptions

log = logging.getLogger("rostra.views")


class WatchDriver:
    """The Watch stream of a hub, across failovers.

    ``connect`` creates the client for a server. ``applied`` is the log index that the views have reached. ``upstream`` is the address of
    the server, and is empty while there is no usable one. ``hold_s`` is how long a request waits for a leader. ``home`` is the catalog of
    this process's own server, which is preferred.
    """

    def __init__(
        self,
        upstreams: Upstreams,
        connect: Callable[[Upstream], CatalogStreamClient],
        *,
        hold_s: float,
        limits: HubLimits,
        rng: random.Random,
        hint: HintReader | None,
        home: Home | None,
    ) -> None:
        self._connect = connect
        self._limits = limits
        sequence = itertools.count(1)  # numbers the events on all streams, see Subscriptions.covers
        self.subscriptions = Subscriptions(
            sequence, max_topics=limits.max_topics, idle_s=limits.idle_s, cache_bytes=limits.cache_bytes, view_bytes=limits.view_bytes
        )
        self.subscriptions.clock = lambda: self._loop.time()
        self._confirmations = self.subscriptions.confirmations
        """Tracks which cached one-shot responses the server has confirmed. Only those are served in an outage."""
        self.tokens = TokenWatch(self, self.subscriptions.history, lambda: self.barriers.hold_s)
        self.barriers: Barriers[asyncio.Future[Barrier]] = Barriers(sequence, rng, hold_s, lambda: self._loop.create_future())
        self._returning = ReturningClients(lambda: self.barriers.unsent)
        """Briefly delays the next barrier for clients that were just served, because they often send their next request immediately."""
        self.upstream = ""
        self.applied = AppliedIndex()
        self.last_write_index = 0
        """The highest log index of any write made by this process."""
        self.ready = False
        """Whether a server has reported its freshness, so that stale reads get a response."""
        self.fresh_until = math.inf
        """The time until which the views count as up to date, by the server's last report. Infinite before ``run``."""
        self._stream: WatchStream | None = None
        self._tallies = {each: metrics.BarrierTally(each.name.lower()) for each in (Consistency.DEFAULT, Consistency.CONSISTENT)}
        """Counts barriers and the reads that they served, for the metrics."""
        self.failover_driver = FailoverDriver(upstreams, self, limits, rng, home)
        self._failover = self.failover_driver.failover
        self.activity = Activity(limits.idle_after_s, self._activity_changed)
        self.writes: Writes[Any, Any] = Writes(limits.max_pending_writes)
        """The pending writes, which wait for the same server."""
        self._waiting_since = math.inf
        """Since when requests have been waiting for the server without a break; infinite if none waits."""
        self._requested_report_interval_ms = 0
        """The report interval that was last requested on this stream; 0 for the default."""
        self._reported_at = 0.0
        self.on_loss: Callable[[], None] = lambda: None
        """Called when the server is lost or left."""
        self.on_log_replaced: Callable[[], None] = lambda: None
        """Called when the views were dropped, because they came from a different log than the one that the servers have now."""
        self.on_hello: Callable[[str, WatchStream], None] = lambda address, stream: None
        """Called with each new stream after the server has introduced itself (Hello). Raises if the stream must not be used."""
        self.on_open: Callable[[WatchStream], None] = lambda stream: None
        """Called before a stream is used."""
        self.on_datacenters: Callable[[Sequence[Datacenter]], None] = lambda datacenters: None
        """Called at each report, with the datacenters that the server knows. The list is the same object until it changes."""
        self.check_cluster: Callable[[Upstream, str], None] = lambda upstream, cluster_id: None
        """Raises if a stream to this cluster must not be used. Called when the stream opens, and at each report."""
        self._contact = Contact()
        self._clock_check = ClockCheck(CLIENT_GRACE_S)
        """Compares this machine's wall clock with the server's."""
        self._to_send = asyncio.Event()
        self._receipts: list[Receipt] = []
        """The unsent acknowledgements of snapshot parts, which the server waits for."""
        self._progress: dict[int, WatchProgress] = {}
        """Progress notices from the Write stream that have overtaken messages of this stream, keyed by the number of the last such
        message."""
        self._expiry: asyncio.TimerHandle | None = None
        self._live_waiters: dict[TopicSubscription, set[asyncio.Future[None]]] = {}
        self._stopped = False
        self._hint = hint
        self._unconfirmed_mark: HintValue | None = None
        """The last hint that ``current_version`` could not return."""
        self._sent_mark: HintValue | None = None
        """The hint just before the last default barrier was sent."""
        self._reusable: tuple[HintValue, Barrier] | None = None
        """The last default barrier that was reached, with the hint from before it was sent. It serves every default read while the hint is
        unchanged."""

    @cached_property
    def _loop(self) -> asyncio.AbstractEventLoop:
        return asyncio.get_running_loop()

    @property
    def is_in_process(self) -> bool:
        """Whether the server is in this process. ``applied`` then follows the stream without barriers."""
        return self._stream is not None and self._stream.is_in_process

    @property
    def contact(self) -> Contact:
        """The server's last report. Without a server, no leader is known, and the age of the last contact grows. If reports are infrequent,
        the age of the report is added."""
        contact, failover = self._contact, self._failover
        if self.upstream and not contact.next_within_ms:
            return contact
        age_s = self._loop.time() - self._reported_at if self.ready else 0.0
        aged = replace(contact, last_contact_ms=contact.last_contact_ms + round(age_s * 1000))
        if not failover.server or failover.is_lost:
            return replace(aged, known_leader=False)
        return aged if contact.next_within_ms and age_s > REPORT_S else contact

    def mark_needed(self) -> None:
        """Records that a request, or the agent itself, is going to wait for the server."""
        self.activity.mark_used()
        self.failover_driver.step_soon()

    def barrier(self, consistency: Consistency) -> asyncio.Future[Barrier]:
        """Returns the future of the barrier for a read that arrives now. All reads of a batch share it. Raises immediately while it is
        known that there is no leader."""
        if self._stopped:
            raise NotReady("the catalog client has stopped")
        metrics.count_request()
        self.mark_needed()
        if self.barriers.leaderless:
            metrics.CLIENT.count("client.rpc.failed")
            raise self.no_leader_error()
        return self._join(consistency)

    def read_barrier(self, consistency: Consistency) -> asyncio.Future[Barrier]:
        """Like ``barrier``, but may return the one in flight: it serves later reads too, while the hint is the same as before it was sent.
        Unlike ``barrier``, it does not prove that the server has handled earlier requests on the stream."""
        if (
            consistency is Consistency.DEFAULT
            and self._sent_mark
            and self.barriers.in_flight(consistency)
            and self._sent_mark == self.read_hint()
        ):
            metrics.count_request()
            self.mark_needed()
            self._tallies[consistency].reads += 1
            return self.barriers.join_in_flight(consistency)
        return self.barrier(consistency)

    def _join(self, consistency: Consistency) -> asyncio.Future[Barrier]:
        now = self._loop.time()
        future = self.barriers.join(consistency, now)
        if not self.barriers.in_flight(consistency):
            self._to_send.set()
        if self._expiry is None or self._expiry.when() > now + self.barriers.hold_s:  # the hold time shrinks with the first leader
            self._schedule_expiry()
        return future

    def _schedule_expiry(self) -> None:
        if self._expiry is not None:
            self._expiry.cancel()
        deadline = self.barriers.deadline
        self._expiry = None if deadline is None else self._loop.call_at(deadline, self._expire)

    def has_outage_exceeded(self, hold_s: float) -> bool:
        """Whether reads have found an outage, and it has lasted for ``hold_s``. A request with this hold time must then not wait."""
        return self.barriers.leaderless and self._loop.time() >= self.barriers.outage_since + hold_s

    def immediate_barrier(self, consistency: Consistency, requests: int, topics: Iterable[Topic] | None = None) -> Barrier | None:
        """Returns a barrier for ``requests`` reads that have already arrived, if that needs no message: the catalog is in this process, or
        the hint shows that the last barrier still covers the ``topics``. Otherwise returns None."""
        # A barrier would not cover the node and service lists before they are live. With a lagging server, the barrier may reveal a
        # rollback, which must close the stream. Tokens that are being requested again after a failover (``renewing``) may have changed.
        if (
            self._stream is None
            or not self.subscriptions.lists_live
            or self.subscriptions.history.unconfirmed_index
            or self.tokens.renewing
        ):
            return None
        barrier = self.barriers.reach_immediately(consistency, self._stream.local_barrier_index)
        if barrier is not None:
            metrics.count_request()
            self._count(consistency, requests)
            self._mark_fresh(barrier.index)
        elif consistency is Consistency.DEFAULT and self._reusable is not None and self._is_unchanged(self._reusable[0], topics):
            barrier = self._reusable[1]
            self._tallies[consistency].saved_reads += requests
            self._mark_fresh(barrier.index)
        return barrier

    def _is_unchanged(self, mark: HintValue, topics: Iterable[Topic] | None) -> bool:
        """Whether nothing that can change the ``topics`` was committed since the hint was ``mark``. None stands for all topics."""
        if (current := self.read_hint()) == mark:
            return True
        if self._hint is None or current is None or topics is None or any(topic.kind in KEY_KINDS for topic in topics):
            return False
        return self._hint.has_only_key_writes(mark, current, self._hint_scope)

    def read_hint(self) -> HintValue | None:
        """Returns the read index that consensus publishes on this host."""
        return None if self._hint is None else self._hint.mark(self._hint_scope)

    @property
    def _hint_scope(self) -> str:
        return read_scope(self.subscriptions.cluster_id, self._contact.consensus_process)

    def is_reporting(self) -> bool:
        """Whether the server has sent a heartbeat recently, so that it does not hang. The caller counts as a request, because an idle hub
        gets few heartbeats."""
        self.activity.mark_used()
        return self._stream is not None and self._loop.time() < self._reported_at + COUNT_VALID_S

    def current_version(self) -> HintValue | None:
        """Returns the read index on this host, if the server is known to have applied it. Even its stale reads are then up to date."""
        mark = self.read_hint()
        if not (mark and self.is_reporting()):
            return None
        # Only a barrier can show this. After a restore, the indexes that the server reports may be far above those of consensus.
        if self._reusable is not None and self._reusable[0] == mark:
            return mark
        if mark == self._unconfirmed_mark:  # reads are more frequent than commits, so a barrier pays
            self._probe()
        self._unconfirmed_mark = mark
        return None

    @property
    def can_read_fresh_without_barrier(self) -> bool:
        """Whether a one-shot read can be fresh without a separate barrier. That needs a healthy server: only barriers wait for a leader,
        and detect a log that was rolled back."""
        if self._stream is None or self.subscriptions.history.unconfirmed_index:
            return False
        return self._contact.known_leader and not (self._contact.barrier_problem or self.barriers.leaderless or self.tokens.renewing)

    def count_fresh_response(self, consistency: Consistency) -> None:
        """Records a fresh one-shot response, which counts as a barrier that served one read."""
        metrics.count_request()
        self._count(consistency, 1)
        self._mark_fresh(0)

    def update_applied(self) -> None:
        """Sets ``applied`` to the index that the server has applied, if the server is in this process and the views have everything that it
        sent."""
        if self._stream is not None and self.subscriptions.lists_live and not self.subscriptions.has_requests:
            self._advance_applied(self._stream.local_barrier_index(Consistency.STALE))

    def on_progress(self, watch_id: int, progress: WatchProgress) -> None:
        """Applies a progress notice that arrived with write results. It replaces a message on the Watch stream ``watch_id``, and takes
        effect only after the messages that the server sent before it."""
        stream = self._stream
        if stream is None or stream.watch_id != watch_id:
            return
        if stream.received < progress.sent:
            self._progress[progress.sent] = progress
            return
        self.failover_driver.on_message(self._loop.time())
        if stream.position.index < progress.position.index:
            stream.position = progress.position
            self.subscriptions.history.reached(stream.position)
        self._on_barrier_response(BarrierResponse(UNSOLICITED, progress.index))

    async def wait_until_live(self, subscription: TopicSubscription) -> None:
        """Waits until a topic is live, or its one-shot read has a response. Raises the server's error if the server refuses the topic. The
        caller must have pinned the topic, so that it is not released."""
        future = self.live_future(subscription)
        try:
            await future
        finally:
            self.discard_live_future(subscription, future)

    def live_future(self, subscription: TopicSubscription) -> asyncio.Future[None]:
        """Like ``wait_until_live``, but returns a future. A caller that stops waiting for it must call ``discard_live_future``."""
        self.mark_needed()
        self._to_send.set()
        if self._stopped:
            raise NotReady("the catalog client has stopped")
        future = self._loop.create_future()
        if subscription.live_seq is None:
            self._live_waiters.setdefault(subscription, set()).add(future)
        else:
            future.set_result(None)
        return future

    def discard_live_future(self, subscription: TopicSubscription, future: asyncio.Future[None]) -> None:
        if (waiting := self._live_waiters.get(subscription)) is not None:
            waiting.discard(future)
            if not waiting:
                del self._live_waiters[subscription]

    def _probe(self) -> None:
        """Sends a barrier that no request waits for, to check the server."""
        if self._stream is not None and not self.barriers.in_flight(Consistency.DEFAULT):
            self._join(Consistency.DEFAULT)

    def wake(self) -> None:
        """Wakes the sender, because there may be something to send."""
        self._to_send.set()

    def no_leader_error(self) -> RostraError:
        """Returns the error for a request that no catalog has served in time. It names the cause."""
        if not self.upstream:
            return self.failover_driver.error()
        if self._contact.barrier_problem:
            return NotServed(self._contact.barrier_problem)
        if not self._contact.known_leader:
            return NoLeader()
        return NotServed("the leader did not respond in time")

    def not_ready_error(self) -> NotReady:
        """Returns the error for a stale read of data that this process does not have."""
        return NotReady(f"no catalog has answered yet{version_note(self.no_leader_error())}")

    async def run(self) -> None:
        """Keeps a stream open until cancelled. Then all waiting requests fail."""
        self.fresh_until = self._loop.time()
        try:
            await self.failover_driver.run()
        finally:
            self._clock_check.clear()
            self._stop()

    def demand(self, now: float) -> Demand:
        """Returns the hub's current load, for each step of the failover. Also updates the metrics, and probes a server that is quiet."""
        depth, barrier_sent_at, deadline = self.barriers.depth, self.barriers.in_flight_since, self.barriers.deadline
        has_waiters = bool(depth or self._live_waiters or len(self.writes) or self.tokens.has_lookups)
        self.activity.tick(now, is_busy=has_waiters)
        self._waiting_since = min(self._waiting_since, self.writes.oldest_at, now) if has_waiters else math.inf
        if now - max(self._waiting_since, self._failover.heard_at) > self._limits.timeout_s / 4 and not (depth or self.activity.is_idle):
            self._probe()  # a server reports often only while a barrier is pending
        metrics.QUEUE_DEPTH.labels("barriers").set(depth)
        metrics.QUEUE_DEPTH.labels("writes").set(len(self.writes))
        for tally in self._tallies.values():
            tally.flush()
        oldest_at = self.writes.oldest_at
        if not self.subscriptions.lists_live:  # barriers are not sent yet, but the server is sending
            barrier_sent_at = self._failover.moved_at if depth else None
        elif deadline is not None:
            oldest_at = min(oldest_at, deadline - self.barriers.hold_s)
        return Demand(
            is_idle=self.activity.is_idle,
            has_waiters=has_waiters,
            barrier_sent_at=math.inf if barrier_sent_at is None else barrier_sent_at,
            oldest_request_at=oldest_at,
            may_rebalance=len(self.subscriptions) <= self._limits.max_topics,
        )

    def new_stream(self, upstream: Upstream) -> WatchStream:
        client = self._connect(upstream)
        return client.watch(self.subscriptions.history.position, receipts=True, may_wait=not client.is_in_process)

    def accept(self, upstream: Upstream, stream: WatchStream) -> None:
        self.check_cluster(upstream, stream.cluster_id)
        self.on_hello(upstream.address, stream)

    async def first_report(self, stream: WatchStream) -> Contact:
        return await stream.first_report()

    def connection_changed(self) -> None:
        connection = self.failover_driver.connection
        self.upstream = connection.upstream.address if connection is not None else ""
        if connection is None:
            self.on_loss()
        else:
            self.tokens.server_found()

    async def serve(self, upstream: Upstream, stream: WatchStream, report: Contact) -> None:
        try:
            self._open(stream, upstream)
            self._contact = replace(report, caught_up=report.caught_up or self._contact.caught_up)
            await run_until_first_ends(views_watch_receiver=self._receive(stream, upstream, report), views_watch_sender=self._send(stream))
        finally:
            self._close()

    def _open(self, stream: WatchStream, upstream: Upstream) -> None:
        self.on_open(stream)
        is_same_cluster = stream.cluster_id == self.subscriptions.cluster_id
        # ``OTHER`` means that the last log position that this process has seen belongs to a different log than the server's.
        if not is_same_cluster or stream.relation is Relation.OTHER:
            self._drop_views(upstream.address, was_rolled_back=is_same_cluster)
        self.subscriptions.open(stream.cluster_id, stream.relation)
        self.tokens.open()
        self._stream, self._requested_report_interval_ms = stream, 0
        self._to_send.set()

    def _drop_views(self, address: str, *, was_rolled_back: bool) -> None:
        if was_rolled_back:
            about = {"upstream": address, "seen_index": self.subscriptions.history.position.index}
            log.warning("the log of the servers was put back: dropping all views and rights", extra=about)
        elif self.subscriptions.cluster_id:
            about = {"upstream": address, "was": self.subscriptions.cluster_id}
            log.warning("the servers belong to another cluster: dropping all cached data and permissions", extra=about)
        self.subscriptions.invalidate_all()
        self.on_log_replaced()

    def _close(self) -> None:
        self._stream = None
        self._sent_mark = self._reusable = None
        self._receipts.clear()
        self._progress.clear()
        self.applied.restart(0)  # the next writes may get their indexes from another log
        self.subscriptions.close()
        self.tokens.close()
        self.barriers.on_stream_lost()

    def _stop(self) -> None:
        self._stopped = True
        if self._expiry is not None:
            self._expiry.cancel()
        for barrier in self.barriers.remove_all():
            _fail(barrier, NotReady("the catalog client has stopped"))
        for subscription in tuple(self._live_waiters):
            self._fail_live_waiters(subscription, NotReady("the catalog client has stopped"))

    async def _send(self, stream: WatchStream) -> None:
        """Sends tokens, subscriptions and barriers as they become due, until cancelled."""
        while True:
            self._to_send.clear()
            await self._send_tokens(stream)
            requests: list[WatchRequest] = list(itertools.islice(iter(self.subscriptions.take, None), GROUP_MESSAGES))
            if self._confirmations.has_requests:
                requests += self._confirmations.take(self.subscriptions.history.name)
            requests += self._receipts
            self._receipts.clear()
            if (pace := self._next_pace_request(stream)) is not None:
                requests.append(pace)
            may_send_barrier = self.subscriptions.lists_live and not self.subscriptions.has_requests
            if may_send_barrier and (closed := self.barriers.take(self._loop.time())):
                barrier, served = closed
                self._count(barrier.consistency, served)
                if barrier.consistency is Consistency.DEFAULT:
                    self._sent_mark = self.read_hint()
                if not self.tokens.renewing and (index := stream.local_barrier_index(barrier.consistency)):
                    self._on_barrier_response(BarrierResponse(barrier.number, index, None))
                else:
                    requests.append(barrier)
                self._to_send.set()  # the other consistency may be due too
            if requests:
                await stream.send(*requests)
            else:
                await self._to_send.wait()
                if not stream.is_in_process:
                    await self._returning.wait()

    async def _send_tokens(self, stream: WatchStream) -> None:
        """Sends token requests. Tokens from an earlier stream all go before any barrier, because they may have changed. New ones take turns
        with the other requests."""
        while (request := self.tokens.take()) is not None:
            await stream.send_tokens(request)
            if not self.tokens.renewing:
                self._to_send.set()
                return

    def _activity_changed(self) -> None:
        self._to_send.set()
        if not self.activity.is_idle:
            self._failover.on_active(self._loop.time())
            self.failover_driver.wake()

    def _next_pace_request(self, stream: WatchStream) -> Pace | None:
        """Returns the message that requests a new report interval, if the hub has become idle or active. Otherwise returns None."""
        crosses_network = stream.is_forwarded or not stream.is_in_process
        wanted_ms = round(self._limits.idle_report_s * 1000) if self.activity.is_idle and crosses_network else 0
        previous_ms, self._requested_report_interval_ms = self._requested_report_interval_ms, wanted_ms
        return Pace(wanted_ms) if wanted_ms != previous_ms else None

    def _on_report(self, stream: WatchStream, upstream: Upstream, contact: Contact) -> None:
        self.check_cluster(upstream, stream.cluster_id)
        self.on_datacenters(stream.datacenters)
        # A busy server is often behind for a moment. That is no fault while it goes on applying the log.
        if (replace(contact, barrier_problem="") if contact.applied_index > self._contact.applied_index else contact).is_healthy:
            self.fresh_until = self._loop.time() + max(REPORT_S, contact.next_within_ms / 1000)
            self.barriers.leader_seen()
        # A server's reports do not reflect the barriers that it served in-process. The views never go back, so ``caught_up`` stays set.
        self._contact = replace(contact, caught_up=True) if self._contact.caught_up and not contact.caught_up else contact
        self._reported_at, self.ready = self._loop.time(), True
        self._clock_check.compare(time.time() - contact.clock_ms / 1000 if contact.clock_ms else 0.0, self._reported_at)
        self.failover_driver.on_report(contact, self._reported_at)
        # The response shows whether a server with a fault can serve reads again, and whether the server lags or its log was rolled back.
        if contact.known_leader and (self.barriers.leaderless or self.subscriptions.history.unconfirmed_index):
            self._probe()

    async def _receive(self, stream: WatchStream, upstream: Upstream, event: WatchEvent) -> None:
        while True:
            self.failover_driver.on_message(now := self._loop.time())
            self.subscriptions.history.reached(stream.position)
            if not self.subscriptions.history.unconfirmed_index:
                self._confirmations.heard_at = now
            if isinstance(event, Contact):
                self._on_report(stream, upstream, event)
            else:
                self._dispatch(event)
            self.flush_pending()
            if (progress := self._progress.pop(stream.received, None)) is not None:
                self.on_progress(stream.watch_id, progress)
            # ``len(self.applied)`` is the number of tasks that wait for an index.
            if stream.is_in_process and len(self.applied):
                self.update_applied()
            event = await stream.receive()

    def _dispatch(self, event: Delta | BarrierResponse | SnapshotPart | Resumed | TokenStates | Ended | KeptNotice) -> None:
        match event:
            case Delta():
                self._on_live(self.subscriptions.delta(event))
            case BarrierResponse():
                self._on_barrier_response(event)
            case SnapshotPart():
                if event.receipt:
                    self._receipts.append(Receipt(event.receipt))
                    self._to_send.set()
                if not (event.more or event.once):
                    metrics.TOPICS_CAME_LIVE.labels("snapshot").inc()
                self._on_live(self.subscriptions.snapshot(event))
            case Resumed():
                if not event.once:
                    metrics.TOPICS_CAME_LIVE.labels("resumed").inc()
                self._on_live(self.subscriptions.resumed(event))
            case TokenStates():
                self.tokens.on_states(event)
            case Ended():
                self._on_subscription_ended(event)
            case KeptNotice():
                self.subscriptions.on_cache_notice(event)

    def flush_pending(self) -> None:
        """Does the work that the last call to ``subscriptions`` has left: wakes the sender, and wakes or fails the readers that wait for a
        topic."""
        subscriptions = self.subscriptions
        if subscriptions.has_requests or self._confirmations.has_requests:
            self._to_send.set()
        while subscriptions.to_wake:
            self._on_live(subscriptions.to_wake.popleft())
        while subscriptions.dropped:
            dropped = subscriptions.dropped.popleft()
            self._fail_live_waiters(dropped, dropped.refusal or PermissionDenied("Permission denied: the token's permissions have changed"))

    def _on_live(self, subscription: TopicSubscription | None) -> None:
        if subscription is None:
            return
        if subscription.topic.kind not in NAMED:  # not a single service, node or address, so barriers may have waited for it
            self._to_send.set()
        else:  # its readers may be waiting, even if the cached response has not changed
            subscription.view.notify_listeners()
        for live_future in self._live_waiters.pop(subscription, ()):
            if not live_future.done():
                live_future.set_result(None)

    def _on_subscription_ended(self, event: Ended) -> None:
        subscription = self.subscriptions.ended(event)
        if subscription is not None:
            self._fail_live_waiters(subscription, event.error)
            self._to_send.set()

    def _fail_live_waiters(self, subscription: TopicSubscription, error: RostraError) -> None:
        for live_future in self._live_waiters.pop(subscription, ()):
            _fail(live_future, error)

    def _on_barrier_response(self, response: BarrierResponse) -> None:
        if response.error is not None:
            delay_s = self.barriers.on_failure(response.number, self._loop.time())
            self._loop.call_later(delay_s + 0.001, self._to_send.set)  # a timer may be early by the clock's resolution
            return
        # ``UNSOLICITED`` marks a progress message that the server sends for this process's own writes, not in response to a barrier.
        if response.number != UNSOLICITED and self.subscriptions.history.is_rolled_back(response.index):
            self._drop_views(self.upstream, was_rolled_back=True)
            raise Resync("the server's Raft log is older than the cached data")
        if response.number != UNSOLICITED:
            self.subscriptions.history.unconfirmed_index = 0  # the server has caught up; an in-process barrier brings no log position
        waiting = self.barriers.depth
        reached = self.barriers.on_response(response.number, response.index)
        self._mark_fresh(response.index)
        if reached is not None:
            barrier, futures = reached
            if barrier.consistency is Consistency.DEFAULT:
                self._reusable = None if self._sent_mark is None else (self._sent_mark, barrier)
            self._returning.note_completed(waiting - self.barriers.depth)
            self.failover_driver.causes.clear()
            for future in futures:
                if not future.done():
                    future.set_result(barrier)
            self._to_send.set()

    def _mark_fresh(self, index: int) -> None:
        """Records that the server was as fresh as the leader, and that the views have reached ``index``."""
        self._advance_applied(index)
        if self._contact.next_within_ms:
            self._reported_at = self._loop.time()
        if not (self._contact.known_leader and self._contact.caught_up):
            self._contact = replace(self._contact, known_leader=True, last_contact_ms=0, caught_up=True)

    def _advance_applied(self, index: int) -> None:
        if index > self.applied.index:
            self.applied.advance(index)

    def _count(self, consistency: Consistency, served: int) -> None:
        tally = self._tallies[consistency]
        tally.barriers += 1
        tally.reads += served

    def _expire(self) -> None:
        waiting = self.barriers.depth
        expired = self.barriers.expire(self._loop.time())
        metrics.CLIENT.count("client.rpc.failed", waiting - self.barriers.depth)
        for future in expired:
            _fail(future, self.no_leader_error())
        self._schedule_expiry()


def _fail(future: asyncio.Future[Barrier] | asyncio.Future[None], error: RostraError) -> None:
    if not future.done():
        future.set_exception(error)
        future.exception()  # marks it as retrieved: it is no error if no request waits for it any more
