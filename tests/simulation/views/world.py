"""The real cores of the way of a read, on a simulated clock and network: states of catalogs that apply one log each at its own pace, their
publishers and sessions, and at the other end the subscriptions, barriers and views of processes that read.

Simulated is what is between: a log in which entries are committed, streams that are slow, in order, and break, a leader that is away for
a while, an older copy of the log that is put back. Checked at every step: a view is what the catalog was at the view's index, and goes back
or is dropped only after the log was put back; a read whose barrier was reached misses nothing that was committed before it began, and shows
nothing that the log has lost.
"""

import heapq
import itertools
import random
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from rostra.catalog.core.snapshot import Loader, Saver
from rostra.catalog.core.state import CatalogState
from rostra.catalog.store.topic_types import topic_entries
from rostra.catalog.streams.watch_stream import SendDelta, SendEnded, SendPart, SendReached, SendResumed, WatchState
from rostra.catalog.topics import publisher
from rostra.catalog.topics.publications import Publications
from rostra.catalog.topics.watched_keys import WatchedKeys
from rostra.common.model.catalog import Check, Deregistration, HealthStatus, Node, Registration, Service
from rostra.common.model.changes import Command
from rostra.common.model.consistency import Consistency
from rostra.common.model.keys import KeyOperation, KeyVerb, Transaction
from rostra.common.model.log_position import LogPosition, Relation
from rostra.common.model.proto_topics import entry_from_proto
from rostra.common.model.sessions import CreateSession, DestroySession, Session
from rostra.common.model.topics import NODES, SERVICES, SESSIONS_TOPIC, Topic, TopicKind, key_topic, keys_topic
from rostra.common.role_clients.messages import BarrierRequest, BarrierResponse, Delta, Resumed, SnapshotPart, Subscribe, Unsubscribe
from rostra.errors import Busy, NoLeader, Resync
from rostra.v1 import catalog_stream_pb2
from rostra.views.barriers import Barrier, Barriers
from rostra.views.subscriptions.subscription import Pins, TopicSubscription
from rostra.views.subscriptions.table import Subscriptions
from rostra.views.view import View

CLUSTER: Final = "6f1e8b9c-0000-4000-8000-000000000001"
SERVICE_NAMES: Final = ("a", "b", "c", "d")
NODE_NAMES: Final = tuple(f"n{number}" for number in range(6))
TOPICS: Final = (
    *(NODES, SERVICES),
    *(Topic(TopicKind.SERVICE, name) for name in SERVICE_NAMES),
    *(Topic(TopicKind.NODE, name) for name in NODE_NAMES[:2]),
    Topic(TopicKind.CHECKS, HealthStatus.CRITICAL.value),
    *(SESSIONS_TOPIC, keys_topic(b""), keys_topic(b"a/"), key_topic(b"a/1")),
)
KEY_NAMES: Final = (b"a", b"a/1", b"a/2", b"b")
SESSION_IDS: Final = tuple(f"00000000-0000-4000-8000-{number:012}" for number in range(3))
MAX_TOPICS: Final = 6
"""Fewer than there are: one always gives way."""
HOLD_S: Final = 7.0
LATE_S: Final = 1.0
TICK_S: Final = 0.25
NO_TIME: Final = 0
"""Of the log. Only the catalog knows since when a check is in its state, so views could not be compared with it. Each entry has
a term of its own instead."""


