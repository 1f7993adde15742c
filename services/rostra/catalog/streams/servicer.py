"""CatalogStreamService: writes and watches over long-lived streams. Converts between proto and domain types.
``watch_stream`` decides what a Watch stream sends, and in which order. ``read_rounds`` decides when a barrier is reached."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterable, Iterator, Sequence
from contextlib import aclosing
from functools import partial
from typing import Any, Final, TypeVar

from msgspec import Struct
from msgspec.structs import replace

from rostra.catalog import metrics
from rostra.catalog.core.results import CommandOutcome
from rostra.catalog.driver.command_writer import Waiter
from rostra.catalog.driver.publisher import Feed
from rostra.catalog.serving.audit_log import StreamRecording
from rostra.catalog.serving.datacenters import RemoteMethod
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.serving.token_topics import TokenPublisher
from rostra.catalog.serving.token_watches import SendTokens, StreamTokens, TokenWatches
from rostra.catalog.serving.write_service import ClientWrites
from rostra.catalog.streams.backlog import Backlog
from rostra.catalog.streams.key_line import KeyLine
from rostra.catalog.streams.newcomers import Newcomers
from rostra.catalog.streams.older_watchers import OlderWatchers
from rostra.catalog.streams.questions import Questions
from rostra.catalog.streams.reports import Listener, Reports
from rostra.catalog.streams.results import StreamResults, StreamWrite
from rostra.catalog.streams.watch_stream import Send, SendContact, SendDelta, SendEnded, SendPart, SendReached, SendResumed, WatchState
from rostra.common.access.caller import UNKNOWN_TOKEN, Caller
from rostra.common.access.levels import Level, Resource
from rostra.common.model.access import ANONYMOUS_SECRET, digest
from rostra.common.model.authors import client_author
from rostra.common.model.catalog import RestorePart
from rostra.common.model.changes import Command
from rostra.common.model.commands import command_from_proto
from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.history import Place, Relation
from rostra.common.model.keys import key_bytes, rule_name
from rostra.common.model.proto import topic_from_proto
from rostra.common.model.secret import bounded_secret
from rostra.common.model.servers import Datacenter
from rostra.common.model.topics import KEY_KINDS, KEYS_AND_SESSIONS, Topic, TopicKind, prefix_and_separator, token_topic
from rostra.common.role_clients.streams import in_groups
from rostra.common.rpc.caller import SENDER, TOKEN
from rostra.common.rpc.hello import check_hello, make_hello
from rostra.common.rpc.rated_methods import admit_write
from rostra.common.rpc.request_lists import count_lists, is_long_write
from rostra.common.rpc.status import detail_from_error
from rostra.common.rpc.stream_tasks import StreamTasks
from rostra.common.rpc.time_slices import TimeSlice, TurnLimit, begin_request
from rostra.common.telemetry.clock_check import clock_for_clients_ms
from rostra.common.tracing.steps import STEP, begin, kind_of
from rostra.common.tracing.traces import bounded
from rostra.errors import BadRequest, Busy, NoPath, NotReady, NotServed, PermissionDenied, Resync, RostraError
from rostra.v1 import catalog_stream_pb2, catalog_stream_pb2_grpc, common_pb2
from rostra.v1.catalog_stream_pb2_grpc import CatalogStreamServiceStub
from rostra.views.topic_resolver import MAX_NAME

MAX_BARRIERS: Final = 64
"""Most pending barriers of one stream. A further one is answered with ``Busy``."""
MAX_WHOLE_BYTES: Final = 2 * 1024 * 1024
"""Most bytes of entries in one message, which has at most 4 MiB. A delta has fewer (``driver.publisher``)."""
FRAGMENT_BYTES: Final = 512 * 1024
MAX_ANSWER_BYTES: Final = 2 * 1024 * 1024
"""Most bytes of answers to questions that wait on one stream. Further questions become subscriptions, which wait without a copy."""
WAKES_IN_A_TURN: Final = 16
"""Streams whose senders are woken in one turn. One change may concern thousands, and Raft shares the loop and gRPC's queue with them."""
CONFIRM_S: Final = 0.8
"""How long the opening of a stream waits for the leader. The client waits a second for the Hello."""

M = TypeVar("M", catalog_stream_pb2.Write, catalog_stream_pb2.Subscribe)

