"""Keeps the hub's Watch stream open to one of the catalogs, passes its events to the subscriptions, and sends barriers.

``subscriptions`` and ``barriers`` make the decisions; this module has the tasks, timers and futures. All changes between two awaits are
atomic, so a reader never sees a part of an event.
"""

from __future__ import annotations

import asyncio
import itertools
import logging
import random
import time
from collections.abc import Callable
from typing import Final

from msgspec.structs import replace

from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.history import Relation
from rostra.common.model.topics import NAMED, Topic
from rostra.common.role_clients.catalog_stream import CatalogStreamClient, WatchStream
from rostra.common.role_clients.messages import (
    REPORT_S,
    UNASKED,
    BarrierAnswer,
    Delta,
    Ended,
    Pace,
    Receipt,
    Resumed,
    SnapshotPart,
    WatchEvent,
    WatchRequest,
)
from rostra.common.role_clients.streams import GROUP_MESSAGES
from rostra.common.role_clients.token_messages import TokenStates
from rostra.common.rpc.back_off import BackOff
from rostra.common.rpc.until_first_ends import run_until_first_ends
from rostra.common.telemetry.clock_check import CLIENT_PATIENCE_S, ClockCheck
from rostra.errors import NoLeader, NoServers, NotConnected, NotReady, NotServed, PermissionDenied, Resync, RostraError, Unavailable
from rostra.views import metrics
from rostra.views.applied_index import AppliedIndex
from rostra.views.attention import Attention
from rostra.views.barriers import Barrier, Barriers
from rostra.views.causes import Causes
from rostra.views.limits import HubLimits
from rostra.views.near_leader import NearLeader
from rostra.views.rebalance import Rebalance
from rostra.views.silence import LARGE_FLEET, Leniency, Silence, load_factor
from rostra.views.subscriptions.subscription import TopicSubscription
from rostra.views.subscriptions.table import Subscriptions
from rostra.views.token_watch import TokenWatch
from rostra.views.upstreams import Rotation, Upstream, Upstreams

log = logging.getLogger("rostra.views")

RESTING_SPREAD_S: Final = 0.006
"""Seconds for each process of the fleet over which resting hubs spread their attempts to connect. One that comes costs a server about
15 ms, so the hubs of a lost server take less than half a core of each of two others."""
MAX_RESTING_FACTOR: Final = 3
RETRY_SPREAD_S: Final = 0.0003
"""The same for all hubs after an attempt has failed, perhaps because too many came at once."""
MAX_POPULATION: Final = 5000
MAX_MOVED_TOPICS: Final = 5000
"""A hub with more topics leaves only a server that fails, because a move would cost more than it gains."""