class World:
    """One seed: the log, ``catalogs``, ``hubs``, and the clock."""

    def __init__(self, seed: int, catalogs: int = 3, hubs: int = 2) -> None:
        self.rng = random.Random(seed)
        self.now = 0.0
        self.has_leader = True
        self.log: list[tuple[int, Command]] = []
        self.history: list[Mapping[Topic, Mapping[str, Any]]] = []
        self.lost_histories: list[list[Mapping[Topic, Mapping[str, Any]]]] = []
        self._terms = itertools.count(1)
        self.last_change: list[dict[Topic, int]] = []
        self._reference = CatalogState()
        self._events: list[tuple[float, int, Callable[[], None]]] = []
        self._order = itertools.count()
        self._remember(dict.fromkeys(TOPICS, 0))
        self.catalogs = [Catalog(self) for _ in range(catalogs)]
        self.hubs = [Hub(self) for _ in range(hubs)]

    @property
    def committed(self) -> int:
        """Index of the last entry that may have been acknowledged."""
        return len(self.log)

    def after(self, delay_s: float, do: Callable[[], None]) -> None:
        heapq.heappush(self._events, (self.now + delay_s, next(self._order), do))

    def some(self, most_s: float) -> float:
        return self.rng.uniform(0.0, most_s)

    def run(self, seconds: float) -> None:
        """Everything that is due in that time."""
        end = self.now + seconds
        while self._events and self._events[0][0] <= end:
            self.now, _, do = heapq.heappop(self._events)
            do()
        self.now = end

    def commit(self, command: Command) -> None:
        """One more entry, which every catalog hears of in time."""
        term = next(self._terms)
        self.log.append((term, command))
        applied = self._reference.apply(self.committed, term, NO_TIME, command)
        before = self.last_change[-1]
        keys = WatchedKeys()
        for topic in TOPICS:
            keys.add(topic)
        touched = applied.touched.keys() | keys.touched(applied.keys).keys()
        self._remember({topic: self.committed if topic in touched else before[topic] for topic in TOPICS})
        for catalog in self.catalogs:
            catalog.go_on()

    def put_back(self, index: int) -> None:
        """Every server starts again with a log that ends at ``index``."""
        self.lost_histories.append(self.history)
        self.log, self.history, self.last_change = self.log[:index], self.history[: index + 1], self.last_change[: index + 1]
        self._reference = self.state_at(index)
        for catalog in self.catalogs:
            catalog.restart(self.state_at(self.rng.randint(max(0, index - 5), index)))
        for hub in self.hubs:
            for read in hub.reads:
                read.expected = min(read.expected, index)

    def state_at(self, index: int) -> CatalogState:
        state = CatalogState()
        for number, (term, command) in enumerate(self.log[:index], start=1):
            state.apply(number, term, NO_TIME, command)
        return state

    def contents(self, state: CatalogState, topic: Topic) -> Mapping[str, Any]:
        return {entry.key: entry.value for entry in topic_entries(state.store, state.topics, topic)}

    def _remember(self, last_change: dict[Topic, int]) -> None:
        self.history.append({topic: self.contents(self._reference, topic) for topic in TOPICS})
        self.last_change.append(last_change)

    def random_command(self) -> Command:
        return self._key_or_session() if self.rng.random() < 0.4 else self._registration()

    def _key_or_session(self) -> Command:
        session, key, value = self.rng.choice(SESSION_IDS), self.rng.choice(KEY_NAMES), b"%d" % self.rng.randrange(3)
        match self.rng.randrange(8):
            case 0:
                return DestroySession(session)
            case 1 | 2:
                return CreateSession(Session(session, self.rng.choice(NODE_NAMES)))
            case 3:
                return KeyOperation(KeyVerb.DELETE_TREE, self.rng.choice((b"", b"a", b"a/")))
            case 4:
                return KeyOperation(KeyVerb.LOCK, key, value, session=session)
            case 5:
                return Transaction((KeyOperation(KeyVerb.DELETE, key), KeyOperation(KeyVerb.SET, b"a/1", value)))
            case _:
                return KeyOperation(KeyVerb.SET, key, value)

    def _registration(self) -> Command:
        node, service = self.rng.choice(NODE_NAMES), self.rng.choice(SERVICE_NAMES)
        match self.rng.randrange(6):
            case 0:
                return Deregistration(node)
            case 1 | 2:
                return Deregistration(node, service)
            case _:
                status = self.rng.choice(list(HealthStatus))
                check = Check(node, f"c-{service}", "c", status, service_id=service)
                port = self.rng.randrange(3)
                return Registration(Node(node, "10.0.0.1"), service=Service(service, service, port=port), checks=(check,))