_KEY_KINDS: Final = frozenset(kind.value for kind in KEYS_AND_SESSIONS)
_CONSISTENCIES: Final = {0: Consistency.DEFAULT, **{each.value: each for each in Consistency}}


class CatalogStreamServicer(catalog_stream_pb2_grpc.CatalogStreamServiceServicer):
    """Serves CatalogStreamService. The role calls ``tell_contact``, ``tell_due``, ``tell_waiting``, ``tell_datacenters`` and
    ``end_watches``."""

    def __init__(self, parts: CatalogParts) -> None:
        self._identity = parts.identity
        self._access = parts.access
        self._audit = parts.audit
        self._tokens = parts.tokens
        self._token_watches = parts.token_watches
        self._driver = parts.driver
        self._reads = parts.reads
        self._writes = parts.writes
        self._client_writes = ClientWrites(parts)
        self._leadership = parts.leadership
        self._datacenters = parts.datacenters
        self._older = OlderWatchers(parts)
        self.questions = Questions(parts)
        self._watches: set[_Watch] = set()
        self._watches_by_id: dict[int, _Watch] = {}
        self._was_fresh = False
        self._wakes = TurnLimit(WAKES_IN_A_TURN)
        self._key_turns = TurnLimit(1)
        self._datacenter_list = catalog_stream_pb2.DatacenterList()
        self.reports = Reports()
        self.newcomers = Newcomers()

    @property
    def watch_count(self) -> int:
        return len(self._watches)

    def tell_contact(self) -> None:
        """Sends on every Watch stream how fresh this server is."""
        self.reports.report_all(self._contact())

    def tell_due(self) -> None:
        """``tell_contact`` for the streams whose regular report is due."""
        self.reports.report_due(self._contact(), asyncio.get_running_loop().time())

    def tell_waiting(self) -> None:
        """``tell_contact`` for streams with a pending barrier only. So their clients know that this server is alive."""
        for watch in self._watches:
            if watch.barriers:
                watch.listener.report(self._contact())
                self._wakes.hurry(watch.changed.set)

    def tell_datacenters(self, datacenters: Sequence[Datacenter]) -> None:
        """Sends a new list of datacenters on the Watch streams that have asked for it."""
        self._datacenter_list = catalog_stream_pb2.DatacenterList(
            known=[{"name": each.name, "servers": each.servers} for each in datacenters]
        )
        contact = self._contact()
        for watch in self._watches:
            if watch.wants_datacenters:
                watch.listener.report(contact)

    def end_watches(self, error: RostraError) -> None:
        """Ends every Watch stream."""
        for watch in self._watches:
            watch.end(error)

    async def Write(self, request_iterator: Any, context: Any) -> AsyncIterator[catalog_stream_pb2.WriteResponse]:
        opening = await _opening(request_iterator)
        if self._datacenters.is_remote(opening.hello.datacenter):
            answers = self._elsewhere(lambda channel: CatalogStreamServiceStub(channel).Write, opening, request_iterator)
            async with aclosing(answers):
                async for answer in answers:
                    yield answer
            return
        check_hello(opening.hello, self._driver.cluster_id)
        yield catalog_stream_pb2.WriteResponse(hello=self._hello())
        SENDER.set((opening.hello.node.name, opening.hello.node.id))
        results = StreamResults(self._leave, lambda index: self._tell_progress(opening.watch_id, index))
        try:
            async with StreamTasks() as stream_tasks:
                stream_tasks.start(self._take_writes(request_iterator, results, stream_tasks), "catalog: write stream")
                while (batch := await results.take()) is not None:
                    yield catalog_stream_pb2.WriteResponse(results=catalog_stream_pb2.WriteResults(results=batch))
        finally:
            results.leave()

    async def Watch(self, request_iterator: Any, context: Any) -> AsyncIterator[catalog_stream_pb2.WatchResponse]:
        opening = await _opening(request_iterator)
        if self._datacenters.is_remote(opening.hello.datacenter):
            answers = self._elsewhere(lambda channel: CatalogStreamServiceStub(channel).Watch, opening, request_iterator)
            async with aclosing(answers):
                async for answer in answers:
                    yield answer
            return
        if opening.may_wait:
            await self.newcomers.enter(is_idle=opening.idle)
        if refusal := self._access.refusal:
            if opening.hello.access:  # an older watcher would take the Hello for a welcome
                yield catalog_stream_pb2.WatchResponse(hello=self._hello())
            raise NotServed(refusal)
        if not self._driver.is_caught_up(self._leadership.commit_index):
            raise NotReady("the catalog has not caught up with the log yet") if self._contact().known_leader else self._reads.failure()
        check_hello(opening.hello, self._driver.cluster_id)
        watch = _Watch(opening, self._wakes, self._token_watches)
        welcome = await self._welcome(opening, watch)
        welcome.batches = welcome.watches_tokens = True
        self._add_datacenters(watch, welcome)
        yield welcome
        if self._access.refusal:  # closed meanwhile
            raise NotServed(self._access.refusal)
        self._watches.add(watch)
        if opening.watch_id:
            self._watches_by_id[opening.watch_id] = watch
        metrics.WATCHES.set(len(self._watches))
        self.reports.add(watch.listener, self._contact())
        complete_contact = partial(self._complete_contact, watch)
        try:
            async with StreamTasks() as stream_tasks:
                stream_tasks.start(self._take_watch_requests(request_iterator, watch, stream_tasks), "catalog: watch stream")
                while not watch.done:
                    watch.changed.clear()
                    time_slice = TimeSlice()  # a long snapshot would fill the whole queue to a client in this process without a break
                    while sends := watch.turn():
                        while watch.session.encoded:
                            self._driver.publications.count(watch.session.encoded.pop())
                        place = self._advance(watch)
                        if watch.error is not None:
                            break
                        messages = (
                            message
                            for number, send in enumerate(sends)
                            for message in _messages(send, None if number else place, complete_contact)
                        )
                        for message in _in_batches(messages) if opening.batches and len(sends) > 1 else messages:
                            yield message
                        if time_slice.is_over():
                            await time_slice.next()
                    await watch.changed.wait()
            if watch.error is not None:
                raise watch.error
        finally:
            self._watches.discard(watch)
            self.reports.remove(watch.listener)
            if self._watches_by_id.get(opening.watch_id) is watch:
                del self._watches_by_id[opening.watch_id]
            metrics.WATCHES.set(len(self._watches))
            watch.close()

    async def GetBarrier(self, request: catalog_stream_pb2.GetBarrierRequest, context: Any) -> catalog_stream_pb2.GetBarrierResponse:
        watch = self._watches_by_id.get(request.watch_id)
        if watch is None or not (watch.session.is_quiet and watch.tokens.is_quiet):
            return catalog_stream_pb2.GetBarrierResponse()
        index = self._reads.fresh_index_now(_consistency(request))
        return catalog_stream_pb2.GetBarrierResponse(index=index, sent=watch.session.sent)

    # --- writes ---

    async def _take_writes(self, requests: Any, results: StreamResults, stream_tasks: StreamTasks) -> None:
        try:
            async for request in requests:
                time_slice = TimeSlice()  # writes may be committed at once
                for write in request.batch.writes:
                    if is_long_write(write):
                        await begin_request()
                    while results.is_full:
                        await results.room()
                    pending = results.begin(write.sequence)
                    caller = self._access.caller_now(write.token or TOKEN.get())
                    if caller is not None:
                        self._start_write(write, pending, stream_tasks, caller)
                    else:
                        later = self._start_write_later(_apart(write), pending, stream_tasks)
                        pending.waits_in(stream_tasks.start(later, "catalog: write with an unknown token"), write)
                    if time_slice.is_over():
                        await time_slice.next()
        finally:
            results.no_more()

    def _tell_progress(self, watch_id: int, index: int) -> bool:
        watch = self._watches_by_id.get(watch_id)
        if watch is None:
            return False
        watch.session.tell_progress(index)
        self._wakes.hurry(watch.changed.set)
        return True

    async def _start_write_later(self, write: catalog_stream_pb2.Write, pending: StreamWrite, stream_tasks: StreamTasks) -> None:
        """``_start_write`` for a token that may be new."""
        try:
            caller = await self._access.caller(write.token or TOKEN.get())
        except RostraError as error:
            self._start_write(write, pending, stream_tasks, None, error)
        else:
            self._start_write(write, pending, stream_tasks, caller)

    def _start_write(
        self,
        write: catalog_stream_pb2.Write,
        pending: StreamWrite,
        stream_tasks: StreamTasks,
        caller: Caller | None,
        refusal: RostraError | None = None,
    ) -> None:
        """Starts a write, or only records it if it is refused."""
        header, tell = write.header, pending.end
        trace = bounded(write.trace) if write.trace else STEP.get().trace
        try:
            self._check_datacenter(header.datacenter)
            admit_write(write)
            count_lists(write)
            command, request_id = _command(write)
            if self._audit.is_on:
                tell = StreamRecording(self._audit, command, request_id, caller, write.client, tell)
            if caller is None:
                raise refusal or PermissionDenied(UNKNOWN_TOKEN)
            if isinstance(command, RestorePart):
                raise BadRequest("a restore needs SnapshotService, which checks it first", field="command.restore")
            timeout_s = header.timeout_ms / 1000 or None
            author = client_author(caller.accessor_id, write.command.author.kind == common_pb2.AUTHOR_KIND_AGENT)
            if (admitted := self._client_writes.admit(command, caller, request_id)) is not None:
                pending.waiter = self._writes.start(admitted, tell, request_id=request_id, timeout_s=timeout_s, trace=trace, author=author)
            else:
                answer = self._client_writes.answer(command, caller, author, request_id, timeout_s, tell, trace)
                pending.waits_in(stream_tasks.start(answer, "catalog: write without right"), write)
        except RostraError as error:
            if trace:
                begin("catalog", "write", trace).end(kind_of(error))
            tell(CommandOutcome(0, error))

    def _leave(self, waiter: Waiter) -> None:
        self._writes.leave(waiter)
        if isinstance(waiter.tell, StreamRecording):
            waiter.tell.leave()

    # --- watches ---

    async def _welcome(self, opening: catalog_stream_pb2.WatchRequest, watch: _Watch) -> catalog_stream_pb2.WatchResponse:
        """The Hello, with what the watcher's place is to the log. If the two differ, only the leader can say which one is outdated."""
        if not opening.HasField("place"):
            watch.cluster_id = self._older.cluster_id(opening.hello)
            return catalog_stream_pb2.WatchResponse(hello=self._hello(watch.cluster_id))
        place = Place(opening.place.index, opening.place.stamp)
        if self._driver.state.relation(place) is Relation.OTHER:
            await self._reads.wait_until_fresh(Consistency.CONSISTENT, CONFIRM_S)
        relation = self._driver.state.relation(place)
        watch.cluster_id = self._driver.cluster_id
        watch.place = place if relation is Relation.AHEAD else self._driver.state.place
        return catalog_stream_pb2.WatchResponse(hello=self._hello(), relation=catalog_stream_pb2.PlaceRelation.ValueType(relation.value))

    def _complete_contact(self, watch: _Watch, response: catalog_stream_pb2.WatchResponse) -> None:
        response.contact.hindrance = self._reads.hindrance()
        self._add_datacenters(watch, response)

    def _add_datacenters(self, watch: _Watch, response: catalog_stream_pb2.WatchResponse) -> None:
        """Adds the list of datacenters, if the watcher wants it and lacks the present one."""
        if watch.wants_datacenters and watch.datacenters is not self._datacenter_list:
            watch.datacenters = self._datacenter_list
            response.datacenters.SetInParent()
            response.datacenters.MergeFrom(self._datacenter_list)

    def _advance(self, watch: _Watch) -> Place | None:
        """Returns the place for the messages of this turn; None if the watcher gets none. Ends the stream if the state may not be of the
        watcher's log: the next opening decides."""
        if watch.place is None:
            return None
        state = self._driver.state
        relation = state.relation(watch.place)
        if relation is Relation.SAME:
            watch.place = state.place
            return watch.place
        if relation is not Relation.AHEAD:
            watch.end(Resync("the catalog may have another log than the views"))
        return None

    async def _end_if_misled(self, watch: _Watch, topic: Topic, index: int) -> None:
        if await self._older.is_misled(watch.hello, topic, index):
            watch.end(Resync("the log was put back"))

    async def _take_watch_requests(self, requests: Any, watch: _Watch, stream_tasks: StreamTasks) -> None:
        line = KeyLine(self._key_turns)
        try:
            async for request, is_in_batch in _one_by_one(requests):
                match request.WhichOneof("content"):
                    case "subscribe" if is_in_batch and watch.has_prompt_barriers and request.subscribe.topic.kind in _KEY_KINDS:
                        watch.coming.add(request.subscribe.subscription)
                        await line.add(partial(self._subscribe_in_turn, watch, request.subscribe, stream_tasks))
                    case "subscribe":
                        self._subscribe(watch, request.subscribe, stream_tasks)
                    case "unsubscribe":
                        watch.forget(request.unsubscribe.subscription)
                        watch.session.unsubscribe(request.unsubscribe.subscription)
                    case "tokens":
                        watch.take_tokens(request.tokens)
                    case "barrier":
                        self._start_barrier(watch, request.barrier, stream_tasks)
                    case "receipt":
                        watch.session.confirm(request.receipt)
                    case "pace":
                        self.reports.pace(watch.listener, request.pace.longest_ms, self._contact)
                    case _:
                        pass  # content of a newer version
                self._wakes.hurry(watch.changed.set)
                watch.backlog.add_answer(request.ByteSize())  # a refusal may keep all of its request
                if watch.backlog.is_full:
                    watch.changed.set()
                    await watch.backlog.room()
        finally:
            watch.end(None)

    def _subscribe_in_turn(self, watch: _Watch, request: catalog_stream_pb2.Subscribe, stream_tasks: StreamTasks) -> None:
        if request.subscription in watch.coming:
            watch.coming.discard(request.subscription)
            self._subscribe(watch, request, stream_tasks)
            self._wakes.hurry(watch.changed.set)

    def _subscribe(self, watch: _Watch, request: catalog_stream_pb2.Subscribe, stream_tasks: StreamTasks) -> None:
        secret = bounded_secret(request.token or TOKEN.get() or ANONYMOUS_SECRET)
        try:
            self._check_datacenter(request.datacenter)
            topic = _topic(request.topic)
            if topic.kind is TopicKind.ACCESS and topic.name and topic != token_topic(digest(secret)):
                raise PermissionDenied(UNKNOWN_TOKEN)
        except RostraError as error:
            watch.session.refuse(request.subscription, error)
            return
        resume_index = request.resume_index if request.resume_cluster_id == watch.cluster_id else 0
        if watch.place is None and watch.doubts < MAX_BARRIERS and self._older.doubts(watch.hello, topic, resume_index):
            watch.doubts += 1
            stream_tasks.start(self._end_if_misled(watch, topic, resume_index), "catalog: view of an older agent")
        caller = self._access.caller_now(secret)
        if caller is None:
            watch.coming.add(request.subscription)
            later = self._subscribe_later(watch, _apart(request), topic, secret)
            watch.backlog.add_task(stream_tasks.start(later, "catalog: subscription with an unknown token"), request.ByteSize())
        else:
            self._open(watch, request, topic, secret, caller)

    async def _subscribe_later(self, watch: _Watch, request: catalog_stream_pb2.Subscribe, topic: Topic, secret: str) -> None:
        """Subscribes with a token that may be new."""
        try:
            caller: Caller | None = await self._access.caller(secret)
        except PermissionDenied as error:
            if topic.kind is not TopicKind.ACCESS:
                watch.refuse(request.subscription, error)
                return
            caller = None  # the answer is that the token may do nothing
        except RostraError as error:
            watch.refuse(request.subscription, error)
            return
        if request.subscription in watch.coming:
            watch.coming.discard(request.subscription)
            self._open(watch, request, topic, secret, caller)

    def _open(self, watch: _Watch, request: catalog_stream_pb2.Subscribe, topic: Topic, secret: str, caller: Caller | None) -> None:
        resumes = bool(request.resume_index) and request.resume_cluster_id == watch.cluster_id
        if request.once and caller is not None and watch.session.answer_bytes < MAX_ANSWER_BYTES:
            answer = self.questions.answer(request, topic, caller, resumes=resumes)
            if answer is not None:
                watch.session.answer(answer)
                return
        publisher: Feed
        if topic.kind is TopicKind.ACCESS and topic.name:
            publisher = self._tokens.open(digest(secret))
        else:
            try:
                publisher = self._publisher(topic, caller)
            except (PermissionDenied, Busy) as error:
                watch.session.refuse(request.subscription, error)
                return
            if self._access.is_on:
                watch.note(request.subscription, topic, secret, self._tokens.open(digest(secret)), self._check_again)
        resumes = resumes and request.visible_set == publisher.topic.visible_set
        if not watch.session.subscribe(
            request.subscription, publisher, request.resume_index if resumes else None, may_share=request.may_share
        ):
            watch.forget(request.subscription)

    def _publisher(self, topic: Topic, caller: Caller | None) -> Feed:
        """The publisher of what the caller may see. Raises ``PermissionDenied`` if it may not list the keys with a prefix."""
        assert caller is not None, "only the topic of a token needs no valid one"
        if topic.kind in (TopicKind.KEYS, TopicKind.KEY_NAMES) and self._access.key_list_policy:
            caller.require(Resource.KEY, Level.LIST, rule_name(key_bytes(prefix_and_separator(topic)[0])))
        return self._driver.publications.open(topic, caller if self._access.is_on else None)

    def _check_again(self, watch: _Watch, secret: str) -> None:
        """Looks what the subscriptions with this token may see, after its rights changed."""
        caller = self._access.caller_now(secret)
        for number, topic in watch.with_token(secret):
            try:
                if caller is None:
                    raise PermissionDenied(UNKNOWN_TOKEN)
                watch.session.replace(number, self._publisher(topic, caller))
            except (PermissionDenied, Busy) as error:
                watch.forget(number)
                watch.session.end(number, error)

    def _start_barrier(self, watch: _Watch, request: catalog_stream_pb2.Barrier, stream_tasks: StreamTasks) -> None:
        try:
            consistency = _consistency(request)
        except BadRequest as error:
            watch.session.answer_barrier(request.barrier, 0, error)
            return
        read_index = self._driver.applied.index if consistency is Consistency.STALE else self._reads.local_read_index(consistency)
        if 0 < read_index <= self._driver.applied.index:
            watch.session.answer_barrier(request.barrier, read_index)
            return
        if watch.barriers >= MAX_BARRIERS:
            watch.session.answer_barrier(request.barrier, 0, Busy(f"{MAX_BARRIERS} barriers are pending on this stream"))
            return
        watch.barriers += 1
        stream_tasks.start(self._reach(watch, request, consistency, read_index), "catalog: barrier")

    async def _reach(self, watch: _Watch, request: catalog_stream_pb2.Barrier, consistency: Consistency, read_index: int) -> None:
        """Answers a barrier when the state is fresh enough. ``read_index``: the read index, if it is known already; else 0."""
        try:
            index = await self._reads.wait_until_fresh(consistency, request.timeout_ms / 1000 or None, read_index)
        except RostraError as error:
            watch.session.answer_barrier(request.barrier, self._driver.applied.index, error)
        else:
            watch.session.answer_barrier(request.barrier, index)
            if not self._was_fresh:
                self._was_fresh = True
                self.tell_contact()
        finally:
            watch.barriers -= 1
            self._wakes.hurry(watch.changed.set)

    def _elsewhere(self, method: RemoteMethod, opening: Any, requests: Any) -> AsyncGenerator[Any, None]:
        return self._datacenters.forward_stream(method, opening.hello.datacenter, opening, requests)

    def _hello(self, cluster_id: str = "") -> common_pb2.Hello:
        hello = make_hello(self._identity, "catalog", cluster_id or self._driver.cluster_id, access=self._access.mode)
        hello.access_refusal = self._access.refusal
        return hello

    def _contact(self) -> Contact:
        return replace(self._leadership.contact(self._driver.state.applied_index), caught_up=self._was_fresh)

    def _check_datacenter(self, datacenter: str) -> None:
        if datacenter not in ("", self._identity.datacenter):
            raise NoPath