class WatchDriver:
    """The Watch stream. ``connect`` creates the client for an upstream.

    ``applied`` is the log index that the views have reached. ``silent`` is the address of the last server that was given up because of its
    silence and has not answered since.
    """

    def __init__(
        self,
        upstreams: Upstreams,
        connect: Callable[[Upstream], CatalogStreamClient],
        *,
        hold_s: float,
        limits: HubLimits,
        rng: random.Random,
    ) -> None:
        self._upstreams = upstreams
        self._connect = connect
        self._hold_s = hold_s
        self._limits = limits
        positions = itertools.count(1)  # the order of events on all streams, see Subscriptions.covers
        self.subscriptions = Subscriptions(
            positions, max_topics=limits.max_topics, idle_s=limits.idle_s, kept_bytes=limits.kept_bytes, view_bytes=limits.view_bytes
        )
        self.subscriptions.clock = lambda: self._loop.time()
        self.tokens = TokenWatch(self, self.subscriptions.history, hold_s)
        self.barriers: Barriers[asyncio.Future[Barrier]] = Barriers(positions, rng, hold_s, lambda: self._loop.create_future())
        self.upstream = ""
        self.silent = ""
        self.applied = AppliedIndex()
        self.reconnects = 0
        self.ready = False
        """Whether a server has reported its freshness, so that stale reads get an answer."""
        self.lost_at: float | None = None
        """Time since which there is no stream; None if there is one, or never was."""
        self._stream: WatchStream | None = None
        self._tallies = {each: metrics.BarrierTally(each.name.lower()) for each in (Consistency.DEFAULT, Consistency.CONSISTENT)}
        self._alone = True
        self._rotation = Rotation(rng)
        self._rebalance = Rebalance(rng, limits.rebalance_s)
        self._near_leader = NearLeader(rng, limits.leader_seats, limits.rebalance_s)
        self._move_to = ""
        self._rng = rng
        self._back_off = BackOff(rng)
        self.attention = Attention(limits.rest_after_s, self._attention_changed)
        self._pace_ms = 0
        """The interval that the server of the stream was last asked for."""
        self._reported_at = 0.0
        self.on_loss: Callable[[], None] = lambda: None
        """Called when the stream ends."""
        self.on_other_log: Callable[[], None] = lambda: None
        """Called when the views were dropped, because they are not of the log that the servers have."""
        self.on_hello: Callable[[str, WatchStream], None] = lambda address, stream: None
        """Called before a stream is used. Raises if it must not be."""
        self.check_cluster: Callable[[Upstream, str], None] = lambda upstream, cluster_id: None
        """Raises if a stream to this cluster must not be used, or no longer."""
        self._causes = Causes()
        self._loading: Topic | None = None
        """The last topic that came in several parts since a barrier was reached. Only a server of version 0.2 waits for it."""
        self._contact = Contact()
        self._clock_check = ClockCheck(CLIENT_PATIENCE_S)
        self._silence: Silence | None = None
        self._leniency = Leniency()
        self._opened_at = 0.0
        self._to_send = asyncio.Event()
        self._receipts: list[Receipt] = []
        self._expiry: asyncio.TimerHandle | None = None
        self._coming: dict[TopicSubscription, set[asyncio.Future[None]]] = {}
        self._stopped = False

    @property
    def _loop(self) -> asyncio.AbstractEventLoop:
        return asyncio.get_running_loop()

    @property
    def watch_id(self) -> int:
        """ID of the open stream; 0 if there is none."""
        return self._stream.watch_id if self._stream is not None else 0

    @property
    def is_near(self) -> bool:
        """Whether the server is in this process. ``applied`` then follows the stream without barriers."""
        return self._stream is not None and self._stream.is_near

    @property
    def contact(self) -> Contact:
        """The server's last report. Without a server, no leader is known, and the age of the last contact grows. While the hub moves to
        another server by its own decision, the last report stays valid. A rare report is shown with its age."""
        self.attention.use()
        return self._contact if self.upstream and not self._contact.next_within_ms else self.quiet_contact()

    def quiet_contact(self) -> Contact:
        """``contact`` without ending a rest."""
        if self.upstream or self._move_to:
            if self._contact.next_within_ms and (age_s := self._loop.time() - self._reported_at) > REPORT_S:
                return replace(self._contact, last_contact_ms=self._contact.last_contact_ms + round(age_s * 1000))
            return self._contact
        unheard_ms = round((self._loop.time() - self._silence.heard_at) * 1000) if self._silence else 0
        last_contact_ms = self._contact.last_contact_ms + unheard_ms
        return replace(self._contact, known_leader=False, last_contact_ms=last_contact_ms)

    @property
    def patience_factor(self) -> int:
        """By how much the limits for the answers of a server are longer now."""
        if not self._limits.is_lenient:
            return 1
        least = load_factor(len(self.subscriptions) + self.barriers.depth, self._upstreams.population(), is_idle=self.attention.is_idle)
        return max(self._leniency.factor(self._loop.time()), least)

    @property
    def is_calm(self) -> bool:
        """Whether this is an idle hub of a large fleet, which spares the servers every connection that can wait."""
        return self.attention.is_idle and self._upstreams.population() >= LARGE_FLEET

    def barrier(self, consistency: Consistency) -> asyncio.Future[Barrier]:
        """Implements ``BarrierReader.barrier``."""
        if self._stopped:
            raise NotReady("the views have stopped")
        metrics.count_request()
        self.attention.use()
        if self.barriers.leaderless:
            metrics.CLIENT.count("client.rpc.failed")
            raise self.no_leader_error()
        now = self._loop.time()
        future = self.barriers.join(consistency, now)
        if not self.barriers.in_flight(consistency):
            self._to_send.set()
        if self._expiry is None:
            self._expiry = self._loop.call_at(now + self._hold_s, self._expire)
        return future

    def barrier_at_once(self, consistency: Consistency, requests: int) -> Barrier | None:
        """Implements ``BarrierReader.barrier_at_once``."""
        # A barrier sent before the lists are live would not cover them. One of a server behind the views may have to end the stream.
        if self._stream is None or not self.subscriptions.lists_live or self.subscriptions.history.awaited or self.tokens.renewing:
            return None
        barrier = self.barriers.at_once(consistency, self._stream.reach)
        if barrier is not None:
            metrics.count_request()
            self._count(consistency, requests)
            self._fresh(barrier.index)
        return barrier

    def update_applied(self) -> None:
        """Sets ``applied`` to the index that the server has applied, if the server is in this process and the views have everything that it
        sent."""
        if self._stream is not None and self.subscriptions.lists_live and not self.subscriptions.has_requests:
            self._advance_applied(self._stream.reach(Consistency.STALE))

    async def live(self, subscription: TopicSubscription) -> None:
        """Waits until a topic is live on a stream, or its question is answered. The caller has pinned the topic.
        Raises the server's error if the server refuses it."""
        self.attention.use()
        self._to_send.set()
        if self._stopped:
            raise NotReady("the views have stopped")
        if subscription.live_at is None:
            future, waiting = self._loop.create_future(), self._coming.setdefault(subscription, set())
            waiting.add(future)
            try:
                await future
            finally:
                waiting.discard(future)
                if not waiting and self._coming.get(subscription) is waiting:
                    del self._coming[subscription]

    def probe(self) -> None:
        """Sends a barrier, so that the silence of a dead server is noticed soon. Used while a write or a blocking read waits for the
        server."""
        if not (self._stopped or self.barriers.leaderless or self.barriers.in_flight(Consistency.DEFAULT)):
            self.barrier(Consistency.DEFAULT)

    def wake(self) -> None:
        """Wakes the sender, because there may be something to send."""
        self._to_send.set()

    def no_leader_error(self) -> RostraError:
        """Returns the error for a request that no catalog has served in time. It names the cause."""
        if self._stream is not None and self._stream.hindrance is not None:
            return self._hindrance(self._stream)
        addresses = [candidate.address for candidate in self._upstreams.candidates()]
        return self._causes.error(addresses) if addresses else NoServers(self._upstreams.sought())

    def _hindrance(self, stream: WatchStream) -> NoLeader:
        """Returns why the server of the open stream has not answered a barrier."""
        if stream.hindrance:
            return NotServed(stream.hindrance)
        if not self._contact.known_leader:
            return NoLeader()
        if self._loading is not None:  # without its name, which the token of the request may not know
            return NotServed(f"this agent is still receiving a large watched topic ({self._loading.kind.name.lower()}) from its server")
        return NotServed("the leader did not answer in time")

    async def run(self) -> None:
        """Keeps a stream open until cancelled. Then all waiting requests fail."""
        try:
            while True:
                upstream = self._rotation.choose(self._upstreams.candidates(), self._move_to)
                if upstream is not None:
                    await self._try(upstream)
                if not self._move_to:
                    await self._pause()
        finally:
            self._clock_check.end()
            self._stop()

    async def _pause(self) -> None:
        """Waits before the next attempt. The hubs of a lost server must not all come to the next ones at once."""
        population = self._upstreams.population()
        place = self._rng.random() * min(population, MAX_POPULATION) if population else 0.0
        is_first, factor = self._back_off.fresh, self._leniency.factor(self._loop.time())
        await asyncio.sleep(self._back_off.next_delay_s() + (0.0 if is_first else place * RETRY_SPREAD_S * factor))
        await (self.attention.doze if is_first else self.attention.idle)(place * RESTING_SPREAD_S * min(factor, MAX_RESTING_FACTOR))

    async def _try(self, upstream: Upstream) -> None:
        stream = self._connect(upstream).watch(self.subscriptions.history.place, receipts=True).patient(self.patience_factor)
        try:
            async with stream:
                self.check_cluster(upstream, stream.cluster_id)
                self.on_hello(upstream.address, stream)
                self._open(stream, upstream)
                await run_until_first_ends(
                    views_watch_receiver=self._receive(stream),
                    views_watch_sender=self._send(stream),
                    views_watchdog=self._watch_over(stream, upstream),
                )
        except RostraError as error:
            if stream.was_late:
                self._leniency.left(self._loop.time(), self._upstreams.population(), said_hello=False)
            self._log_loss(upstream, error)
        finally:
            self._close()

    def _log_loss(self, upstream: Upstream, error: RostraError) -> None:
        metrics.RECONNECTS.labels("watch").inc()
        self.reconnects += 1
        if self.upstream and self._move_to:
            log.info("catalog left", extra={"upstream": upstream.address, "reason": str(error)})
            return
        # Only the first failure is logged at INFO, because further attempts follow too quickly to report each one to an operator.
        level = logging.INFO if self.upstream else logging.DEBUG
        event = "catalog lost" if self.upstream else "catalog not reached"
        log.log(level, event, extra={"upstream": upstream.address, "error": str(error)})
        refusal = getattr(upstream.channel, "refusal", "")  # a channel with TLS finds out more than gRPC says
        self._causes.note(
            upstream.address, NotConnected(upstream.address, refusal) if refusal and isinstance(error, NotConnected) else error
        )
        self._move_to = ""
        self._near_leader.lost(upstream.address, self._loop.time())

    def _open(self, stream: WatchStream, upstream: Upstream) -> None:
        is_same_cluster = stream.cluster_id == self.subscriptions.cluster_id
        if not is_same_cluster or stream.relation is Relation.OTHER:
            self._drop_views(upstream.address, was_put_back=is_same_cluster)
        self.subscriptions.open(stream.cluster_id, stream.relation)
        self.subscriptions.takes_questions, self.lost_at = stream.batches, None
        self.tokens.open(as_topics=not stream.watches_tokens)
        if not stream.batches:
            self.subscriptions.widen()
            self.settle()
        log.info("catalog found", extra={"upstream": upstream.address, "cluster_id": stream.cluster_id})
        self._contact, self._pace_ms = replace(self.quiet_contact(), next_within_ms=0), 0
        self._stream, self.upstream, self._move_to = stream, upstream.address, ""
        if self.silent == upstream.address:
            self.silent = ""
        self._opened_at = self._loop.time()
        self._silence = Silence(self._limits.silence_s, self._limits.asked_silence_s, self._opened_at)
        self._check_alternatives()
        self._choose_move(self._opened_at)
        self._to_send.set()

    def _drop_views(self, address: str, *, was_put_back: bool) -> None:
        if was_put_back:
            about = {"upstream": address, "seen_index": self.subscriptions.history.place.index}
            log.warning("the log of the servers was put back: dropping all views and rights", extra=about)
        elif self.subscriptions.cluster_id:
            about = {"upstream": address, "was": self.subscriptions.cluster_id}
            log.warning("the servers are of another cluster: dropping all views and rights", extra=about)
        self.subscriptions.forget()
        self.on_other_log()

    def _close(self) -> None:
        if self._stream is not None:
            self.lost_at = self._loop.time()
        self._stream, self.upstream, self._loading = None, "", None
        self._receipts.clear()
        self.applied.restart(0)  # the next writes may get their indexes from another log
        self.subscriptions.close()
        self.tokens.close()
        self.on_loss()
        self.barriers.lost()

    def _stop(self) -> None:
        self._stopped = True
        if self._expiry is not None:
            self._expiry.cancel()
        for barrier in self.barriers.give_up():
            _refuse(barrier, NotReady("the views have stopped"))
        for subscription in tuple(self._coming):
            self._refuse_coming(subscription, NotReady("the views have stopped"))

    async def _send(self, stream: WatchStream) -> None:
        while True:
            self._to_send.clear()
            await self._send_tokens(stream)
            requests: list[WatchRequest] = list(itertools.islice(iter(self.subscriptions.take, None), GROUP_MESSAGES))
            requests += self._receipts
            self._receipts.clear()
            if (pace := self._take_pace()) is not None:
                requests.append(pace)
            may_follow = self.subscriptions.lists_live and not self.subscriptions.has_requests
            if may_follow and (closed := self.barriers.take(self._loop.time(), self._patience_s())):
                barrier, served = closed
                self._count(barrier.consistency, served)
                if not self.tokens.renewing and (index := stream.reach(barrier.consistency)):
                    self._answered(BarrierAnswer(barrier.number, index, None))
                else:
                    requests.append(barrier)
                self._to_send.set()  # the other consistency may be due too
            if requests:
                await stream.send(*requests)
            else:
                await self._to_send.wait()

    async def _send_tokens(self, stream: WatchStream) -> None:
        """Tokens of an earlier stream go before any barrier, because they may have changed. New ones take turns with the other requests."""
        while (request := self.tokens.take()) is not None:
            await stream.send_tokens(request)
            if not self.tokens.renewing:
                self._to_send.set()
                return

    def _attention_changed(self) -> None:
        self._to_send.set()
        if self._silence is not None and not self.attention.is_resting:
            self._silence.expect_report(self._loop.time())

    def _take_pace(self) -> Pace | None:
        """Returns the message that tells the server of a change in attention, if one is due."""
        wanted_ms = round(self._limits.resting_report_s * 1000) if self.attention.is_resting and not self.is_near else 0
        told_ms, self._pace_ms = self._pace_ms, wanted_ms
        return Pace(wanted_ms) if wanted_ms != told_ms else None

    def _reported(self, contact: Contact) -> None:
        self._reported_at = self._loop.time()
        self._clock_check.compare(time.time() - contact.clock_ms / 1000 if contact.clock_ms else 0.0, self._reported_at)
        if self._silence is not None and self.attention.is_resting:
            self._silence.excuse(self._reported_at + min(contact.next_within_ms / 1000, self._limits.resting_report_s))

    async def _receive(self, stream: WatchStream) -> None:
        silence = self._silence
        assert silence is not None, "the stream is open"
        while True:
            event = await stream.receive()
            silence.hear(self._loop.time())
            self.subscriptions.history.reached(stream.place)
            if self.subscriptions.has_requests:  # questions wait for a server that lags
                self._to_send.set()
            self._take(event)
            if stream.is_near and len(self.applied):
                self.update_applied()

    def _take(self, event: WatchEvent) -> None:
        match event:
            case Delta():
                self._came_live(self.subscriptions.delta(event))
            case BarrierAnswer():
                self._answered(event)
            case Contact():
                # A server does not report the barriers that it answered at once. The views never go back, so what they reached stays.
                self._contact = replace(event, caught_up=True) if self._contact.caught_up and not event.caught_up else event
                self._reported(event)
                self.ready = True
                if self.subscriptions.lists_live:
                    self._back_off.reset()
                if event.known_leader:
                    self.barriers.leader_seen()
                    if self.subscriptions.history.awaited:
                        self.probe()  # the answer tells whether the server lags, or its log was put back
            case SnapshotPart():
                if event.receipt:
                    self._receipts.append(Receipt(event.receipt))
                    self._to_send.set()
                if event.more and not self.subscriptions.takes_questions:
                    self._loading = self.subscriptions.topic_of(event.subscription)
                elif not (event.more or event.once):
                    metrics.TOPICS_CAME_LIVE.labels("snapshot").inc()
                self._came_live(self.subscriptions.snapshot(event))
            case Resumed():
                if not event.once:
                    metrics.TOPICS_CAME_LIVE.labels("resumed").inc()
                self._came_live(self.subscriptions.resumed(event))
            case TokenStates():
                self.tokens.told(event)
            case Ended():
                self._ended(event)
        self.settle()

    def settle(self) -> None:
        """Does what the last call of ``subscriptions`` has left for the driver."""
        subscriptions = self.subscriptions
        if subscriptions.has_requests:
            self._to_send.set()
        while subscriptions.settled:
            self._came_live(subscriptions.settled.popleft())
        while subscriptions.dropped:
            dropped = subscriptions.dropped.popleft()
            self._refuse_coming(dropped, dropped.refusal or PermissionDenied("Permission denied: the rights of the token have changed"))

    def _came_live(self, subscription: TopicSubscription | None) -> None:
        if subscription is None:
            return
        if subscription.topic.kind not in NAMED:  # barriers may have waited for it
            self._to_send.set()
        else:  # its readers may wait, although a kept view has not changed
            subscription.view.announce()
        for coming in self._coming.pop(subscription, ()):
            if not coming.done():
                coming.set_result(None)

    def _ended(self, event: Ended) -> None:
        subscription = self.subscriptions.ended(event)
        if subscription is not None:
            self._refuse_coming(subscription, event.error)
            self._to_send.set()

    def _refuse_coming(self, subscription: TopicSubscription, error: RostraError) -> None:
        for coming in self._coming.pop(subscription, ()):
            _refuse(coming, error)

    def _answered(self, answer: BarrierAnswer) -> None:
        if answer.error is not None:
            delay_s = self.barriers.failed(answer.number, self._loop.time())
            if self._alone:
                self._loop.call_later(delay_s, self._to_send.set)
                return
            raise answer.error
        if answer.number != UNASKED and self.subscriptions.history.is_lost(answer.index):
            self._drop_views(self.upstream, was_put_back=True)
            raise Resync("the log ends before the views")
        if answer.number != UNASKED:
            self.subscriptions.history.awaited = 0  # the server has got so far, even if it names no places
        reached = self.barriers.reached(answer.number, answer.index)
        self._fresh(answer.index)
        if reached is not None:
            barrier, futures = reached
            self._causes.clear()
            self._loading = None
            for future in futures:
                if not future.done():
                    future.set_result(barrier)
            self._to_send.set()

    def _fresh(self, index: int) -> None:
        """Takes note that the server was as fresh as the leader, and that the views have reached ``index``."""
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

    async def _watch_over(self, stream: WatchStream, upstream: Upstream) -> None:
        silence = self._silence
        assert silence is not None, "the stream is open"
        while True:
            await self.attention.doze(silence.next_look - self._loop.time())
            await asyncio.sleep(silence.next_look - self._loop.time())
            now = self._loop.time()
            self.check_cluster(upstream, stream.cluster_id)
            self.attention.look(now, is_busy=bool(self.barriers.depth or self._coming))
            self._check_alternatives()
            metrics.QUEUE_DEPTH.labels("barriers").set(self.barriers.depth)
            for tally in self._tallies.values():
                tally.show()
            self._move_to = self._choose_move(now)
            if self._move_to:
                raise Unavailable(f"moving to {self._move_to}, which is the leader or a new server")
            if not (self._alone or self.is_calm) and silence.is_overdue(now):
                self.probe()
            factor = self.patience_factor
            if reason := silence.look(now, self._asked_at(), factor):
                self.silent = upstream.address
                self._leniency.left(now, self._upstreams.population())
                raise Unavailable(reason)
            if self.barriers.overdue(now - (factor - 1) * self._limits.patience_s):
                self._leniency.left(now, self._upstreams.population())
                raise self._hindrance(stream)
            # The server may be cut off from the leader; another server may know it.
            lonely = self.barriers.leaderless and not self._contact.known_leader
            if lonely and not self._alone and now - self._opened_at > self._patience_s():
                raise self._hindrance(stream)

    def _expire(self) -> None:
        self._expiry = None
        waiting = self.barriers.depth
        expired = self.barriers.expire(self._loop.time())
        metrics.CLIENT.count("client.rpc.failed", waiting - self.barriers.depth)
        for future in expired:
            _refuse(future, self.no_leader_error())
        deadline = self.barriers.deadline
        if deadline is not None:
            self._expiry = self._loop.call_at(deadline, self._expire)

    def _patience_s(self) -> float:
        """How long the server may look for a leader. An election must not make thousands of hubs try the other servers."""
        if self._alone:
            return self._hold_s
        patience_s = self._limits.patience_s
        return max(patience_s, min(patience_s * load_factor(0, self._upstreams.population()), self._hold_s))

    def _asked_at(self) -> float | None:
        """Time since which a request waits for this server although another server could answer it; None if there is none."""
        if self._alone:
            return None
        if self.subscriptions.lists_live:
            return self.barriers.asked_at
        return self._opened_at if self.barriers.depth else None

    def _choose_move(self, now: float) -> str:
        """Returns the server to move to, because it is the leader or new; empty: stay."""
        if len(self.subscriptions) > MAX_MOVED_TOPICS:
            return ""
        addresses = [candidate.address for candidate in self._upstreams.candidates()]
        newcomer = self._rebalance.choose_server(addresses, self.upstream, now)
        leader = self._contact.leader_address if self._contact.known_leader else ""
        population = self._upstreams.population()
        if leader in addresses and self._near_leader.has_seat(population):
            return self._near_leader.choose_server(leader, addresses, self.upstream, population, now)
        return newcomer

    def _check_alternatives(self) -> None:
        self._alone = all(candidate.address == self.upstream for candidate in self._upstreams.candidates())


def _refuse(future: asyncio.Future[Barrier] | asyncio.Future[None], error: RostraError) -> None:
    if not future.done():
        future.set_exception(error)
        future.exception()  # marks it as retrieved: it is no error if no request waits for it any more