class Catalog:
    """Applies the log at its own pace, and may be given another one's snapshot."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.state = CatalogState()
        self.publications = Publications(self.state)
        self.is_frozen = self._is_due = False
        self.streams: list[Stream] = []
        self._waiting: list[tuple[int, Callable[[], None]]] = []

    def go_on(self) -> None:
        """Applies what there is, a little later and entry by entry."""
        if not (self._is_due or self.is_frozen or self.state.applied_index == self.world.committed):
            self._is_due = True
            self.world.after(self.world.some(0.01), self._apply)

    def thaw(self) -> None:
        self.is_frozen = False
        self.go_on()

    def restart(self, state: CatalogState) -> None:
        for stream in tuple(self.streams):
            stream.break_off()
        self.state, self.publications, self._waiting = state, Publications(state), []
        self.go_on()

    def take_snapshot_of(self, other: Catalog) -> None:
        """As a server that was away for too long does."""
        if other.state.applied_index < self.state.applied_index:
            return
        loader = Loader()
        for piece in Saver(other.state).pieces():
            loader.feed(piece)
        while loader.step():
            pass
        self.state = loader.finish()
        self.publications.reload(self.state)
        self._notify()

    def reach(self, index: int, do: Callable[[], None]) -> None:
        """Once it has applied so much."""
        self._waiting.append((index, do))
        self._notify()

    def _apply(self) -> None:
        self._is_due = False
        index = self.state.applied_index + 1
        last = min(self.world.committed, index + index % 4)
        if not self.is_frozen and index <= last:
            for each in range(index, last + 1):
                term, command = self.world.log[each - 1]
                self.publications.publish(each, self.state.apply(each, term, NO_TIME, command))
            self.publications.flush()
            self._notify()
        self.go_on()

    def _notify(self) -> None:
        waiting, self._waiting = self._waiting, []
        for index, do in waiting:
            if index <= self.state.applied_index:
                do()
            else:
                self._waiting.append((index, do))


class Stream:
    """From a hub to a catalog and back, in order in either direction, until it breaks."""

    def __init__(self, hub: Hub, catalog: Catalog) -> None:
        self.hub, self.catalog, self.world = hub, catalog, hub.world
        self.is_broken = self._is_woken = False
        self._sent_at = self._answered_at = 0.0
        self._session = WatchState(self._wake)
        catalog.streams.append(self)
        self.relation = catalog.state.relation(hub.subscriptions.history.position)
        self._position = hub.subscriptions.history.position if self.relation is Relation.AHEAD else catalog.state.position

    def send(self, request: Subscribe | Unsubscribe | BarrierRequest) -> None:
        self._sent_at = max(self._sent_at, self.world.now + self.world.some(0.03))
        self.world.after(self._sent_at - self.world.now, lambda: None if self.is_broken else self._take(request))

    def break_off(self) -> None:
        """What is under way is lost."""
        if not self.is_broken:
            self.is_broken = True
            self._session.close()
            self.catalog.streams.remove(self)
            self.world.after(self.world.some(0.05), self.hub.lost)

    def _take(self, request: Subscribe | Unsubscribe | BarrierRequest) -> None:
        match request:
            case Subscribe():
                resumes = request.resume_index if request.resume_cluster_id == CLUSTER else None
                self._session.subscribe(request.subscription, self.catalog.publications.open(request.topic), resumes)
            case Unsubscribe():
                self._session.unsubscribe(request.subscription)
            case BarrierRequest():
                self.world.after(self.world.some(0.02), lambda: self._reach(request))

    def _reach(self, request: BarrierRequest) -> None:
        """The leader's commit index is asked for only now; then it must be applied here."""
        if not self.world.has_leader:
            self._session.respond_to_barrier(request.number, self.catalog.state.applied_index, NoLeader())
            return
        index = self.world.committed
        self.catalog.reach(index, lambda: self._session.respond_to_barrier(request.number, self.catalog.state.applied_index))

    def _wake(self) -> None:
        if not self._is_woken:
            self._is_woken = True
            self.world.after(self.world.some(0.01), self._turn)

    def _turn(self) -> None:
        self._is_woken = False
        sends = () if self.is_broken else self._session.turn()
        events = [_event(send) for send in sends]
        relation = self.catalog.state.relation(self._position)
        if relation is Relation.SAME:
            self._position = self.catalog.state.position
            events = events and [self._position, *events]
        elif relation is not Relation.AHEAD:
            self.break_off()
        for event in events:
            self._answered_at = max(self._answered_at, self.world.now + self.world.some(0.03))
            self.world.after(self._answered_at - self.world.now, lambda event=event: None if self.is_broken else self.hub.take(event))
        if sends:
            self._wake()


@dataclass
class Read:
    """A default read under way; ``expected`` was committed when it began."""

    topics: Sequence[Topic]
    expected: int
    ticket: int = 0
    subscriptions: list[TopicSubscription] = field(default_factory=list)
    pins: Pins = field(default_factory=Pins)

    def give_up(self) -> None:
        """Its topics may be let go."""
        self.pins.__exit__()