def _consistency(request: catalog_stream_pb2.Barrier | catalog_stream_pb2.GetBarrierRequest) -> Consistency:
    try:
        return _CONSISTENCIES[request.consistency]
    except KeyError:
        raise BadRequest("unknown consistency", field="consistency") from None


class _Watch:
    """One Watch stream. ``cluster_id`` is the one that the watcher was told. ``place`` is the last one that it has; None if it named none.
    ``doubts`` counts the views of such a watcher that were compared with the leader's state."""

    def __init__(self, opening: catalog_stream_pb2.WatchRequest, wakes: TurnLimit, token_watches: TokenWatches) -> None:
        self.hello = opening.hello
        self.has_prompt_barriers = opening.prompt_barriers
        self.wants_datacenters = opening.datacenters
        self.datacenters: catalog_stream_pb2.DatacenterList | None = None
        """The last list that was sent."""
        self.cluster_id = ""
        self.place: Place | None = None
        self.doubts = 0
        self.changed = asyncio.Event()
        self.backlog = Backlog()
        wake = partial(_wake, wakes, self.changed)
        self.session = WatchState(wake, prompt_barriers=opening.prompt_barriers, receipts=opening.receipts)
        self.listener = Listener(self.session.tell_contact)
        self.tokens = StreamTokens(token_watches, wake)
        self.barriers = 0
        self.done = False
        self.error: RostraError | None = None
        self.coming: set[int] = set()
        """Subscriptions that wait for their turn, or whose token is being looked for."""
        self._tokens: dict[str, _WatchToken] = {}
        self._token_of: dict[int, str] = {}

    def end(self, error: RostraError | None) -> None:
        """Ends the stream, with an error if one is given."""
        if not self.done:
            self.done, self.error = True, error
        self.coming.clear()
        self.changed.set()

    def take_tokens(self, request: catalog_stream_pb2.WatchTokens) -> None:
        """Ends the stream if the request exceeds a limit."""
        try:
            self.tokens.take(request)
        except RostraError as error:
            self.end(error)

    def turn(self) -> Sequence[Send | SendTokens]:
        """The messages to send now. Tokens come first, so that no barrier passes a change of rights."""
        if (tokens := self.tokens.turn()) is not None:
            self.session.sent += 1
            if not self.tokens.is_quiet:
                return (tokens,)
        self.backlog.sent()
        return self.session.turn() if tokens is None else (tokens, *self.session.turn())

    def close(self) -> None:
        """Ends all subscriptions."""
        self.tokens.close()
        for token in self._tokens.values():
            token.stop()
        self.session.close()

    def refuse(self, number: int, error: RostraError) -> None:
        """Refuses a subscription whose token was looked for."""
        if number in self.coming:
            self.coming.discard(number)
            self.session.refuse(number, error)

    def note(self, number: int, topic: Topic, secret: str, publisher: TokenPublisher, check_again: Callable[[_Watch, str], None]) -> None:
        """Notes the token of a subscription. ``check_again`` is called when its rights change."""
        self.forget(number)
        token = self._tokens.get(secret)
        if token is None:
            token = self._tokens[secret] = _WatchToken({}, publisher.listen(lambda: check_again(self, secret)))
        token.topics[number] = topic
        self._token_of[number] = secret

    def forget(self, number: int) -> None:
        """Forgets the token of a subscription that ends."""
        self.coming.discard(number)
        secret = self._token_of.pop(number, None)
        if secret is not None:
            token = self._tokens[secret]
            del token.topics[number]
            if not token.topics:
                token.stop()
                del self._tokens[secret]

    def with_token(self, secret: str) -> Sequence[tuple[int, Topic]]:
        """The subscriptions with this token."""
        return tuple(self._tokens[secret].topics.items()) if secret in self._tokens else ()


