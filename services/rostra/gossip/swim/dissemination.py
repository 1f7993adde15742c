"""Packs messages into datagrams. Broadcasts are added to packets that are sent anyway, and are also sent in packets of their own at each
gossip interval (SWIM section 4.1; gossip-wire section 11). *Broadcasts* are queued messages for the whole pool: memberlist's alive, suspect
and dead messages (``node_queue``), and those of Serf, the layer above."""

from collections.abc import Sequence
from typing import NamedTuple

from rostra.gossip.swim.broadcasts import BroadcastQueue
from rostra.gossip.swim.membership import Membership, Node, NodeState
from rostra.gossip.swim.timing import Timing
from rostra.gossip.wire.address import Address
from rostra.gossip.wire.envelope import Envelope
from rostra.gossip.wire.messages import PacketMessage, encode_message
from rostra.gossip.wire.packets import COMPOUND_HEADER_BYTES, COMPOUND_PART_BYTES, MAX_COMPOUND_PARTS, encode_packet
from rostra.gossip.wire.versions import CHECKSUM_PMAX


class SendPacket(NamedTuple):
    """A datagram, ready to send."""

    address: Address
    data: bytes


class SerfQueues:
    """The broadcast queues of Serf's layer, most important first. *Intents* announce that a member joins or leaves."""

    def __init__(self, timing: Timing, packet_overhead: int = 0) -> None:
        max_bytes = timing.packet_bytes - packet_overhead - COMPOUND_HEADER_BYTES - COMPOUND_PART_BYTES
        self.intents = BroadcastQueue(timing.retransmit_mult, max_bytes=max_bytes)
        self.queries = BroadcastQueue(timing.retransmit_mult, max_bytes=max_bytes)
        self.events = BroadcastQueue(timing.retransmit_mult, max_bytes=max_bytes)

    @property
    def in_order(self) -> tuple[BroadcastQueue, ...]:
        return self.intents, self.queries, self.events


class Dissemination:
    """Turns messages into datagrams, and fills the remaining space with broadcasts."""

    def __init__(
        self,
        membership: Membership,
        node_queue: BroadcastQueue,
        serf_queues: SerfQueues,
        envelope: Envelope,
        timing: Timing,
        *,
        compress: bool,
    ) -> None:
        self._membership = membership
        self._node_queue = node_queue
        self._serf_queues = serf_queues
        self._envelope = envelope
        self._timing = timing
        self._compress = compress

    @property
    def is_idle(self) -> bool:
        """Whether there is nothing to send, or nobody to send it to."""
        return self._membership.is_alone or (not self._node_queue and not any(self._serf_queues.in_order))

    def gossip(self, serf_members: int, now: float) -> list[SendPacket]:
        """Runs one gossip round: a packet of broadcasts for each of a few random members. Dead members are included for
        ``gossip_to_the_dead_s``, because they may be alive and must then refute. ``serf_members`` is the number of members that Serf's
        layer knows; it determines how often Serf's broadcasts are repeated."""
        if self.is_idle:
            return []
        own, horizon = self._membership.local.name, now - self._timing.gossip_to_the_dead_s
        packets = []
        for node in self._membership.choose(
            self._timing.gossip_nodes,
            lambda node: node.name != own and (not node.state.is_gone or (node.state is NodeState.DEAD and node.changed_at >= horizon)),
        ):
            if parts := self._take(self._space, serf_members, MAX_COMPOUND_PARTS):
                packets.append(self._packet(node.address, parts, node))
        return packets

    def packet(self, address: Address, messages: Sequence[PacketMessage], serf_members: int, node: Node | None = None) -> SendPacket:
        """Packs these messages into one datagram, with as many broadcasts as fit. ``node`` is the member at ``address``, if it is known."""
        parts = [encode_message(message) for message in messages]
        space = self._space - sum(len(part) + COMPOUND_PART_BYTES for part in parts)
        return self._packet(address, parts + self._take(space, serf_members, MAX_COMPOUND_PARTS - len(parts)), node)

    def packet_without_broadcasts(self, address: Address, message: PacketMessage) -> SendPacket:
        """Packs one message, without broadcasts."""
        return self._packet(address, [encode_message(message)], None)

    @property
    def _space(self) -> int:
        return self._timing.packet_bytes - COMPOUND_HEADER_BYTES - self._envelope.packet_overhead

    def _take(self, space: int, serf_members: int, at_most: int) -> list[bytes]:
        taken = self._node_queue.take(space, COMPOUND_PART_BYTES, len(self._membership.nodes), at_most)
        for queue in self._serf_queues.in_order:
            left = space - sum(len(part) + COMPOUND_PART_BYTES for part in taken)
            taken += queue.take(left, COMPOUND_PART_BYTES, serf_members, at_most - len(taken))
        return taken

    def _packet(self, address: Address, parts: Sequence[bytes], node: Node | None) -> SendPacket:
        # ``pmax`` is the highest protocol version that the receiver supports.
        checksum = node is not None and node.versions.pmax >= CHECKSUM_PMAX
        return SendPacket(address, self._envelope.wrap_packet(encode_packet(parts, compress=self._compress, checksum=checksum)))
