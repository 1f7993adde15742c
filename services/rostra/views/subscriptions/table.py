"""Tracks all topics of a hub on its Watch stream: requests them, applies the server's events, resumes them on the next stream, and releases
them.

A *topic* is a watchable part of the catalog, and its *view* is this process's copy (``rostra.views.view``). A subscribed topic is *live*
once its view has caught up and receives every change. This module does no I/O: each event of the stream is a method call, and ``take``
returns the requests to send.

Topics are subscribed on demand. The first reads of a service or node are *one-shot reads*: the server responds to each once, and sends no
changes. The response is cached, as is the view of a *released* (unsubscribed) service or node. A *pinned* topic has waiting readers or
other users.

``history`` tracks the servers' log; its name changes with a rollback or rebuild, and ``view.history`` is the name of the view's log. The
server *lags* while it has not reached the log index that this process has already seen (``history.unconfirmed_index`` is then not 0). It
still gets one-shot reads, because it may be the only server left. Its response counts only as a cached one, and does not replace a newer
one. But it may lack a new name or token, so after an empty response or a refusal, the read waits for the server to catch up.

A topic's *visible set* names what its readers may see. Any ACL token with that visible set can be used to request it.
"""

from collections import deque
from collections.abc import Callable, Container, Iterator

from rostra.common.model.consistency import Consistency
from rostra.common.model.log_position import FollowedLog, LogPosition, Relation
from rostra.common.model.topics import NAMED, NODES, SERVICES, Entry, Topic, TopicKind, weight
from rostra.common.role_clients.messages import ALL_MARKS, Delta, Ended, KeptNotice, Resumed, SnapshotPart, Subscribe, Unsubscribe
from rostra.errors import Busy, PermissionDenied, Resync, UnknownToken
from rostra.views import read_rules
from rostra.views.barriers import Barrier
from rostra.views.limits import DEFAULT_LIMITS
from rostra.views.one_shot_view import OneShotView, estimate_response_size
from rostra.views.reader import InProcessTopics
from rostra.views.subscriptions.confirmations import Confirmations
from rostra.views.subscriptions.eviction import UNREAD_S, Evictor
from rostra.views.subscriptions.outbox import Outbox
from rostra.views.subscriptions.response_cache import MAX_MISSING, ResponseCache
from rostra.views.subscriptions.subscription import EVERYTHING, TopicSubscription
from rostra.views.view import View


