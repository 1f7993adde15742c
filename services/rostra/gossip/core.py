"""The state machine of one member of one gossip pool, without I/O. Inputs are packets, streams and the time; outputs are packets, streams
and events.

It has two layers, after HashiCorp's libraries: memberlist's layer implements SWIM, and Serf's layer is built on it. The components do not
depend on each other: ``probe`` detects failures, ``membership`` keeps the state of each member, ``serf`` adds tags, status, user events and
queries, and ``dissemination`` packs datagrams. This module only passes data between them.

An *exchange* is a TCP stream that this member opens. A *push-pull* is an exchange of the full member state. ``namesakes`` detects name
conflicts, in which two processes use one member name. This member is *displaced* while others know such a second process under its name.
"""

import math
import random
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from typing import Final, assert_never

from msgspec import Struct

from rostra.errors import NotFound
from rostra.gossip.effects import ExchangeDone, ExchangeKind, OpenStream, Output
from rostra.gossip.restored import RestoredCluster
from rostra.gossip.serf.departure import Departure, LeaveProgress, LeaveStep
from rostra.gossip.serf.members import PARTITIONED_RECONNECT_FACTOR
from rostra.gossip.serf.merging import merge, size
from rostra.gossip.serf.queries import QueryKey, QueryRequest
from rostra.gossip.serf.query_responses import KeyChangeRequested
from rostra.gossip.serf.serf import SerfLayer
from rostra.gossip.swim.awareness import Awareness
from rostra.gossip.swim.broadcasts import BroadcastQueue
from rostra.gossip.swim.coordinates import CoordinateClient, decode_coordinate, encode_coordinate
from rostra.gossip.swim.dissemination import Dissemination, SerfQueues
from rostra.gossip.swim.membership import Admit, Membership, Node, NodeJoined, NodeState, admit_all
from rostra.gossip.swim.name_conflicts import NameConflictDetector
from rostra.gossip.swim.probe import Acked, Found, PingStream, ProbeOutput, Prober, Send, reply_address
from rostra.gossip.swim.timing import Timing
from rostra.gossip.wire.address import Address
from rostra.gossip.wire.envelope import Envelope
from rostra.gossip.wire.errors import Reason, WireError
from rostra.gossip.wire.messages import (
    Ack,
    Alive,
    Dead,
    Err,
    IndirectPing,
    Nack,
    PacketMessage,
    Ping,
    PushPull,
    StreamMessage,
    Suspect,
    User,
)
from rostra.gossip.wire.packets import decode_packet
from rostra.gossip.wire.streams import encode_stream
from rostra.gossip.wire.tags import encode_tags, same_id
from rostra.gossip.wire.versions import OURS, Versions
from rostra.gossip.wire.work_queue import CooperativeTask, WorkQueue

_MAX_CONCURRENT_SEARCH_JOINS: Final = 8
"""Nodes that ``search`` has found are not joined while this many joins are in progress. One join often discovers all the other nodes."""


class CoreConfig(Struct, frozen=True):
    """The identity of this member in the pool, and the settings of the pool."""

    name: str
    address: Address
    tags: Mapping[str, str]
    timing: Timing
    versions: Versions = OURS
    compress: bool = True
    admit: Admit = admit_all
    """Returns why a member is not accepted into the pool, or an empty string."""
    in_pool: Admit = admit_all
    """Like ``admit``, for members of the other pool (LAN or WAN). A join fails because of them only if the peer is one itself."""
    votes_on_names: bool = False
    """Whether a conflict over this member's name starts a vote of the pool, after which the loser must stop."""
    stores_keys: bool = False
    """Whether a key change waits for the driver to store it (``KeyChangeRequested``)."""

    incarnation: int = 1
    """The first incarnation of this run. It should be higher than those of earlier runs, so that no member mistakes an old message for a
    new one."""


class _Exchange(Struct, frozen=True):
    kind: ExchangeKind
    address: Address
    ignore_old_events: bool = False
    sequence: int = 0