class _WatchToken(Struct, frozen=True):
    """A token that some subscriptions of a stream have. ``stop`` ends the watch of its rights."""

    topics: dict[int, Topic]
    stop: Callable[[], None]


def _wake(wakes: TurnLimit, sender: asyncio.Event) -> None:
    if not sender.is_set():
        wakes.run(sender.set)


async def _opening(requests: Any) -> Any:
    """The first message of a stream. Raises ``BadRequest`` if it is no Hello."""
    try:
        first = await anext(requests)
    except StopAsyncIteration:
        raise BadRequest("the stream ended before it began", field="hello") from None
    if first.WhichOneof("content") != "hello":
        raise BadRequest("the first message of a stream is Hello", field="hello")
    return first


async def _one_by_one(
    messages: AsyncIterator[catalog_stream_pb2.WatchRequest],
) -> AsyncIterator[tuple[catalog_stream_pb2.WatchRequest, bool]]:
    """The requests of a Watch stream, each with whether it came in a batch."""
    async for message in messages:
        if not message.HasField("batch"):
            yield message, False
            continue
        time_slice = TimeSlice()
        for request in message.batch.requests:
            yield request, True
            if time_slice.is_over():
                await time_slice.next()


def _in_batches(messages: Iterable[catalog_stream_pb2.WatchResponse]) -> Iterator[catalog_stream_pb2.WatchResponse]:
    for group in in_groups(messages):
        if len(group) == 1 or group[0].HasField("fragment"):  # only the last fragment is small, and it begins its group
            yield from group
        else:
            yield catalog_stream_pb2.WatchResponse(batch=catalog_stream_pb2.WatchResponses(responses=group))