class Hub:
    """A process that reads: as ``rostra.views.streams.watch_driver`` puts the cores together, without its clock and its streams."""

    def __init__(self, world: World) -> None:
        self.world = world
        positions, tickets = itertools.count(1), itertools.count(1)
        self.subscriptions = Subscriptions(positions, max_topics=MAX_TOPICS, idle_s=5.0)
        self.barriers = Barriers(positions, world.rng, HOLD_S, lambda: next(tickets))
        self.reads: list[Read] = []
        self.done = 0
        self._stream: Stream | None = None
        self._seen: dict[View, tuple[int, int]] = {}
        self.drops = 0
        self.connect()
        self.tick()

    def connect(self) -> None:
        self._stream = Stream(self, self.world.rng.choice(self.world.catalogs))
        self.drops += self._stream.relation is Relation.OTHER
        try:
            self.subscriptions.open(CLUSTER, self._stream.relation)
        except Resync:
            self.break_off()
        self._send()

    def break_off(self) -> None:
        if self._stream is not None:
            self._stream.break_off()

    def lost(self) -> None:
        self._stream = None
        self.subscriptions.close()
        self.barriers.on_stream_lost()
        self.world.after(self.world.some(0.1), self.connect)

    def read(self, topics: Sequence[Topic]) -> None:
        """Begins a default read, unless it is refused at once."""
        self._ask(Read(topics, self.world.committed))

    def tick(self) -> None:
        """Every so often: what is over is given up, and a server that does not answer is left."""
        self.world.after(TICK_S, self.tick)
        if (asked_at := self.barriers.in_flight_since) is not None and self.world.now > asked_at + LATE_S:
            self.break_off()
        self.subscriptions.sweep(self.world.now)
        expired = set(self.barriers.expire(self.world.now))
        for read in [read for read in self.reads if read.ticket in expired]:
            read.give_up()
            self.reads.remove(read)
        if self.world.has_leader:
            self.barriers.leader_seen()
        self._send()

    def _ask(self, read: Read) -> None:
        try:
            read.subscriptions = [read.pins.add(self.subscriptions.get_or_add(topic, self.world.now)) for topic in read.topics]
            if self.barriers.leaderless:
                raise NoLeader
            read.ticket = self.barriers.join(Consistency.DEFAULT, self.world.now)
        except NoLeader, Busy:
            read.give_up()
            return
        for subscription in read.subscriptions:
            self._follow(subscription.view)
        self.reads.append(read)
        self._send()

    def _send(self) -> None:
        stream = self._stream
        if stream is None or stream.is_broken:
            return
        while (request := self.subscriptions.take()) is not None:
            stream.send(request)
        if self.subscriptions.lists_live and (closed := self.barriers.take(self.world.now)):
            stream.send(closed[0])

    def take(self, event: object) -> None:
        match event:
            case Delta():
                self.subscriptions.delta(event)
            case SnapshotPart():
                self.subscriptions.snapshot(event)
            case Resumed():
                self.subscriptions.resumed(event)
            case LogPosition():
                self.subscriptions.history.reached(event)
            case BarrierResponse(error=None) if self.subscriptions.history.is_rolled_back(event.index):
                self.drops += 1
                self.subscriptions.invalidate_all()
                self.break_off()
            case BarrierResponse(error=None):
                self._reached(self.barriers.on_response(event.number, event.index))
            case BarrierResponse():
                self.barriers.on_failure(event.number, self.world.now)
                self.break_off()
        self._send()

    def _reached(self, reached: tuple[Barrier, list[int]] | None) -> None:
        if reached is None:
            return
        barrier, tickets = reached
        mine = [read for read in self.reads if read.ticket in tickets]
        self.reads = [read for read in self.reads if read.ticket not in tickets]
        for read in mine:
            if all(self.subscriptions.covers(barrier, each) for each in read.subscriptions):
                self._finish(read)
            else:
                self._ask(read)  # a topic was not live yet

    def _finish(self, read: Read) -> None:
        self.done += 1
        for topic, subscription in zip(read.topics, read.subscriptions, strict=True):
            assert subscription.loaded
            assert _shows(subscription.view, self.world.history), f"a read of {topic} shows what the log does not have"
            assert subscription.view.index >= self.world.last_change[read.expected][topic], (
                f"a read of {topic} at {subscription.view.index} misses what was committed by {read.expected}"
            )
        read.give_up()

    def _follow(self, view: View) -> None:
        if view not in self._seen:
            self._seen[view] = (0, 0)
            view.listen(lambda: self.check(view))

    def check(self, view: View) -> None:
        """It is what the catalog was, and not older than it was."""
        if not view.history:
            return
        now = (len(self.world.lost_histories), view.index)
        assert now >= self._seen[view], f"{view.topic} went back"
        self._seen[view] = now
        histories = (self.world.history, *self.world.lost_histories)
        assert any(_shows(view, history) for history in histories), f"{view.topic} is not what it was at {view.index}"


def _shows(view: View, history: Sequence[Mapping[Topic, Mapping[str, Any]]]) -> bool:
    return view.index < len(history) and {entry.key: entry.value for entry in view.entries()} == history[view.index][view.topic]


def _event(send: object) -> object:
    match send:
        case SendDelta(number, publisher.EncodedDelta(index, entries)):
            return Delta(number, index, _entries(entries))
        case SendPart(number, part):
            return SnapshotPart(number, part.index, _entries(part.entries), part.more)
        case SendResumed(number, index):
            return Resumed(number, index)
        case SendReached(number, index, error):
            return BarrierResponse(number, index, error)
        case SendEnded(_, error):
            raise error
        case _:
            return None


def _entries(data: bytes) -> tuple[Any, ...]:
    return tuple(map(entry_from_proto, catalog_stream_pb2.TopicDelta.FromString(data).entries))
