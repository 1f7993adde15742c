"""Metrics of gossip under Consul's names. The counters are sums over both pools."""

from typing import Final

from rostra.common.model.members import MemberChange, MemberChangeKind
from rostra.common.telemetry.consul_names import ConsulMetrics, MetricKind
from rostra.gossip.effects import CoreEvent
from rostra.gossip.swim.membership import NodeSuspected

FLAP_S: Final = 60.0

GOSSIP: Final = ConsulMetrics(
    {
        "memberlist.health.score": (MetricKind.GAUGE, "Local health score in the LAN pool, from 0 (this node's probes are on time) to 7"),
        "memberlist.msg.suspect": (MetricKind.COUNTER, "Times a member became suspected"),
        "serf.member.failed": (MetricKind.COUNTER, "Times a member failed"),
        "serf.member.flap": (MetricKind.COUNTER, "Times a member returned within a minute after it had failed"),
        "serf.member.join": (MetricKind.COUNTER, "Times a member joined or returned"),
        "serf.member.left": (MetricKind.COUNTER, "Times a member left"),
        "serf.member.update": (MetricKind.COUNTER, "Times the tags of a member changed"),
    },
    labels={"memberlist.health.score": ()},
)
_COUNTERS: Final = {
    MemberChangeKind.FAILED: "serf.member.failed",
    MemberChangeKind.JOINED: "serf.member.join",
    MemberChangeKind.RETURNED: "serf.member.join",
    MemberChangeKind.LEFT: "serf.member.left",
    MemberChangeKind.UPDATED: "serf.member.update",
}


class PoolMetrics:
    """Counts the events of one pool. It remembers a failed member until its next change, which at the latest is its removal, in order to
    count flaps."""

    def __init__(self) -> None:
        self._failed_at: dict[str, float] = {}

    def count(self, event: CoreEvent, now: float) -> None:
        match event:
            case MemberChange(kind=kind, member=member):
                failed_at = self._failed_at.pop(member.name, None)
                if kind is MemberChangeKind.FAILED:
                    self._failed_at[member.name] = now
                elif kind is MemberChangeKind.RETURNED and failed_at is not None and now - failed_at < FLAP_S:
                    GOSSIP.count("serf.member.flap")
                if kind in _COUNTERS:
                    GOSSIP.count(_COUNTERS[kind])
            case NodeSuspected():
                GOSSIP.count("memberlist.msg.suspect")
            case _:
                pass
