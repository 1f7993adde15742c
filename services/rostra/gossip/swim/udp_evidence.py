"""Distinguishes blocked UDP from a slow machine, using the results of gossip probes.

A probe is a UDP ping with a TCP ping as a fallback. Load only delays the UDP responses, whereas a firewall drops all of them.
"""

from typing import Final

from msgspec import Struct

from rostra.gossip.swim.membership import Node

OWN_PROBES: Final = 5
"""This member counts as blocked after this many probes that succeeded only over TCP, without any UDP response in between."""
PEER_PROBES: Final = 2
"""Another member is reported after this many of its probes succeeded only over TCP."""
ONE_WAY_PROBES: Final = 3
"""The limit if outgoing TCP is blocked too. It is lower than ``OWN_PROBES``, because each failed probe makes the next one longer."""
_PEERS_MAX: Final = 1024


class OnlyTcp(Struct, frozen=True):
    """An event: a member responds over TCP, but not over UDP. It is not repeated until the member has responded over UDP again."""

    node: Node


class UdpEvidence:
    """Counts the probes that succeeded only over TCP."""

    def __init__(self) -> None:
        self.events: list[OnlyTcp] = []
        self._since_response = 0
        """TCP-only probes since the last ack or nack over UDP."""
        self._since_datagram = 0
        """TCP-only probes since any datagram arrived."""
        self._last_target = ""
        self._has_several_targets = False
        self._by_peer: dict[str, int] = {}
        self._was_pinged = False
        """A ping has arrived over TCP since the last failed probe or UDP response."""
        self._one_way_probes = 0
        """Failed probes since the last UDP response, during which other members reached this one over TCP."""

    @property
    def is_blocked(self) -> bool:
        """Whether UDP is blocked at this member. If only one peer is silent while other datagrams arrive, the fault is at that peer."""
        if self._one_way_probes >= ONE_WAY_PROBES:
            return True
        return self._since_response >= OWN_PROBES and (self._has_several_targets or self._since_datagram >= OWN_PROBES)

    def on_datagram(self) -> None:
        """Records that a datagram has arrived."""
        self._since_datagram = 0

    def on_udp_response(self, member: str = "") -> None:
        """Records an ack or a nack, however late: UDP works in both directions. ``member`` is the peer whose probe succeeded, if any."""
        self._since_response, self._last_target, self._has_several_targets = 0, "", False
        self._by_peer.pop(member, None)
        self._was_pinged = False
        self._one_way_probes = 0

    def on_tcp_ping(self) -> None:
        """Records a ping over TCP, which means that its sender got no response over UDP."""
        self._was_pinged = True

    def on_probe_failed(self) -> None:
        """Records a probe that failed over both UDP and TCP."""
        self._one_way_probes += self._was_pinged
        self._was_pinged = False

    def on_tcp_only_response(self, node: Node) -> None:
        """Records a probe that succeeded only over TCP."""
        self._since_response += 1
        self._since_datagram += 1
        self._has_several_targets |= self._last_target not in ("", node.name)
        self._last_target = node.name
        if len(self._by_peer) >= _PEERS_MAX:
            self._by_peer.clear()
        count = self._by_peer[node.name] = self._by_peer.get(node.name, 0) + 1
        if count == PEER_PROBES:
            self.events.append(OnlyTcp(node))