class Core:
    """One gossip member.

    The inputs are ``receive_…``, ``on_…``, ``tick`` and the commands. After each input, call ``take_output`` for the effects to perform,
    and call ``tick`` no later than ``deadline``. Invalid input from a peer never raises an error: it is counted in ``refused``.
    """

    def __init__(self, config: CoreConfig, envelope: Envelope, rng: random.Random, now: float) -> None:
        timing = config.timing
        self.config = config
        self.refused: Counter[Reason] = Counter()
        self.is_finished = False
        """Whether this member has completed a graceful leave. It then ignores packets, stream requests and ticks."""
        self.is_settled = False
        """Whether a push-pull has been merged, so that the member list can be considered complete."""
        self._envelope = envelope
        """Adds and removes the pool's label and encryption."""
        self._output = Output()
        self._exchanges: dict[int, _Exchange] = {}
        self._merges = WorkQueue()
        """The received push-pulls. They are merged in short slices, so that a large one does not block other work."""
        self._last_exchange = 0
        self._departure: Departure | None = None

        local = Node(config.name, config.address, encode_tags(config.tags), config.versions, config.incarnation, NodeState.ALIVE, now)
        self.awareness = Awareness(timing.awareness_max_multiplier)
        self.coordinates = CoordinateClient(rng)
        self._node_queue = BroadcastQueue(timing.retransmit_mult)
        self._serf_queues = SerfQueues(timing, envelope.packet_overhead)
        self.membership = Membership(
            local,
            timing=timing,
            awareness=self.awareness,
            broadcasts=self._node_queue,
            rng=rng,
            admit=config.admit,
            in_pool=config.in_pool,
            same_node=same_id,
        )
        self._restored = RestoredCluster(self.membership)
        self.serf = SerfLayer(
            self.membership,
            self._serf_queues,
            envelope.keyring,
            timing,
            rng,
            votes_on_names=config.votes_on_names,
            stores_keys=config.stores_keys,
        )
        self._prober = Prober(
            self.membership, self.awareness, timing, rng, now + rng.random() * timing.probe_interval_s, self._other_servers
        )
        self.namesakes = NameConflictDetector(self.membership, timing.probe_interval_s, self.serf.members.alive_servers)
        self._dissemination = Dissemination(
            self.membership, self._node_queue, self._serf_queues, envelope, timing, compress=config.compress
        )
        self._gossip_at = now + rng.random() * timing.gossip_interval_s
        self._push_pull_at = now + rng.random() * timing.push_pull_interval_s
        self._reap_at = now + timing.reap_interval_s
        self._reconnect_at = now + timing.reconnect_interval_s / PARTITIONED_RECONNECT_FACTOR
        self._forward_events(now)

    @property
    def deadline(self) -> float:
        if self.is_finished:
            return math.inf
        departure = self._departure.deadline if self._departure else math.inf
        return min(
            self._prober.deadline,
            self.membership.deadline,
            self.namesakes.deadline,
            self.serf.deadline,
            # Without broadcasts, the process does not wake up five times a second. The first broadcast after a quiet time is sent
            # immediately.
            math.inf if self._dissemination.is_idle else self._gossip_at,
            self._push_pull_at,
            self._reap_at,
            self.serf.members.prune_at,
            self._reconnect_at,
            self._merges.deadline,
            departure,
        )

    def take_output(self) -> Output:
        output, self._output = self._output, Output()
        return output

    @property
    def keys(self) -> tuple[bytes, ...]:
        return self._envelope.keyring.keys if self._envelope.keyring else ()

    @property
    def is_udp_blocked(self) -> bool:
        """Whether the probes of this member get responses only over TCP."""
        return self._prober.udp.is_blocked

    def _other_servers(self) -> list[Address]:
        own, servers = self.membership.local.address, self.serf.members.alive_servers()
        return [each for each in servers if each != own] if own in servers else []

    def stats(self) -> dict[str, int]:
        """Returns gauges, for metrics and operators."""
        queues = self._serf_queues
        return {
            "members": len(self.serf.members),
            "health_score": self.awareness.score,
            "unanswered_probes": self._prober.consecutive_failures,
            "member_time": self.serf.members.clock.time,
            "event_time": self.serf.events.clock.time,
            "query_time": self.serf.queries.clock.time,
            "queued_nodes": len(self._node_queue),
            "queued_intents": len(queues.intents),
            "queued_queries": len(queues.queries),
            "queued_events": len(queues.events),
            "queued_push_pulls": len(self._merges),
        }

    # Packets

    def receive_packet(self, data: bytes, source: Address, now: float) -> None:
        if self.is_finished:
            return
        try:
            packet = decode_packet(self._envelope.unwrap_packet(data))
        except WireError as error:
            self.refused[error.reason] += 1
            return
        self._prober.udp.on_datagram()
        self.refused.update(error.reason for error in packet.refused)
        # Pings come last: a probe may bring a suspicion of this member, and the ack then carries the refutation.
        for message in sorted(packet.messages, key=lambda message: isinstance(message, Ping)):
            try:
                self._on_message(message, source, now)
            except WireError as error:
                self.refused[error.reason] += 1
            self._forward_events(now)

    def _on_message(self, message: PacketMessage, source: Address, now: float) -> None:
        match message:
            case Ping():
                if not self.namesakes.on_ping(message):
                    self._on_ping(message, source, now)
            case IndirectPing():
                self._probe_output([self._prober.on_indirect_ping(message, source, now)], now)
            case Ack():
                if not self.namesakes.on_ack(message, now):
                    self._on_ack(message, now)
            case Nack():
                self._prober.on_nack(message)
            case Alive():
                self.membership.on_alive(message, now)
            case Suspect():
                self.membership.on_suspect(message, now)
            case Dead():
                self.membership.on_dead(message, now)
            case User(payload=payload):
                self.serf.on_message(payload, now)
            case _:
                assert_never(message)

    def _on_ping(self, ping: Ping, source: Address, now: float) -> None:
        if ping.node not in ("", self.config.name):
            raise WireError(Reason.NOT_FOR_US)
        address = reply_address(ping, source)
        if not address.is_usable:
            raise WireError(Reason.BAD_ADDRESS)
        ack = Ack(sequence=ping.sequence, payload=encode_coordinate(self.coordinates.coordinate))
        self._probe_output([Send(address, (ack,))], now)

    def _on_ack(self, ack: Ack, now: float) -> None:
        match self._prober.on_ack(ack, now):
            case Send() as send:
                self._probe_output([send], now)
            case Acked(node=node, payload=payload, round_trip_s=round_trip_s) if payload:
                self.coordinates.observe(node.name, decode_coordinate(payload), round_trip_s)
            case Found(address=address):
                if sum(exchange.kind is ExchangeKind.JOIN for exchange in self._exchanges.values()) < _MAX_CONCURRENT_SEARCH_JOINS:
                    self.join(address, now, ignore_old_events=False)
            case _:
                pass

    # Streams

    def receive_stream(self, message: StreamMessage, now: float) -> bytes | None:
        """Handles a message from a stream. Returns the response to send on the same stream, or None."""
        if self.is_finished:
            return None
        try:
            response = self._on_request(message, now)
        except WireError as error:
            self.refused[error.reason] += 1
            response = None
        self._forward_events(now)
        return None if response is None else self._encode_for_stream(response, dialled=False)

    def refuse_stream(self, error: WireError) -> bytes | None:
        """Counts a stream that could not be read. Returns the response to send, or None. Only encryption problems get a response."""
        self.refused[error.reason] += 1
        if error.reason in (Reason.ENCRYPTED, Reason.NOT_ENCRYPTED, Reason.WRONG_KEY):
            return self._encode_for_stream(Err(error=error.detail or "no installed key can decrypt the stream"), dialled=False)
        return None

    def _on_request(self, message: StreamMessage, now: float) -> StreamMessage | None:
        match message:
            case Ping(node=node, sequence=sequence):
                if node not in ("", self.config.name):
                    raise WireError(Reason.NOT_FOR_US)
                self._prober.udp.on_tcp_ping()
                return Ack(sequence=sequence)
            case PushPull():
                if not self._merges.has_room(size(message)):
                    raise WireError(Reason.QUEUE_FULL, "push-pulls")
                state = self._state(join=message.join)  # before the merge: the state without the peer's data
                self._start_merge(self._merge(message, ignore_old_events=False), size(message), now)
                return state
            case User(payload=payload):
                self.serf.on_message(payload, now)
                return None
            case Ack() | Err():
                raise WireError(Reason.UNKNOWN_TYPE, "not a request")
            case _:
                assert_never(message)

    def on_stream_response(self, exchange: int, response: StreamMessage, now: float) -> None:
        known = self._exchanges[exchange]
        match response:
            case PushPull() if known.kind is not ExchangeKind.PING:
                if self._merges.has_room(size(response)):
                    self._start_merge(self._merge_response(exchange, response), size(response), now)
                    return
                self.refused[Reason.QUEUE_FULL] += 1
                error = "too many concurrent push/pull requests"
            case Ack(sequence=known.sequence) if known.kind is ExchangeKind.PING:
                self._prober.on_stream_ack(known.sequence)
                error = ""
            case Err(error=text):
                error = f"refused: {text}"
            case _:
                error = "unexpected response"
        self.on_stream_failure(exchange, error)

    def on_stream_failure(self, exchange: int, error: str) -> None:
        """Finishes an exchange, and reports ``ExchangeDone``. An empty ``error`` means that it succeeded."""
        known = self._exchanges.pop(exchange)
        self._output.events.append(ExchangeDone(exchange, known.kind, known.address, error))

    # Push-pulls

    def _start_merge(self, steps: CooperativeTask[object], size: int, now: float) -> None:
        """Queues a merge and runs its first slice, so that a short merge is complete when this call returns. ``tick`` runs the remaining
        slices."""
        self._merges.add(steps, size, now)
        self._continue_merges(now)

    def _continue_merges(self, now: float) -> None:
        self._merges.run(now)
        self._forward_events(now)

    def _merge(self, remote: PushPull, *, ignore_old_events: bool, dialled: Address | None = None) -> CooperativeTask[str]:
        """Applies a push-pull. Returns an error text, or an empty string on success."""
        try:
            yield from merge(remote, self.membership, self.serf, self.refused, ignore_old_events=ignore_old_events, dialled=dialled)
        except WireError as error:
            self.refused[error.reason] += 1
            return str(error)
        self.is_settled = True
        return ""

    def _merge_response(self, exchange: int, response: PushPull) -> CooperativeTask[None]:
        known = self._exchanges[exchange]
        error = yield from self._merge(response, ignore_old_events=known.ignore_old_events, dialled=known.address)
        # Resuming the task passes in the current time.
        now = yield 0
        if known.kind is ExchangeKind.JOIN and not error:
            self.serf.announce_join(now)
        self._forward_events(now)  # the new members are reported before the end of the exchange
        self.on_stream_failure(exchange, error)

    def _state(self, *, join: bool) -> PushPull:
        return PushPull(join=join, rows=self.membership.rows(), user_state=self.serf.state())

    def _open(self, exchange: _Exchange, message: StreamMessage, now: float) -> int:
        self._last_exchange += 1
        self._exchanges[self._last_exchange] = exchange
        data = self._encode_for_stream(message, dialled=True)
        deadline = now + self.config.timing.stream_timeout_s
        self._output.streams.append(OpenStream(self._last_exchange, exchange.kind, exchange.address, data, deadline))
        return self._last_exchange

    def _encode_for_stream(self, message: StreamMessage, *, dialled: bool) -> bytes:
        return self._envelope.wrap_stream(encode_stream(message, compress=self.config.compress), dialled=dialled)

    # Time

    def tick(self, now: float) -> None:
        """Performs the work that is due at ``now``. An early call does no harm."""
        if self.is_finished:
            return
        self._probe_output(self._prober.tick(now), now)
        while self._prober.udp.events:
            self._output.events.append(self._prober.udp.events.pop())
        self._check_name_conflicts(now)
        self.membership.expire(now)
        self.serf.tick(now)
        self._continue_merges(now)
        timing = self.config.timing
        if self._gossip_at <= now and not self._dissemination.is_idle:
            self._gossip_at = now + timing.gossip_interval_s
            self._output.packets += self._dissemination.gossip(len(self.serf.members), now)
        if self._push_pull_at <= now:
            self._push_pull_at = now + timing.push_pull_interval_s * push_pull_scale(len(self.membership.nodes))
            own = self.config.name
            for node in self.membership.choose(1, lambda node: node.state is NodeState.ALIVE and node.name != own):
                self._open(_Exchange(ExchangeKind.PUSH_PULL, node.address), self._state(join=False), now)
        if min(self._reap_at, self.serf.members.prune_at) <= now:
            self._reap(now)
        if self._reconnect_at <= now:
            self._reconnect_at = now + timing.reconnect_interval_s / PARTITIONED_RECONNECT_FACTOR
            if (address := self.serf.members.choose_failed()) is not None:
                self.join(address, now, ignore_old_events=False)  # after a partition, the events of the other side are new here
        while self._departure is not None and (progress := self._departure.tick(now)) is not None:
            self._forward_events(now)
            self._output.events.append(progress)
            self.is_finished = progress.step is LeaveStep.DONE

    def _check_name_conflicts(self, now: float) -> None:
        was_displaced = self.membership.is_displaced
        self._output.packets += [
            self._dissemination.packet_without_broadcasts(send.address, send.messages[0]) for send in self.namesakes.tick(now)
        ]
        self._output.events += self.namesakes.take_events()
        if was_displaced and not self.membership.is_displaced:
            self.serf.announce_join(now)  # some members may have applied the leave intent of the other process to this one

    def _reap(self, now: float) -> None:
        """Removes members that have been gone for long enough or that are to be pruned."""
        self._reap_at = now + self.config.timing.reap_interval_s
        for name in self.serf.reap(now):
            self.coordinates.forget(name)
            self.membership.forget(name)
        self._forward_events(now)

    def _probe_output(self, outputs: Sequence[ProbeOutput], now: float) -> None:
        for output in outputs:
            match output:
                case Send(address=address, messages=messages, node=node):
                    self._output.packets.append(self._dissemination.packet(address, messages, len(self.serf.members), node))
                case PingStream(node=node, ping=ping):
                    self._open(_Exchange(ExchangeKind.PING, node.address, sequence=ping.sequence), ping, now)
                case _:
                    assert_never(output)

    # Commands

    def join(self, address: Address, now: float, *, ignore_old_events: bool = True) -> int:
        """Starts a push-pull with the member at ``address``. An ``ExchangeDone`` with the returned number follows. With
        ``ignore_old_events``, user events that were sent before the join are not delivered."""
        return self._open(_Exchange(ExchangeKind.JOIN, address, ignore_old_events), self._state(join=True), now)

    def search(self, name: str, address: Address) -> None:
        """Pings a node that is not a member, and joins it if it responds. The ping carries the name, so that a node of another pool that
        now has the address is not joined."""
        if self.serf.members.member(name) is None and address.is_usable and self._departure is None:
            self._output.packets.append(self._dissemination.packet_without_broadcasts(address, self._prober.search(name, address)))

    def prefer(self, name: str, node_id: str, host: str, now: float) -> None:
        """Resolves a name conflict in favour of the process with this node ID, if it is alive. If both processes have that ID, because one
        runs on a copy of the other's data directory, the one at ``host`` wins."""
        self.namesakes.prefer(name, node_id, host, now)
        self._forward_events(now)

    def follow_restore(self, cluster: str, own: Collection[str], others: Collection[str], now: float) -> bool:
        """Returns whether this client may switch to new servers that have restored its ``cluster`` from a backup.

        ``own`` are the alive servers that may belong to its cluster, and ``others`` are the rest. If such new servers have just appeared
        and most of ``own`` are suspected, all of ``own`` are declared dead without the usual wait.
        """
        may_switch = self._restored.follow(cluster, own, others, now)
        self._forward_events(now)
        return may_switch

    def recall(self, name: str, address: Address, tags: Mapping[str, str], now: float) -> None:
        """Adds a member with the status failed, because the catalog knows it and gossip does not. With port 0, nothing is sent to its
        address."""
        self.serf.recall(name, address, tags, now)
        self._forward_events(now)

    def leave(self, now: float) -> None:
        """Starts a graceful leave; ``LeaveProgress`` events report each step. A second call has no effect."""
        if self._departure is not None or self.is_finished:
            return
        if self.membership.is_displaced:  # another process has this name, and the pool would mark that one as left
            self.is_finished = True
            self._output.events.append(LeaveProgress(LeaveStep.DONE))
            return
        self.serf.members.is_leaving = True
        own = self.config.name
        alone = not any(node.name != own and not node.state.is_gone for node in self.membership.nodes.values())

        self._departure = Departure(self.config.timing, self._serf_queues.intents, self._node_queue, self.membership.leave, alone)
        self._output.events.append(self._departure.start(self.serf.announce_leave(own, now), now))
        self._forward_events(now)

    def force_leave(self, name: str, now: float, *, prune: bool, known_elsewhere: bool = False) -> None:
        """Announces on behalf of a member that it leaves. An alive member refutes this; for this member's own name, nothing is sent. With
        ``prune``, a member that is gone has been removed when this returns. Raises ``NotFound`` for an unknown name, unless it is
        ``known_elsewhere``."""
        if name == self.config.name:
            return
        if self.serf.members.member(name) is None and not known_elsewhere:
            raise NotFound(f"there is no member named {name!r}")
        self.serf.announce_leave(name, now, prune=prune)
        self._forward_events(now)
        if self.serf.members.prune_at <= now:
            self._reap(now)

    def set_tags(self, tags: Mapping[str, str], now: float) -> None:
        self.membership.set_meta(encode_tags(tags))
        self._forward_events(now)

    def user_event(self, name: str, payload: bytes, now: float, *, coalesce: bool) -> None:
        """Sends a user event to every member, including this one. Raises ``BadRequest`` if it is too long."""
        self.serf.user_event(name, payload, coalesce=coalesce)
        self._forward_events(now)

    def send_query(self, request: QueryRequest, now: float) -> QueryKey:
        """Sends a query to every member. ``QueryAcked``, ``QueryResponded`` and finally ``QueryClosed`` follow, with the returned key."""
        key = self.serf.send_query(request, now)
        self._forward_events(now)
        return key

    def finish_key_change(self, change: KeyChangeRequested, error: str, now: float) -> None:
        """Applies and confirms a key change that the driver has stored. With an ``error``, only responds with that error."""
        self.serf.finish_key_change(change, error)
        self._forward_events(now)

    def _forward_events(self, now: float) -> None:
        """Passes events from memberlist's layer to Serf's layer, and the output of Serf's layer to the driver."""
        for event in self.membership.take_events():
            self.serf.on_node_event(event, now)
            if isinstance(event, NodeJoined):
                self.namesakes.on_joined(event.node)
        self._output.events += self.serf.take_events()
        for address, payload in self.serf.take_direct_messages():
            self._output.packets.append(self._dissemination.packet_without_broadcasts(address, User(payload=payload)))


def push_pull_scale(members: int) -> int:
    """The factor by which the push-pull interval grows: large pools exchange their state less often."""
    return 1 if members <= 32 else math.ceil(math.log2(members) - math.log2(32)) + 1