def _apart(message: M) -> M:
    """A copy of a part of a batch. The part itself would keep the whole batch in memory."""
    copy = type(message)()
    copy.CopyFrom(message)
    return copy


def _command(write: catalog_stream_pb2.Write) -> tuple[Command, bytes]:
    """The command and the request ID of a write."""
    return command_from_proto(write.command), write.header.request_id or write.command.request_id


def _topic(message: catalog_stream_pb2.Topic) -> Topic:
    topic = topic_from_proto(message)
    named = topic.kind not in (TopicKind.NODES, TopicKind.SERVICES, TopicKind.SESSIONS, TopicKind.QUERIES)
    if named != bool(message.name) and topic.kind not in (TopicKind.KEYS, TopicKind.KEY_NAMES, TopicKind.ACCESS):
        raise BadRequest("topic.name is required" if named else "topic.name must be empty for a list", field="topic.name")
    if len(topic.name) > 2 * MAX_NAME and topic.kind not in KEY_KINDS:  # a hub sends lower case, which can double the length
        raise BadRequest(f"topic.name is too long (limit: {2 * MAX_NAME} characters)", field="topic.name")
    return topic


def _messages(
    send: Send | SendTokens, place: Place | None, complete_contact: Callable[[catalog_stream_pb2.WatchResponse], None]
) -> Iterable[catalog_stream_pb2.WatchResponse]:
    """The message to send, split into fragments if it is too large. A single entry can be too large: a service has any number of checks,
    and a summary has the tags of any number of instances."""
    response = _response(send)
    if place is not None:
        response.place.index, response.place.stamp = place.index, place.stamp
    if isinstance(send, SendContact):
        complete_contact(response)
    size = len(send.part.entries) if isinstance(send, SendPart) else send.size if isinstance(send, SendTokens) else 0
    if size <= MAX_WHOLE_BYTES:
        return (response,)
    data = response.SerializeToString()
    return (
        catalog_stream_pb2.WatchResponse(
            fragment=catalog_stream_pb2.WatchFragment(data=data[start : start + FRAGMENT_BYTES], more=start + FRAGMENT_BYTES < len(data))
        )
        for start in range(0, len(data), FRAGMENT_BYTES)
    )