class Subscriptions:
    """All topics of a hub. ``sequence`` yields the sequence numbers that order the events of the stream; the hub's read barriers share it.

    The methods ``snapshot``, ``delta`` and ``resumed`` handle events of the stream. They return the subscription if the event made it live,
    or completed its one-shot read. They raise ``Resync`` if the server broke the protocol; the stream must then be closed.
    """

    def __init__(
        self,
        sequence: Iterator[int],
        *,
        max_topics: int,
        idle_s: float,
        cache_bytes: int = DEFAULT_LIMITS.cache_bytes,
        view_bytes: int = DEFAULT_LIMITS.view_bytes,
    ) -> None:
        self._sequence = sequence
        self._idle_s = idle_s
        self._topics: dict[Topic, TopicSubscription] = {}
        self._cache = ResponseCache(cache_bytes)
        self.confirmations = Confirmations()
        """Tracks which cached responses the server has confirmed. Only those are served in an outage."""
        self._evictor = Evictor(self._topics, self._release, self._refuse, max_topics=max_topics, view_bytes=view_bytes)
        self.clock: Callable[[], float] = lambda: 0.0
        self._missing_subscribed = 0
        """How many nonexistent names were subscribed since the last sweep. ``MAX_MISSING`` limits it."""
        self._resuming_lists: set[TopicSubscription] = set()
        """The lists of nodes and services that have not been resumed on this stream yet."""
        self._by_number: dict[int, TopicSubscription] = {}
        self._last_number = 0
        self.token_of: Callable[[Topic, Container[str]], str] = lambda topic, refused: ""
        """Returns the secret of a token that may see the topic, other than the given ones."""
        self.translate: Callable[[Entry], Entry] | None = None
        """If set, rewrites each entry before a view stores it."""
        self.dropped: deque[TopicSubscription] = deque()
        """Topics that were removed because of their token's permissions, or with a ``refusal``. The driver fails their waiting reads."""
        self.to_wake: deque[TopicSubscription] = deque()
        """Topics whose readers can stop waiting, besides the one that a method returns. The driver wakes them."""
        self._opened_seq: int | None = None
        """The sequence number at which the current stream opened; None without a stream."""
        self.cluster_id = ""
        self.history = FollowedLog()
        self._outbox = Outbox(self.history, self._subscribe)
        self.changes = 0
        """Grows with every change of a view, and with every view that is added or released."""

    def __len__(self) -> int:
        return len(self._topics)

    def get(self, topic: Topic, now: float) -> TopicSubscription | None:
        """Returns the subscription or the pending one-shot read of a topic, if there is one."""
        found = self._topics.get(topic)
        if found is not None:
            found.last_used = now
        return found

    def holds(self, subscription: TopicSubscription) -> bool:
        """Whether the subscription has not been released."""
        return self._topics.get(subscription.topic) is subscription

    def get_or_add(self, topic: Topic, now: float) -> TopicSubscription:
        """Returns the subscription of a topic, and creates it if necessary. Raises ``Busy`` if there was no room for it lately."""
        found = self._topics.get(topic)
        if found is None or found.is_one_shot:
            self._evictor.admit(topic, now)
            found = self._add(topic, now)
            self._request(found, once=False)
        found.last_used = now
        return found

    def request_once(self, topic: Topic, now: float, consistency: Consistency = Consistency.STALE) -> TopicSubscription:
        """Requests a one-shot read of a service or node, or subscribes to it if it was read often enough.

        A request that has already been sent is repeated, because its response may be older than this call. If reads of different
        consistency share a request, it is a stale one, so that no stale read waits for a leader.
        """
        found = self._topics.get(topic)
        if found is not None and found.consistency is not consistency:
            consistency = Consistency.STALE
        if found is None or (found.is_one_shot and found.subscribed_seq):
            found = self._add(topic, now)
            found.one_shot_count = 1 if now - found.last_used >= self._idle_s else found.one_shot_count + 1
            is_missing = not len(found.view)
            subscribes = read_rules.name_gets_view(
                found.one_shot_count,
                waiting_reads=found.pins,
                is_missing_and_no_room=is_missing and self._missing_subscribed >= MAX_MISSING,
                server_lags=self.history.unconfirmed_index > 0,
            )
            self._missing_subscribed += is_missing and subscribes
            self._request(found, once=not subscribes)
        found.last_used, found.consistency = now, consistency
        return found

    def cancel_one_shot(self, subscription: TopicSubscription) -> None:
        """Cancels a pending one-shot read, unless a reader still waits for it."""
        if not subscription.pins and self.is_pending_one_shot(subscription):
            self._release(subscription)

    def is_pending_one_shot(self, subscription: TopicSubscription) -> bool:
        """Whether the topic has a one-shot read that waits for its response."""
        return subscription.is_one_shot and self._topics.get(subscription.topic) is subscription

    def next_sequence_number(self) -> int:
        """Returns a sequence number that is higher than those of all events so far."""
        return next(self._sequence)

    def is_from_current_stream(self, barrier: Barrier) -> bool:
        """Whether the barrier was reached on the current stream."""
        return self._opened_seq is not None and barrier.sent_seq > self._opened_seq

    def get_cached(self, topic: Topic) -> TopicSubscription | None:
        """Returns the topic if it has a cached response that may be served."""
        found = self._topics.get(topic) or self._cache.get(topic)
        return None if found is None or self.confirmations.valid_at(found) is None else found

    def read_in_process(self, topic: Topic, catalog: InProcessTopics, now: float) -> View | None:
        """Reads an unsubscribed service or node directly from the catalog in this process. Returns None if the stream must be used instead.

        The response is cached, and becomes a full view when it has been rendered twice, or has changed. Unchanged entries stay in the view,
        with everything that was rendered from them.
        """
        version, found = (self._opened_seq, catalog.version(topic)), self._cache.get(topic)
        if found is not None and found.version == version:
            found.cached_at = now
            self.confirmations.confirm(found)
            if type(found.view) is OneShotView and found.view.renders > 1:
                self._cache.pop(topic)
                found.ensure_full_view()
                self._cache.deduplicate(found)
                self._cache.put(found)
            return found.view
        content = catalog.read(topic, self.token_of(topic, ()), self.history.position)
        if content is None or topic.visible_set not in ("", content.visible_set or EVERYTHING):
            return None
        self.history.reached(catalog.position)
        if found is None:
            response = OneShotView(topic, self.history.name, content.index, content.entries, estimate_response_size(content.entries))
            found = TopicSubscription(topic, now, response)
        else:
            self._cache.pop(topic)
            self._update_in_process(found, content)
        found.version, found.visible_set, found.cached_at, found.view.hides = version, content.visible_set, now, content.hides
        self.confirmations.confirm(found)  # the hub compares it with the catalog before serving it
        self._cache.deduplicate(found)
        self._cache.put(found)
        return found.view

    def _update_in_process(self, found: TopicSubscription, content: SnapshotPart) -> None:
        view = found.ensure_full_view()
        if view.history == self.history.name and found.visible_set == content.visible_set:
            keys = {entry.key for entry in content.entries}
            gone = [Entry(entry.key, content.index, None) for entry in view.entries() if entry.key not in keys]
            view.apply(content.index, [*gone, *(entry for entry in content.entries if view.get(entry.key) != entry)])
        else:
            view.history = ""  # so that the view accepts any index
            view.load(self.history.name, content.index, content.entries)

    def covers(self, barrier: Barrier, subscription: TopicSubscription) -> bool:
        """Whether the view is as fresh as the barrier proves.

        This is so if the topic was live before the barrier was sent, because its deltas then arrived before the response. It is also so if
        the topic was subscribed after the response, because the server then took the snapshot from a state that had reached the barrier. A
        topic whose snapshot was in progress is not covered, no matter where in the stream the response was.
        """
        if self._opened_seq is None or barrier.sent_seq < self._opened_seq or subscription.live_seq is None:
            return False
        return subscription.live_seq < barrier.sent_seq or subscription.subscribed_seq > barrier.reached_seq

    @property
    def lists_live(self) -> bool:
        """Whether a stream is open, and has resumed the lists of nodes and services, if this process has them."""
        return self._opened_seq is not None and not self._resuming_lists

    @property
    def live_count(self) -> int:
        return sum(subscription.live_seq is not None for subscription in self._topics.values())

    def open(self, cluster_id: str, relation: Relation = Relation.SAME) -> None:
        """Starts a stream, and subscribes to every topic, the lists first. A topic is resumed if its view comes from the server's log.

        ``relation`` says how the server's log relates to the last log position that this process has seen: the log has that entry
        (``SAME``), has not reached it (``AHEAD``), no longer knows it (``UNKNOWN``), or is a different log (``OTHER``). Raises ``Resync``
        if the server would take a view back in time.
        """
        if cluster_id != self.cluster_id or relation is Relation.OTHER:
            self.invalidate_all()
        elif relation is Relation.UNKNOWN:
            self.history.switch_log(self.history.position)
        elif relation is Relation.AHEAD and any(each.loaded and each.view.history != self.history.name for each in self._topics.values()):
            raise Resync("the server is behind the cached data, so it cannot be used to reload that data")
        elif relation is Relation.AHEAD:
            self._forget_cached(self.history.name)
        self.history.on_stream_opened()
        self.confirmations.start_round((*self._cache, *self._topics.values()))
        self._opened_seq, self.cluster_id = next(self._sequence), cluster_id
        lists = [each for each in map(self._topics.get, (NODES, SERVICES)) if each is not None]
        for subscription in (*lists, *self._topics.values()):
            if subscription.number == 0:
                self._request(subscription, once=subscription.is_one_shot)
        self._resuming_lists.update(each for each in lists if each.loaded)

    def size(self, *, of_keys: bool) -> int:
        """Returns the approximate memory in bytes of the views of keys and sessions, or of all others. Cached responses do not count."""
        return self._evictor.size(of_keys=of_keys)

    def invalidate_all(self) -> None:
        """Makes every view unreadable until its next snapshot, because the log that it came from was replaced. The entries stay until then,
        so that a reader that already has the view does not find it empty. The caller must close the stream, if there is one."""
        self.history.switch_log(LogPosition())
        self.changes += 1
        for subscription in self._topics.values():
            subscription.loaded = False
        self._forget_cached(self.history.name)

    def _forget_cached(self, history: str) -> None:
        """Forgets the cached responses that do not come from the log named ``history``."""
        for subscription in (*self._topics.values(), *self._cache):
            if not subscription.loaded and subscription.view.history != history:
                subscription.invalidate()
                self._cache.pop(subscription.topic)

    def close(self) -> None:
        """Handles the end of the stream. The views keep their state."""
        self._opened_seq = None
        self._by_number.clear()
        self._outbox.clear()
        self.confirmations.close()
        self._resuming_lists.clear()
        for subscription in self._topics.values():
            subscription.reset_stream_state()

    @property
    def has_requests(self) -> bool:
        """Whether there is a request to send."""
        return bool(self._outbox)

    @property
    def key_queue_progress(self) -> int:
        """A counter that increases while the queue of key and session subscriptions makes progress."""
        return self._outbox.keys_completed

    def take(self) -> Subscribe | Unsubscribe | None:
        """Returns the next request to send, or None."""
        return self._outbox.take()

    def snapshot(self, part: SnapshotPart) -> TopicSubscription | None:
        """Handles a part of a snapshot. A live topic can get one too, because a server may prefer a snapshot to many deltas."""
        subscription = self._by_number.get(part.subscription)
        if subscription is None:
            return None
        self._outbox.on_response(subscription)
        if subscription.live_seq is not None:
            subscription.changed_index = part.index
            if self._is_unread(subscription):
                self._release(subscription)
                return None
            self.changes += 1
            subscription.reload_started_at = self.clock()
        has_wrong_visible_set = subscription.topic.visible_set not in ("", part.visible_set or EVERYTHING)
        if subscription.sent_to_lagging_server and (
            has_wrong_visible_set or (subscription.cached_at is not None and part.visible_set != subscription.visible_set)
        ):
            self._postpone(subscription)  # the server may lack a change of permissions
            return None
        if has_wrong_visible_set:
            if not self._change_token(subscription, is_outdated=True):
                self._drop(subscription)
            return None
        subscription.live_seq = subscription.resumes_to = None
        if part.visible_set != subscription.visible_set:  # the permissions of the token changed, perhaps in the middle of a snapshot
            subscription.parts, subscription.visible_set = None, part.visible_set
        entries = self._translated(part.entries)
        if subscription.parts is None:
            if part.once and not (part.more or subscription.view.is_full_view):
                return self._first_response(subscription, part, entries)
            subscription.parts, subscription.parts_size = [], 0
            # a large response becomes a subscription, so that no further reader restarts it
            if part.more and not subscription.sent_to_lagging_server:
                subscription.is_one_shot = False
                subscription.ensure_full_view()
        size = sum(map(weight, entries))
        subscription.parts += entries
        subscription.parts_size += size
        self._evictor.on_snapshot_part(subscription, size, is_last=not part.more)
        return None if part.more or not subscription.number else self._load(subscription, part)

    def _first_response(self, subscription: TopicSubscription, part: SnapshotPart, entries: tuple[Entry, ...]) -> TopicSubscription | None:
        """Stores the first response for a name as a ``OneShotView``, which is cheaper than a full view, and completes the one-shot read."""
        size = estimate_response_size(entries, part.packed_bytes) if part.packed_bytes else sum(map(weight, entries))
        subscription.view = OneShotView(subscription.topic, self.history.name, part.index, entries, size)
        subscription.view.hides = part.hides
        return self._complete_one_shot(subscription, part.index, is_fresh=part.fresh)

    def _load(self, subscription: TopicSubscription, last: SnapshotPart) -> TopicSubscription | None:
        """Loads a complete snapshot into the view. If ``last.like`` is set, the server has referred to an identical subscription instead of
        sending entries."""
        view, index, identical = subscription.ensure_full_view(), last.index, self._by_number.get(last.like)
        if (subscription.loaded or subscription.cached_at is not None) and view.history != self.history.name:
            # The view comes from a log with an earlier name. The server is ahead of the view, so the topic had this content at the view's
            # index too, and the index need not go back.
            index = max(index, view.index)
        if last.like and (
            identical is None or (identical.view.history, identical.view.index, index) != (self.history.name, index, last.index)
        ):
            subscription.may_share = False  # the identical subscription was released meanwhile, or is ahead of this server
            self._request(subscription, once=False)
            return None
        if subscription.sent_to_lagging_server and not last.once and not (subscription.parts if identical is None else len(identical.view)):
            # the lagging server has made it a subscription, whose empty view would say that the name does not exist
            self._postpone(subscription)
            return None
        parts, size = subscription.parts or (), subscription.parts_size
        subscription.parts, subscription.parts_size, subscription.reload_started_at = None, 0, None
        view.hides, subscription.loaded = last.hides, not last.once
        subscription.position = LogPosition(last.index, last.stamp)
        if identical is None:
            view.load(self.history.name, index, parts, size)
        else:
            view.load_from(identical.view)
        if last.once:
            return self._complete_one_shot(subscription, index, is_fresh=last.fresh)
        subscription.cached_at = None
        self.changes += 1
        return self._make_live(subscription)

    def delta(self, delta: Delta) -> TopicSubscription | None:
        """Applies a change to all views that it is addressed to."""
        receivers = [each for number in (delta.subscription, *delta.also) if (each := self._by_number.get(number)) is not None]
        if not receivers:
            return None
        for each in receivers:
            if each.parts is not None or (each.live_seq is None and not each.may_resume):
                raise Resync(f"received a change to {each.topic} before its snapshot was complete")
            each.view.hides = delta.hides
            each.position = LogPosition(delta.index, delta.stamp)
            if delta.is_merged:
                each.merged_index = delta.index
        first, *others = receivers
        view, size, entries = first.view, first.view.size, self._translated(delta.entries)
        view.apply(
            delta.index, entries, [each.view for each in others if (each.view.history, each.view.index) == (view.history, view.index)]
        )
        self.changes += 1
        for each in others:
            each.view.apply(delta.index, entries)  # does nothing if the view was updated together with the first one
            if self._make_live_if_caught_up(each):
                self.to_wake.append(each)
        now_live = self._make_live_if_caught_up(first)
        if unread := [each for each in receivers if self._is_unread(each)]:
            self._evictor.on_unread_change(unread, entries)
        self._evictor.on_growth(first, view.size - size)
        return now_live

    def _translated(self, entries: tuple[Entry, ...]) -> tuple[Entry, ...]:
        return entries if self.translate is None else tuple(map(self.translate, entries))

    def resumed(self, resumed: Resumed) -> TopicSubscription | None:
        """Handles the server's notice that it continues from the view's index instead of sending a snapshot."""
        subscription = self._by_number.get(resumed.subscription)
        if subscription is None:
            return None
        if not subscription.may_resume or subscription.parts is not None:
            raise Resync(f"unexpected resumption of {subscription.topic}")
        self._outbox.on_response(subscription)
        if resumed.once:
            return self._complete_one_shot(subscription, resumed.index, is_fresh=resumed.fresh)
        subscription.resumes_to = resumed.index
        return self._make_live_if_caught_up(subscription)

    def ended(self, ended: Ended) -> TopicSubscription | None:
        """Removes a subscription that the server has cancelled, and returns it. Returns None if the topic is requested again instead."""
        subscription = self._by_number.get(ended.subscription)
        if subscription is None:
            return None
        if subscription.sent_to_lagging_server:
            self._postpone(subscription)
            return None
        is_outdated = isinstance(ended.error, UnknownToken)
        if isinstance(ended.error, PermissionDenied) and self._change_token(subscription, is_outdated=is_outdated):
            return None
        if isinstance(ended.error, Busy):
            self._evictor.record_refusal(subscription.topic, ended.error, self.clock())
        self._outbox.on_response(subscription)
        self._resuming_lists.discard(subscription)
        del self._by_number[subscription.number], self._topics[subscription.topic]
        self.changes += 1
        subscription.reset_stream_state()
        subscription.drop()
        return subscription

    def on_cache_notice(self, notice: KeptNotice) -> None:
        """Handles a notice in which the server confirms or invalidates cached responses. Its ``mark`` is the number of one response;
        ``ALL_MARKS`` invalidates all confirmations."""
        if notice.mark == ALL_MARKS:
            self.confirmations.start_round((*self._cache, *self._topics.values()))
            return
        refused = self.confirmations.on_notice(notice)
        if refused is not None and refused.topic.kind is TopicKind.ADDRESS and refused.topic not in self._topics:
            # The index of an address rises with every registration, so only a new response shows whether the address has changed.
            self._request(self._add(refused.topic, refused.last_used), once=True)

    def sweep(self, now: float) -> None:
        """Releases the topics that are idle."""
        self._missing_subscribed = 0
        self._evictor.sweep(now, self._idle_s)

    def _add(self, topic: Topic, now: float) -> TopicSubscription:
        """Returns the record of a topic. If the topic is not tracked yet, adds it, starting from its cached response if there is one."""
        subscription = self._topics.get(topic)
        if subscription is None:
            self._evictor.make_room()
            subscription = self._topics[topic] = self._cache.pop(topic) or TopicSubscription(topic, now)
            subscription.version, subscription.rejected_tokens = None, ()
            if subscription.view.history:
                subscription.ensure_full_view()
        return subscription

    def _request(self, subscription: TopicSubscription, *, once: bool) -> None:
        """Requests a topic from the server, instead of an earlier request."""
        self._unsubscribe(subscription)
        subscription.is_one_shot = once
        if not once:
            subscription.ensure_full_view()
            self.changes += 1
        if self._opened_seq is not None:
            self._outbox.add(subscription)

    def _change_token(self, subscription: TopicSubscription, *, is_outdated: bool) -> bool:
        """Requests a topic again with another token that has the same visible set. Returns False if there is no such token.

        Readers share a topic, and must not fail because of the token that happened to be used for it. ``is_outdated`` means that this token
        was deleted or changed, which this process may not know yet. Any other refusal applies equally to all tokens with the same visible
        set.
        """
        if is_outdated:
            subscription.rejected_tokens += (subscription.token,)
        if self.token_of(subscription.topic, subscription.rejected_tokens) in ("", subscription.token):
            return False
        reloads_at = subscription.reload_started_at if subscription.live_seq is None else self.clock()
        self._request(subscription, once=subscription.is_one_shot)
        subscription.reload_started_at = reloads_at
        return True

    def _subscribe(self, subscription: TopicSubscription) -> Subscribe:
        """Gives the topic a number on the stream, and returns its request."""
        self._last_number += 1
        subscription.number, subscription.subscribed_seq = self._last_number, next(self._sequence)
        self._by_number[self._last_number] = subscription
        view = subscription.view
        has_state = subscription.loaded or subscription.cached_at is not None
        subscription.may_resume = has_state and view.history == self.history.name and view.index > 0
        index, cluster_id = (view.index, self.cluster_id) if subscription.may_resume else (0, "")
        token = subscription.token = self.token_of(subscription.topic, subscription.rejected_tokens)
        once, may_share = subscription.is_one_shot, subscription.may_share and bool(subscription.topic.visible_set)
        subscription.may_share, subscription.sent_to_lagging_server = True, once and self.history.unconfirmed_index > 0
        limit = 0 if subscription.loaded else self._evictor.view_bytes
        # A lagging server gets only stale one-shot reads, because only a barrier reveals whether its log was rolled back.
        if not once or subscription.sent_to_lagging_server:
            subscription.consistency = Consistency.STALE
        return Subscribe(
            subscription.number,
            subscription.topic,
            index,
            cluster_id,
            token,
            subscription.visible_set,
            once,
            may_share,
            limit,
            subscription.consistency,
            self.confirmations.mark_of(subscription) if once else 0,
        )

    def _drop(self, subscription: TopicSubscription) -> None:
        """Releases and empties a topic whose token no longer has the topic's visible set. Its readers must look up their permissions
        again."""
        subscription.invalidate()
        self._release(subscription)
        subscription.drop()
        self.dropped.append(subscription)

    def _make_live_if_caught_up(self, subscription: TopicSubscription) -> TopicSubscription | None:
        """Makes a resumed topic live when its view has reached the index in ``Resumed``. The deltas may arrive before or after
        ``Resumed``."""
        if subscription.resumes_to is None or subscription.view.index < subscription.resumes_to:
            return None
        subscription.resumes_to = None
        if not subscription.loaded:  # it has resumed from a cached response
            subscription.loaded, subscription.cached_at = True, None
            self.changes += 1
        return self._make_live(subscription)

    def _make_live(self, subscription: TopicSubscription) -> TopicSubscription:
        subscription.live_seq, subscription.is_one_shot, subscription.rejected_tokens = next(self._sequence), False, ()
        subscription.sent_to_lagging_server = False
        self.confirmations.confirm(subscription)
        if subscription.reload_started_at is not None:  # it has resumed with another token; stale reads may have waited for that
            subscription.reload_started_at = None
            subscription.view.notify_listeners()
        self._resuming_lists.discard(subscription)
        return subscription

    def _complete_one_shot(self, subscription: TopicSubscription, index: int, *, is_fresh: bool) -> TopicSubscription | None:
        """Completes a one-shot read, and caches its view. ``index`` is the index of the response. Returns None if the read must be sent
        again."""
        if not subscription.is_one_shot:
            raise Resync(f"unexpected one-shot response for {subscription.topic}")
        if subscription.sent_to_lagging_server and not (self.history.unconfirmed_index and len(subscription.view)):
            self._postpone(subscription)
            return None
        del self._by_number[subscription.number], self._topics[subscription.topic]
        if not subscription.sent_to_lagging_server:
            subscription.response_seq, subscription.cached_at = subscription.subscribed_seq, subscription.last_used
            subscription.response_consistency = subscription.consistency if is_fresh else Consistency.STALE
        elif index == subscription.view.index:
            subscription.cached_at = subscription.last_used
        if subscription.topic.kind not in NAMED:  # a session is cached only to count its reads
            subscription.cached_at = None
        subscription.reset_stream_state()
        self.confirmations.confirm(subscription)
        self._cache.deduplicate(subscription)
        self._cache.put(subscription)
        return subscription

    def _postpone(self, subscription: TopicSubscription) -> None:
        """Withdraws a request, and sends it again when the server no longer lags."""
        self._unsubscribe(subscription)
        self._outbox.postpone(subscription)

    def _is_unread(self, subscription: TopicSubscription) -> bool:
        """Whether a topic has not been used lately, and nothing depends on it."""
        return not subscription.pins and self.clock() - subscription.last_used >= UNREAD_S

    def _refuse(self, subscription: TopicSubscription, error: Busy) -> None:
        self._evictor.record_refusal(subscription.topic, error, self.clock())
        subscription.refusal = error
        self._withdraw(subscription)
        self.dropped.append(subscription)

    def _withdraw(self, subscription: TopicSubscription) -> None:
        """Releases a topic although it may be pinned. The entries stay, so that a reader that already has the view does not find it
        empty."""
        subscription.invalidate()
        self._release(subscription)
        subscription.view.notify_listeners()

    def _release(self, subscription: TopicSubscription) -> None:
        """Unsubscribes from a topic, and moves it to the cache if it is a service or node."""
        del self._topics[subscription.topic]
        self.changes += 1
        if subscription.live_seq is not None:
            self.confirmations.confirm(subscription)
        self._unsubscribe(subscription)
        if subscription.loaded:
            subscription.loaded, subscription.cached_at, subscription.one_shot_count = False, subscription.last_used, 0
            if subscription.topic.kind in NAMED:
                self.confirmations.on_released(subscription)
        if subscription.cached_at is not None and subscription.topic.kind in NAMED:
            self._cache.put(subscription)

    def _unsubscribe(self, subscription: TopicSubscription) -> None:
        self._outbox.withdraw(subscription)
        self._resuming_lists.discard(subscription)
        if subscription.number:
            del self._by_number[subscription.number]
        subscription.reset_stream_state()
