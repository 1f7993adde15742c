"""Implements CatalogStreamService: the long-lived Write and Watch streams from agents to this server.

Each stream starts with an exchange of *Hello* messages. The client of a Watch stream, the *watcher*, can then send:

- A subscription to a topic, such as one service. The server sends a snapshot and then deltas, from which the watcher maintains a view.
- A one-shot read of a service or node (``once``), which creates no subscription. The watcher may cache the response under a number
  (``mark``), and check it later with ``Keep``.
- A *barrier*, which the server confirms once it has sent every change that was acknowledged before the request.
- A *receipt* for a snapshot part (flow control), the tokens whose permissions it watches, or its *pace*: the longest time between
  heartbeats.

The server's heartbeats (``Contact``, or "reports") say how fresh it is. A *log position* (``place``) is an index with a stamp that reveals
a rollback of the log. A token's *visible set* identifies what it may see. ``watch_stream`` decides what a Watch stream sends, and in which
order. ``read_rounds`` decides when a barrier is reached.
"""

import asyncio
import logging
import math
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Sequence
from contextlib import aclosing, suppress
from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from rostra.catalog import metrics
from rostra.catalog.admission.heartbeats import Heartbeats
from rostra.catalog.cluster.member_tracker import MemberTracker
from rostra.catalog.federation.datacenters import RemoteMethod
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.streams.backlog import RESPONSE_OVERHEAD_BYTES
from rostra.catalog.streams.key_subscription_queue import KeySubscriptionQueue
from rostra.catalog.streams.member_claims import check_members
from rostra.catalog.streams.messages import (
    check_datacenter,
    consistency_of,
    detached_copy,
    first_message,
    in_batches,
    responses_for,
    topic_of,
    unbatched_requests,
)
from rostra.catalog.streams.one_shot_reads import OneShotReads
from rostra.catalog.streams.pending_streams import PendingStreams
from rostra.catalog.streams.reports import ReportScheduler
from rostra.catalog.streams.results import StreamResults
from rostra.catalog.streams.topic_lists import TopicLists
from rostra.catalog.streams.watch_stream import SendPart
from rostra.catalog.streams.watcher import Watcher
from rostra.catalog.streams.writes import StreamWrites
from rostra.catalog.topics.publisher import Feed
from rostra.catalog.topics.view_sizes import check_view_fits
from rostra.common.access.caller import Caller
from rostra.common.access.levels import Level, Resource
from rostra.common.loop.stream_tasks import StreamTasks
from rostra.common.loop.time_slices import TimeSlice, TurnLimit, in_slices
from rostra.common.model.access import ANONYMOUS_SECRET, digest
from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.keys import key_bytes, rule_name
from rostra.common.model.log_position import LogPosition, Relation
from rostra.common.model.members import MemberStatus
from rostra.common.model.secret import bounded_secret
from rostra.common.model.servers import Datacenter
from rostra.common.model.topics import KEYS_AND_SESSIONS, Topic, TopicKind, prefix_and_separator, token_topic
from rostra.common.rpc.caller import SENDER, TOKEN
from rostra.common.rpc.hello import check_hello, describe, make_hello, may_be_too_old, may_run_local
from rostra.errors import BadRequest, Busy, NotReady, NotServed, PermissionDenied, Resync, RostraError, UnknownToken
from rostra.v1 import catalog_pb2, catalog_stream_pb2, catalog_stream_pb2_grpc, common_pb2
from rostra.v1.catalog_stream_pb2_grpc import CatalogStreamServiceStub
from rostra.version import is_too_old, too_old_message

log = logging.getLogger("rostra.catalog")