def _response(send: Send | SendTokens) -> catalog_stream_pb2.WatchResponse:
    message = catalog_stream_pb2.WatchResponse()
    match send:
        case SendDelta():
            message.delta.subscription, message.delta.index = send.subscription, send.delta.index
            message.delta.hides = send.delta.hides
            if send.also:
                message.delta.also.extend(send.also)
            message.delta.MergeFromString(send.delta.entries)
        case SendPart():
            message.snapshot.subscription, message.snapshot.index = send.subscription, send.part.index
            message.snapshot.more, message.snapshot.visible_set = send.part.more, send.visible_set
            message.snapshot.hides, message.snapshot.like = send.part.hides, send.like
            message.snapshot.once, message.snapshot.receipt = send.once, send.receipt
            message.snapshot.MergeFromString(send.part.entries)
        case SendTokens():
            message.tokens.CopyFrom(send.states)
        case SendResumed():
            message.resumed.subscription, message.resumed.index = send.subscription, send.index
            message.resumed.once = send.once
        case SendEnded():
            message.ended.subscription = send.subscription
            message.ended.error.CopyFrom(detail_from_error(send.error))
        case SendReached():
            message.barrier_reached.barrier, message.barrier_reached.index = send.barrier, send.index
            if send.error is not None:
                message.barrier_reached.error.CopyFrom(detail_from_error(send.error))
        case SendContact(contact):
            message.contact.known_leader, message.contact.last_contact_ms = contact.known_leader, contact.last_contact_ms
            message.contact.applied_index = contact.applied_index
            message.contact.leader, message.contact.leader_address = contact.leader, contact.leader_address
            message.contact.caught_up, message.contact.next_within_ms = contact.caught_up, contact.next_within_ms
            message.contact.clock_ms = clock_for_clients_ms()
    return message


ANOTHER_CLUSTER: Final = "the catalog belongs to another cluster now, or its log was put back"


def another_cluster() -> Resync:
    """The error that ends the Watch streams if consensus now belongs to another cluster, or its log was put back."""
    return Resync(ANOTHER_CLUSTER)
