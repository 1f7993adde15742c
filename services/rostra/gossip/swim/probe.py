"""Failure detector: probes one member after the other in ring order (SWIM sections 3.1 and 4.3), then uses indirect probes with nacks
(Lifeguard) and a ping over TCP (gossip-wire section 10). The *ring* is the shuffled list of all members. A *helper* is a member that pings
the target on this member's behalf, and sends a nack if it gets no ack. A *search* is a ping to a node that is not a member. The ``pmax`` of
a member is the highest protocol version that it supports."""

import math
import random
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple, TypedDict

from msgspec import Struct, field

from rostra.gossip.swim.awareness import Awareness
from rostra.gossip.swim.membership import Membership, Node, NodeState
from rostra.gossip.swim.timing import Timing
from rostra.gossip.swim.udp_evidence import UdpEvidence
from rostra.gossip.wire.address import Address
from rostra.gossip.wire.errors import Reason, WireError
from rostra.gossip.wire.messages import Ack, IndirectPing, Nack, PacketMessage, Ping, Suspect
from rostra.gossip.wire.versions import NACK_PMAX, STREAM_PING_PMAX

_RELAYS_MAX: Final = 1024
_SEARCHES_MAX: Final = 1024
_SEQUENCES: Final = 2**32


class Send(NamedTuple):
    """Send these messages in one datagram. ``node`` is the receiving member, or None if only its address is known."""

    address: Address
    messages: tuple[PacketMessage, ...]
    node: Node | None = None


class PingStream(NamedTuple):
    """Ping ``node`` over TCP, and pass the ack to ``on_stream_ack``."""

    node: Node
    ping: Ping


type ProbeOutput = Send | PingStream


class Acked(NamedTuple):
    """The probed member has responded. ``payload`` is its coordinate if it responded directly, otherwise empty."""

    node: Node
    payload: bytes
    round_trip_s: float


class Found(NamedTuple):
    """A node that is not a member has responded to a ``search`` at this address."""

    address: Address


class _Round(Struct):
    """The probe in progress. At ``indirect_at``, the helpers and TCP are tried. ``stream_acked`` means that the target has responded over
    TCP."""

    target: Node
    sequence: int
    started_at: float
    deadline: float
    indirect_at: float
    expected_nacks: int = 0
    nacks: int = 0
    stream_acked: bool = False


class _Relay(Struct):
    """An indirect ping that this member performs for another member."""

    requester: Address
    sequence: int
    nack: bool
    deadline: float