MAX_BARRIERS: Final = 64
"""The maximum number of pending barriers on one stream. A further one fails with ``Busy``."""
MAX_RESPONSE_BYTES: Final = 2 * 1024 * 1024
"""The maximum size of the unsent responses to one-shot reads on one stream. Further reads become subscriptions, which need no copy while
they wait."""
MAX_WAITING_BYTES: Final = 2 * 1024 * 1024
"""The maximum memory of the one-shot reads on one stream that wait for a fresh state. Further reads get a stale response."""
MAX_WAKES_PER_TURN: Final = 16
"""The maximum number of stream senders that are woken in one iteration of the event loop. One change may affect thousands of streams, and
Raft shares the loop and gRPC's queue with them."""
LEADER_CONFIRM_TIMEOUT_S: Final = 0.8
"""How long a new stream waits for confirmation by the leader. The client waits one second for the Hello."""
WARN_EVERY_S: Final = 60.0
"""The shortest time between two warnings about agents that are too old. Each such agent retries several times a second."""

_AGENT_ROLES: Final = ("gateway", "dns", "local")
_KEY_KINDS: Final = frozenset(kind.value for kind in KEYS_AND_SESSIONS)


class CatalogStreamServicer(catalog_stream_pb2_grpc.CatalogStreamServiceServicer):
    """Serves CatalogStreamService.

    The catalog role calls ``report_to_all``, ``send_due_reports``, ``report_to_waiting``, ``announce_datacenters`` and ``close_watches``.
    ``connectivity_problem`` returns why clients should use another server because this catalog cannot reach consensus, or an empty string.
    """

    def __init__(self, parts: CatalogParts, members: MemberTracker, connectivity_problem: Callable[[Contact], str]) -> None:
        self._members = members
        self._connectivity_problem = connectivity_problem
        self._parts = parts
        self._identity = parts.identity
        self._access = parts.access
        self._tokens = parts.tokens
        self._token_watches = parts.token_watches
        self._driver = parts.driver
        self._reads = parts.reads
        self._writes = StreamWrites(parts)
        self._leadership = parts.leadership
        self._datacenters = parts.datacenters
        self.lists = TopicLists(parts)
        self.one_shot_reads = OneShotReads(parts)
        self._watches: set[Watcher] = set()
        self._own_local_watches: set[Watcher] = set()
        """Those from the process that runs the local role of this server."""
        self._watches_by_id: dict[int, Watcher] = {}
        """The Watch streams by the ID that their client chose, with which its Write stream and ``GetBarrier`` refer to them."""
        self._was_fresh = False
        """Whether this server has caught up with the leader at least once."""
        self._warned_at = -math.inf
        self._wakes = TurnLimit(MAX_WAKES_PER_TURN)
        self._key_turns = TurnLimit(1)
        """Lets the queued key subscriptions of all streams share one time slice in each iteration of the event loop."""
        self._datacenter_list = catalog_stream_pb2.DatacenterList()
        self.heartbeats = Heartbeats(parts)
        """The heartbeats that this server receives from replicas: DNS and gateway processes without a node."""
        self.reports = ReportScheduler()
        """Schedules the heartbeats that this server sends to watchers."""
        self.has_pending_barriers = asyncio.Event()
        """Set while some stream may have a pending barrier, so that ``report_to_waiting`` must be called."""
        self.pending_streams = PendingStreams()
        """The queue in which new Watch streams wait, so that many agents that fail over together are accepted one at a time."""

    @property
    def watch_count(self) -> int:
        return len(self._watches)

    @property
    def has_own_local(self) -> bool:
        """Whether the local role of this server has a Watch stream to this catalog."""
        return bool(self._own_local_watches)

    def report_to_all(self) -> None:
        """Sends a heartbeat with this server's freshness on every Watch stream."""
        self.reports.report_all(self._contact())

    def send_due_reports(self) -> None:
        """Sends a heartbeat on the streams whose regular one is due."""
        self.reports.report_due(self._contact(), asyncio.get_running_loop().time())

    def report_to_waiting(self) -> None:
        """Sends a heartbeat on the streams with a pending barrier, so that their clients know that this server is alive."""
        self.has_pending_barriers.clear()
        for watch in self._watches:
            if watch.pending_barriers:
                self.has_pending_barriers.set()
                watch.report_recipient.report(self._contact())
                self._wakes.run_now(watch.changed.set)

    def announce_datacenters(self, datacenters: Sequence[Datacenter]) -> None:
        """Sends a new list of datacenters on the Watch streams that have requested it."""
        self._datacenter_list = catalog_stream_pb2.DatacenterList(
            known=[
                catalog_pb2.Datacenter(name=each.name, servers=each.servers, link_id=each.link_id, link_state=each.link_state)
                for each in datacenters
            ]
        )
        contact = self._contact()
        for watch in self._watches:
            if watch.wants_datacenters:
                watch.report_recipient.report(contact)

    def close_watches(self, error: RostraError) -> None:
        """Closes every Watch stream with this error."""
        for watch in self._watches:
            watch.end(error)

    async def Write(self, request_iterator: Any, context: Any) -> AsyncIterator[catalog_stream_pb2.WriteResponse]:
        opening = await first_message(request_iterator)
        self._refuse_old_agent(opening.hello, has_fields=opening.takes_progress)
        if self._datacenters.is_remote(opening.hello.datacenter):
            responses = self._forward_to_datacenter(lambda channel: CatalogStreamServiceStub(channel).Write, opening, request_iterator)
            async with aclosing(responses):
                async for reply in responses:
                    yield reply
            return
        check_hello(opening.hello, self._driver.cluster_id)
        yield catalog_stream_pb2.WriteResponse(hello=self._hello())
        SENDER.set((opening.hello.node.name, opening.hello.node.id))
        results = StreamResults(self._writes.abandon)
        try:
            async with StreamTasks() as stream_tasks:
                stream_tasks.start(self._writes.consume(request_iterator, results, stream_tasks), "catalog: write stream")
                while (batch := await results.take()) is not None:
                    response = catalog_stream_pb2.WriteResponse()
                    response.results.results.extend(batch)
                    self._report_progress(opening, response.results)
                    yield response
        finally:
            results.abandon()

    async def Watch(self, request_iterator: Any, context: Any) -> AsyncIterator[catalog_stream_pb2.WatchResponse]:
        opening = await first_message(request_iterator)
        self._refuse_old_agent(opening.hello, has_fields=bool(opening.packed_layout))
        if self._datacenters.is_remote(opening.hello.datacenter):
            responses = self._forward_to_datacenter(lambda channel: CatalogStreamServiceStub(channel).Watch, opening, request_iterator)
            async with aclosing(responses):
                async for response in responses:
                    yield response
            return
        if opening.may_wait:
            await self.pending_streams.enter()
        if refusal := self._access.refusal:
            if opening.hello.access:  # a watcher that states no ACL mode would mistake the Hello for acceptance
                yield catalog_stream_pb2.WatchResponse(hello=self._hello())
            raise NotServed(refusal)
        if not self._driver.is_caught_up(self._leadership.commit_index):
            raise NotReady("the catalog has not caught up with the Raft log yet") if self._contact().known_leader else self._reads.failure()
        check_hello(opening.hello, self._driver.cluster_id)
        watch = Watcher(opening, self._wakes, self._token_watches)
        hello_response = await self._hello_response(opening, watch)
        # Without these flags, an agent of 0.12 would not use the features.
        hello_response.batches = hello_response.watches_tokens = hello_response.fresh_answers = True
        hello_response.tells_changes = hello_response.finds_addresses = hello_response.marks_merged_deltas = True
        self._add_datacenters(watch, hello_response)
        yield hello_response
        if self._access.refusal:  # access was refused in the meantime
            raise NotServed(self._access.refusal)
        self._watches.add(watch)
        if may_run_local(opening.hello, self._identity):
            self._own_local_watches.add(watch)
        if opening.watch_id:
            self._watches_by_id[opening.watch_id] = watch
        metrics.WATCHES.set(len(self._watches))
        self.reports.add(watch.report_recipient, self._contact())
        complete_contact = partial(self._add_datacenters, watch)
        try:
            async with StreamTasks() as stream_tasks:
                stream_tasks.start(self._handle_watch_requests(request_iterator, watch, stream_tasks), "catalog: watch stream")
                while not watch.done:
                    watch.changed.clear()
                    # otherwise a long snapshot to an in-process client would fill its whole queue without yielding to the loop
                    time_slice = TimeSlice()
                    while sends := watch.turn():
                        while watch.outbox.grown_topics:
                            self._driver.publications.update_size(watch.outbox.grown_topics.pop())
                        position = self._advance_position(watch)
                        if watch.error is not None:
                            break
                        messages = (
                            message
                            for number, send in enumerate(sends)
                            for message in responses_for(send, None if number else position, self._driver.state.stamp_of, complete_contact)
                        )
                        for message in in_batches(messages) if opening.batches and len(sends) > 1 else messages:
                            yield message
                        if time_slice.is_over():
                            await time_slice.next()
                    await watch.changed.wait()
            if watch.error is not None:
                raise watch.error
        finally:
            self._watches.discard(watch)
            self._own_local_watches.discard(watch)
            self.reports.remove(watch.report_recipient)
            if self._watches_by_id.get(opening.watch_id) is watch:
                del self._watches_by_id[opening.watch_id]
            metrics.WATCHES.set(len(self._watches))
            self._driver.publications.kept_responses.close(watch.client_cache)
            watch.close()

    async def GetBarrier(self, request: catalog_stream_pb2.GetBarrierRequest, context: Any) -> catalog_stream_pb2.GetBarrierResponse:
        """Returns the result of a barrier without waiting. The index is 0 if the client must send the barrier on its Watch stream
        instead."""
        watch = self._watches_by_id.get(request.watch_id)
        if watch is None or not watch.is_quiet:
            return catalog_stream_pb2.GetBarrierResponse()
        index = self._driver.catalog_index(self._reads.fresh_index_now(consistency_of(request)))
        return catalog_stream_pb2.GetBarrierResponse(index=index, sent=watch.outbox.sent)

    async def CheckMembers(self, request: catalog_stream_pb2.CheckMembersRequest, context: Any) -> catalog_stream_pb2.CheckMembersResponse:
        return await check_members(self._parts, request.claims, LEADER_CONFIRM_TIMEOUT_S)

    async def TrackReplicas(
        self, request: catalog_stream_pb2.TrackReplicasRequest, context: Any
    ) -> catalog_stream_pb2.TrackReplicasResponse:
        return self.heartbeats.track(request)

    def ListTopic(self, request: catalog_stream_pb2.ListTopicRequest, context: Any) -> AsyncIterator[catalog_stream_pb2.ListTopicResponse]:
        return self.lists.ListTopic(request, context)

    def _refuse_old_agent(self, hello: common_pb2.Hello, *, has_fields: bool) -> None:
        """Raises ``NotServed`` if the opening or gossip shows that the sender is an agent older than 0.12. ``has_fields`` is whether the
        opening has what the agents of 0.12 always set. Other clients need not set it."""
        if not (may_be_too_old(hello) and hello.role in _AGENT_ROLES):
            return
        members = (each for each in self._members.named(hello.node.name) if each.tags.get("id") == hello.node.id)
        if not has_fields or any(each.status is MemberStatus.ALIVE and is_too_old(each.tags.get("build", "")) for each in members):
            reason = too_old_message(f"the {describe(hello):.200}")
            if (now := asyncio.get_running_loop().time()) - self._warned_at >= WARN_EVERY_S:
                self._warned_at = now
                log.warning("refusing an agent", extra={"reason": reason})
            raise NotServed(reason)

    def _report_progress(self, opening: catalog_stream_pb2.WriteRequest, message: catalog_stream_pb2.WriteResults) -> None:
        """Lets the client know when its views include these writes.

        If its Watch stream has nothing left to send, the results say so (``progress``). Otherwise an unrequested barrier response is sent
        on the Watch stream.
        """
        watch, index = self._watches_by_id.get(opening.watch_id), 0
        if watch is None:
            return
        for result in message.results:
            result.watch_told, index = result.index > 0, max(index, result.index)
        if (
            index
            and opening.takes_progress
            and watch.is_quiet
            and not watch.done
            and (position := self._advance_position(watch)) is not None
        ):
            progress = message.progress
            progress.sent, progress.index, progress.place.index, progress.place.stamp = (
                watch.outbox.sent,
                index,
                position.index,
                position.stamp,
            )
        elif index:
            watch.outbox.send_progress(index)
            self._wakes.run_now(watch.changed.set)

    async def _hello_response(self, opening: catalog_stream_pb2.WatchRequest, watch: Watcher) -> catalog_stream_pb2.WatchResponse:
        """Returns the server's Hello, with the relation of the watcher's last log position to this server's log.

        The log has that position (``SAME``), has not reached it (``AHEAD``), no longer has the entry (``UNKNOWN``), or has a different
        entry (``OTHER``). In the last case, waits for the leader first, because only the leader can determine which of them is outdated.
        """
        if not opening.HasField("place"):
            return catalog_stream_pb2.WatchResponse(hello=self._hello())
        position = LogPosition(opening.place.index, opening.place.stamp)
        if self._driver.state.relation(position) is Relation.OTHER:
            await self._reads.wait_until_fresh(Consistency.CONSISTENT, LEADER_CONFIRM_TIMEOUT_S)
        relation = self._driver.state.relation(position)
        watch.position = position if relation is Relation.AHEAD else self._driver.state.position
        return catalog_stream_pb2.WatchResponse(hello=self._hello(), relation=catalog_stream_pb2.PlaceRelation.ValueType(relation.value))

    def _add_datacenters(self, watch: Watcher, response: catalog_stream_pb2.WatchResponse) -> None:
        """Adds the list of datacenters, if the watcher wants it and lacks the current one."""
        if watch.wants_datacenters and watch.datacenters is not self._datacenter_list:
            watch.datacenters = self._datacenter_list
            response.datacenters.SetInParent()
            response.datacenters.MergeFrom(self._datacenter_list)

    def _advance_position(self, watch: Watcher) -> LogPosition | None:
        """Advances the watcher's log position, and returns it for the next messages. Returns None if no position is to be sent.

        Closes the stream if this server's state may come from a different log than the watcher's views. The handshake of the next stream
        then resolves the conflict.
        """
        if watch.position is None:
            return None
        state = self._driver.state
        relation = state.relation(watch.position)
        if relation is Relation.SAME:
            watch.position = state.position
            return watch.position
        if relation is not Relation.AHEAD:
            watch.end(Resync("the cached data may be from a different Raft log than the catalog's"))
        return None

    async def _handle_watch_requests(self, requests: Any, watch: Watcher, stream_tasks: StreamTasks) -> None:
        key_queue = KeySubscriptionQueue(self._key_turns)
        try:
            async for request, is_in_batch in unbatched_requests(requests):
                match request.WhichOneof("content"):
                    case "subscribe" if is_in_batch and watch.has_prompt_barriers and request.subscribe.topic.kind in _KEY_KINDS:
                        watch.pending_subscriptions.add(request.subscribe.subscription)
                        await key_queue.add(partial(self._subscribe_from_queue, watch, request.subscribe, stream_tasks))
                    case "subscribe" if request.subscribe.consistency and request.subscribe.once:
                        self._read_when_fresh(watch, request.subscribe, stream_tasks)
                    case "subscribe":
                        self._subscribe(watch, request.subscribe, stream_tasks)
                    case "unsubscribe":
                        watch.untrack(request.unsubscribe.subscription)
                        watch.outbox.unsubscribe(request.unsubscribe.subscription)
                    case "keep":
                        self._handle_keep(watch, request.keep)
                    case "tokens":
                        watch.handle_watch_tokens(request.tokens)
                    case "barrier":
                        self._start_barrier(watch, request.barrier, stream_tasks)
                    case "receipt":
                        watch.outbox.handle_receipt(request.receipt)
                    case "pace":
                        self.reports.set_max_interval(watch.report_recipient, request.pace.longest_ms, self._contact)
                    case _:
                        pass  # content of a newer version
                self._wakes.run_now(watch.changed.set)
                watch.backlog.add_response(request.ByteSize())  # an error response may retain its whole request
                if watch.backlog.is_full:
                    watch.changed.set()
                    await watch.backlog.wait_for_room()
        finally:
            watch.end(None)

    def _subscribe_from_queue(self, watch: Watcher, request: catalog_stream_pb2.Subscribe, stream_tasks: StreamTasks) -> None:
        if request.subscription in watch.pending_subscriptions:
            watch.pending_subscriptions.discard(request.subscription)
            self._subscribe(watch, request, stream_tasks)
            self._wakes.run_now(watch.changed.set)

    def _handle_keep(self, watch: Watcher, request: catalog_stream_pb2.Keep) -> None:
        """Handles ``Keep``, with which a watcher checks whether a cached one-shot response is still current."""
        try:
            if not request.mark:
                raise BadRequest("keep.mark must not be 0", field="keep.mark")
            self.one_shot_reads.confirm(watch.client_cache, request.mark, topic_of(request.topic), request.index)
        except RostraError as error:
            watch.end(error)

    def _read_when_fresh(self, watch: Watcher, request: catalog_stream_pb2.Subscribe, stream_tasks: StreamTasks) -> None:
        """Serves a one-shot read once the state is as fresh as it requires. Under a leader lease, that is immediately."""
        try:
            consistency = consistency_of(request)
        except BadRequest as error:
            watch.outbox.refuse(request.subscription, error)
            return
        is_fresh = self._reads.fresh_index_now(consistency) > 0
        if is_fresh or watch.waiting_bytes >= MAX_WAITING_BYTES:
            self._subscribe(watch, request, stream_tasks, is_fresh=is_fresh)
            return
        if consistency not in watch.batched_reads:
            watch.batched_reads[consistency] = []
            stream_tasks.start(self._serve_batched_reads(watch, consistency, stream_tasks), "catalog: batched reads")
        watch.batched_reads[consistency].append(detached_copy(request))
        watch.waiting_bytes += RESPONSE_OVERHEAD_BYTES + request.ByteSize()
        watch.pending_subscriptions.add(request.subscription)

    async def _serve_batched_reads(self, watch: Watcher, consistency: Consistency, stream_tasks: StreamTasks) -> None:
        """Waits for a fresh state, and serves the batched one-shot reads. Reads that arrive during the wait form the next batch."""
        requests, is_fresh = watch.batched_reads.pop(consistency), False
        with suppress(RostraError):  # the watcher learns the cause from a barrier
            await self._reads.wait_until_fresh(consistency)
            is_fresh = True
            self._mark_caught_up()
        async for request in in_slices(requests):
            watch.waiting_bytes -= RESPONSE_OVERHEAD_BYTES + request.ByteSize()
            if request.subscription in watch.pending_subscriptions:
                watch.pending_subscriptions.discard(request.subscription)
                self._subscribe(watch, request, stream_tasks, is_fresh=is_fresh)
        self._wakes.run_now(watch.changed.set)

    def _subscribe(
        self, watch: Watcher, request: catalog_stream_pb2.Subscribe, stream_tasks: StreamTasks, *, is_fresh: bool = False
    ) -> None:
        # Validates the request and resolves its token. One-shot reads take this path too.
        secret = bounded_secret(request.token or TOKEN.get() or ANONYMOUS_SECRET)
        try:
            check_datacenter(request.datacenter, self._identity.datacenter)
            topic = topic_of(request.topic)
            # A named ACCESS topic has the permissions of one token, and only that token may watch it.
            if topic.kind is TopicKind.ACCESS and topic.name and topic != token_topic(digest(secret)):
                raise UnknownToken()
        except RostraError as error:
            watch.outbox.refuse(request.subscription, error)
            return
        caller = self._access.caller_now(secret)
        if caller is None:
            watch.pending_subscriptions.add(request.subscription)
            later = self._subscribe_later(watch, detached_copy(request), topic, secret)
            watch.backlog.add_task(stream_tasks.start(later, "catalog: subscription with an unknown token"), request.ByteSize())
        else:
            self._serve_authorized(watch, request, topic, secret, caller, is_fresh=is_fresh)

    async def _subscribe_later(self, watch: Watcher, request: catalog_stream_pb2.Subscribe, topic: Topic, secret: str) -> None:
        """Subscribes with a token that this server does not know, and that may have just been created."""
        try:
            caller: Caller | None = await self._access.caller(secret)
        except PermissionDenied as error:
            if topic != token_topic(digest(secret)):
                watch.refuse(request.subscription, error)
                return
            caller = None  # the token's own topic then reports that it has no permissions
        except RostraError as error:
            watch.refuse(request.subscription, error)
            return
        if request.subscription in watch.pending_subscriptions:
            watch.pending_subscriptions.discard(request.subscription)
            self._serve_authorized(watch, request, topic, secret, caller)

    def _serve_authorized(
        self,
        watch: Watcher,
        request: catalog_stream_pb2.Subscribe,
        topic: Topic,
        secret: str,
        caller: Caller | None,
        *,
        is_fresh: bool = False,
    ) -> None:
        """Serves a request whose token is resolved: as a one-shot read if requested and possible, otherwise as a subscription."""
        resumes = bool(request.resume_index) and request.resume_cluster_id == self._driver.cluster_id
        if request.once and caller is not None and watch.outbox.response_bytes < MAX_RESPONSE_BYTES:
            response = self.one_shot_reads.respond(request, topic, caller, resumes=resumes, may_pack=watch.reads_packed, is_fresh=is_fresh)
            if response is not None:
                watch.outbox.enqueue(response)
                if request.mark:
                    index = response.part.index if isinstance(response, SendPart) else request.resume_index
                    self.one_shot_reads.remember(
                        watch.client_cache, request.mark, topic, max(index, request.resume_index if resumes else 0)
                    )
                return
        publisher: Feed
        if topic.kind is TopicKind.ACCESS and topic.name:
            publisher = self._tokens.open(digest(secret))
        else:
            try:
                check_view_fits(self._driver.state.store, topic, caller, request.max_bytes)
                publisher = self._publisher(topic, caller)
            except (PermissionDenied, Busy) as error:
                watch.outbox.refuse(request.subscription, error)
                return
            if self._access.is_on:
                watch.track_token(request.subscription, topic, secret, self._tokens.open(digest(secret)), self._reauthorize)
        resumes = resumes and request.visible_set == publisher.topic.visible_set
        if not watch.outbox.subscribe(
            request.subscription, publisher, request.resume_index if resumes else None, may_share=request.may_share
        ):
            watch.untrack(request.subscription)

    def _publisher(self, topic: Topic, caller: Caller | None) -> Feed:
        """Returns the publisher of what the caller may see. Raises ``PermissionDenied`` if it may not list the keys with a prefix."""
        assert caller is not None, "only the topic of a token needs no valid one"
        if topic.kind in (TopicKind.KEYS, TopicKind.KEY_NAMES) and self._access.key_list_policy:
            caller.require(Resource.KEY, Level.LIST, rule_name(key_bytes(prefix_and_separator(topic)[0])))
        return self._driver.publications.open(topic, caller if self._access.is_on else None)

    def _reauthorize(self, watch: Watcher, secret: str) -> None:
        """Re-evaluates what the subscriptions with this token may see, after its permissions changed."""
        caller = self._access.caller_now(secret)
        for number, topic in watch.subscriptions_with_token(secret):
            try:
                if caller is None:
                    raise UnknownToken()
                watch.outbox.replace(number, self._publisher(topic, caller))
            except (PermissionDenied, Busy) as error:
                watch.untrack(number)
                watch.outbox.end(number, error)

    def _start_barrier(self, watch: Watcher, request: catalog_stream_pb2.Barrier, stream_tasks: StreamTasks) -> None:
        try:
            consistency = consistency_of(request)
        except BadRequest as error:
            watch.outbox.respond_to_barrier(request.barrier, 0, error)
            return
        read_index = self._driver.applied.index if consistency is Consistency.STALE else self._reads.local_read_index(consistency)
        if 0 < read_index <= self._driver.applied.index:
            watch.outbox.respond_to_barrier(request.barrier, self._driver.catalog_index(read_index))
            return
        if watch.pending_barriers >= MAX_BARRIERS:
            watch.outbox.respond_to_barrier(
                request.barrier, 0, Busy(f"too many pending read barriers on this stream (limit: {MAX_BARRIERS})")
            )
            return
        watch.pending_barriers += 1
        self.has_pending_barriers.set()
        stream_tasks.start(self._complete_barrier(watch, request, consistency, read_index), "catalog: barrier")

    async def _complete_barrier(
        self, watch: Watcher, request: catalog_stream_pb2.Barrier, consistency: Consistency, read_index: int
    ) -> None:
        """Responds to a barrier once the state is fresh enough. ``read_index`` is the Raft read index if it is already known, otherwise
        0."""
        try:
            index = await self._reads.wait_until_fresh(consistency, request.timeout_ms / 1000 or None, read_index)
        except RostraError as error:
            watch.outbox.respond_to_barrier(request.barrier, self._driver.state.applied_index, error)
        else:
            watch.outbox.respond_to_barrier(request.barrier, self._driver.catalog_index(index))
            self._mark_caught_up()
        finally:
            watch.pending_barriers -= 1
            self._wakes.run_now(watch.changed.set)

    def _mark_caught_up(self) -> None:
        """Announces on all streams that this server has caught up with the leader for the first time."""
        if not self._was_fresh:
            self._was_fresh = True
            self.report_to_all()

    def _forward_to_datacenter(self, method: RemoteMethod, opening: Any, requests: Any) -> AsyncGenerator[Any]:
        return self._datacenters.forward_stream(method, opening.hello.datacenter, opening, requests)

    def _hello(self) -> common_pb2.Hello:
        hello = make_hello(self._identity, "catalog", self._driver.cluster_id, access=self._access.mode)
        hello.access_refusal = self._access.refusal
        return hello

    def _contact(self) -> Contact:
        """Returns the heartbeat: this server's leader, its lag, and the reason, if any, why it cannot serve barriers."""
        contact = self._leadership.contact(self._driver.state.applied_index)
        unavailable_reason = self._reads.local_problem() or self._connectivity_problem(contact)
        return replace(
            contact,
            caught_up=self._was_fresh,
            barrier_problem=unavailable_reason,
            consensus_process=self._reads.consensus_process,
            small_lists=self.lists.small_lists(),
        )


ANOTHER_CLUSTER: Final = "the catalog now belongs to another cluster, or its Raft log was rolled back"


def cluster_changed_error() -> Resync:
    """Returns the error that closes the Watch streams when consensus belongs to another cluster now, or its log was rolled back."""
    return Resync(ANOTHER_CLUSTER)