class Prober(Struct):
    """Runs at most one probe of its own at a time, and any number of indirect pings for other members."""

    membership: Membership
    awareness: Awareness
    """Lifeguard's score of this member's own health. A higher score is worse, and lengthens the deadline of a probe."""
    timing: Timing
    rng: random.Random
    next_probe_at: float
    other_servers: Callable[[], Sequence[Address]] = tuple
    """Returns the addresses of the other living servers, if this member is a server."""
    udp: UdpEvidence = field(default_factory=UdpEvidence)
    """Counts the probes that succeeded only over TCP, to detect blocked UDP."""
    consecutive_failures: int = 0
    """How many probes in a row got neither an ack nor a nack. While this number rises, this member is probably partitioned."""
    _ring_position: int = 0
    _sequence: int = 0
    _round: _Round | None = None
    _relays: dict[int, _Relay] = field(default_factory=dict)
    _searches: dict[int, Address] = field(default_factory=dict)

    @property
    def deadline(self) -> float:
        own = math.inf if self.membership.is_alone else self.next_probe_at
        if self._round is not None:
            own = min(self._round.indirect_at, self._round.deadline)
        return min(own, min((relay.deadline for relay in self._relays.values()), default=math.inf))

    def tick(self, now: float) -> list[ProbeOutput]:
        """Does what is due at ``now``."""
        outputs: list[ProbeOutput] = self._expire_relays(now)
        if self._round is not None and self._round.indirect_at <= now:
            outputs += self._probe_indirectly(self._round)
        if self._round is not None and self._round.deadline <= now:
            self._conclude(self._round, now)
        if self._round is None and self.next_probe_at <= now:
            self.next_probe_at = now + self.timing.probe_interval_s
            if (target := self._next_target(now)) is not None:
                outputs.append(self._start_probe(target, now))
            elif sum(not node.state.is_gone for node in self.membership.nodes.values()) == 1:
                self.udp.on_udp_response()  # no member is left whose responses could be missed
        return outputs

    def search(self, name: str, address: Address) -> Ping:
        """Returns the ping for a node that is not a member. Only a node of that name responds to it. The oldest searches are forgotten."""
        if len(self._searches) >= _SEARCHES_MAX:
            del self._searches[next(iter(self._searches))]
        ping = self._ping(name)
        self._searches[ping.sequence] = address
        return ping

    def on_ack(self, message: Ack, now: float) -> Acked | Found | Send:
        """Completes the current probe or a search, or passes the ack on to the requester of an indirect ping. Rejects any other ack as late
        or replayed."""
        self.udp.on_udp_response()
        if (address := self._searches.pop(message.sequence, None)) is not None:
            return Found(address)
        if (relay := self._relays.pop(message.sequence, None)) is not None:
            return Send(relay.requester, (Ack(sequence=relay.sequence),))
        if (current := self._round) is None or current.sequence != message.sequence:
            raise WireError(Reason.STALE, "ack")
        self._round, self.consecutive_failures = None, 0
        self.udp.on_udp_response(current.target.name)
        self.awareness.adjust(-1)
        return Acked(current.target, message.payload, now - current.started_at)

    def on_nack(self, message: Nack) -> None:
        """Counts a helper that did not reach the probed member. Rejects any other nack: it is late or replayed."""
        self.udp.on_udp_response()
        if self._round is None or self._round.sequence != message.sequence:
            raise WireError(Reason.STALE, "nack")
        self._round.nacks = min(self._round.nacks + 1, self._round.expected_nacks)

    def on_stream_ack(self, sequence: int) -> None:
        """Records that the probed member responded over TCP: it is alive, although its datagrams are lost."""
        if self._round is not None and self._round.sequence == sequence:
            self._round.stream_acked = True

    def on_indirect_ping(self, message: IndirectPing, source: Address, now: float) -> Send:
        if len(self._relays) >= _RELAYS_MAX:
            raise WireError(Reason.QUEUE_FULL, "indirect pings")
        target = Address(message.target_ip, message.target_port or self.membership.local.address.port)
        requester = reply_address(message, source)
        if not target.is_usable or not requester.is_usable:
            raise WireError(Reason.BAD_ADDRESS)
        ping = self._ping(message.node)
        self._relays[ping.sequence] = _Relay(requester, message.sequence, message.nack, now + self.timing.probe_timeout_s)
        return Send(target, (ping,))

    def _start_probe(self, target: Node, now: float) -> Send:
        ping = self._ping(target.name)
        deadline = now + self.awareness.scale(self.timing.probe_interval_s)
        self._round = _Round(target, ping.sequence, now, deadline, min(now + self.timing.probe_timeout_s, deadline))
        if target.state is not NodeState.SUSPECT:
            return Send(target.address, (ping,), target)
        # Lifeguard's buddy system: the suspect receives the suspicion together with the probe, and can refute immediately.
        accusation = Suspect(incarnation=target.incarnation, node=target.name, accuser=self.membership.local.name)
        return Send(target.address, (ping, accusation), target)

    def _probe_indirectly(self, current: _Round) -> list[ProbeOutput]:
        current.indirect_at = math.inf
        target, own = current.target, self.membership.local.name
        outputs: list[ProbeOutput] = []
        helpers = self.membership.choose(
            self.timing.indirect_checks, lambda node: node.state is NodeState.ALIVE and node.name not in (own, target.name)
        )
        if self.consecutive_failures:
            # After a failure of most members, random helpers are dead too. A server's nack shows that this member is not partitioned.
            servers = set(self.other_servers()) - {target.address, *(helper.address for helper in helpers)}
            helpers += [node for node in self.membership.nodes.values() if node.address in servers] if servers else []
        for helper in helpers:
            nack = helper.versions.pmax >= NACK_PMAX
            current.expected_nacks += nack
            request = IndirectPing(
                sequence=current.sequence,
                node=target.name,
                target_ip=target.address.ip,
                target_port=target.address.port,
                nack=nack,
                **self._source(),
            )
            outputs.append(Send(helper.address, (request,)))
        if target.versions.pmax >= STREAM_PING_PMAX:
            outputs.append(PingStream(target, self._ping(target.name, current.sequence)))
        return outputs

    def _conclude(self, current: _Round, now: float) -> None:
        self._round = None
        self.consecutive_failures = 0 if current.stream_acked or current.nacks else self.consecutive_failures + 1
        if current.stream_acked:
            self.udp.on_tcp_only_response(current.target)
            self.awareness.adjust(-1)
            return
        self.udp.on_probe_failed()
        # Missing nacks mean that our own packets are lost. If no nack was expected, assume that they are.
        self.awareness.adjust(current.expected_nacks - current.nacks if current.expected_nacks else 1)
        self.membership.accuse(current.target.name, now)

    def _next_target(self, now: float) -> Node | None:
        for _ in range(len(self.membership.ring) + 1):
            if self._ring_position >= len(self.membership.ring):
                self.membership.start_round(now)
                self._ring_position = 0
                continue
            node = self.membership.nodes[self.membership.ring[self._ring_position]]
            self._ring_position += 1
            if node.name != self.membership.local.name and not node.state.is_gone:
                return node
        return None

    def _expire_relays(self, now: float) -> list[ProbeOutput]:
        expired = [sequence for sequence, relay in self._relays.items() if relay.deadline <= now]
        relays = [self._relays.pop(sequence) for sequence in expired]
        return [Send(relay.requester, (Nack(sequence=relay.sequence),)) for relay in relays if relay.nack]

    def _ping(self, node: str, sequence: int | None = None) -> Ping:
        if sequence is None:
            self._sequence = sequence = (self._sequence + 1) % _SEQUENCES
        return Ping(sequence=sequence, node=node, **self._source())

    def _source(self) -> _Source:
        local = self.membership.local
        return {"source_ip": local.address.ip, "source_port": local.address.port, "source_node": local.name}


class _Source(TypedDict):
    source_ip: bytes
    source_port: int
    source_node: str


def reply_address(message: Ping | IndirectPing, source: Address) -> Address:
    """Returns the address to reply to: the source fields if both are set, otherwise the source of the datagram."""
    if message.source_ip and message.source_port:
        return Address(message.source_ip, message.source_port)
    return source
