"""The leader's record of the connected replicas: gateway and DNS processes that run without a node. Pure: the caller passes the time.

Each replica reports to the leader periodically. Gateway replicas also relay the TTL heartbeats of applications that have no agent. While
none is connected, a missing heartbeat says nothing about an application, and many frameworks never register a second time. Instances are
therefore removed only once their applications could have reached the leader.
"""

import math
from collections import Counter, OrderedDict
from typing import Final

from rostra.common.model.virtual_nodes import FAST_REPORT_S, REPORT_S
from rostra.v1 import common_pb2
from rostra.v1.common_pb2 import ConnectedReplica

TIMEOUT_S: Final = 4 * REPORT_S
"""How long a replica counts as connected after its last report. This leaves it time to switch servers. It must stay below the shortest
removal time, one minute."""
MAX_REPLICAS: Final = 4096
BEHIND_S: Final = 1.5 * FAST_REPORT_S
"""A replica whose heartbeats are delayed by more than this is reported as late."""
RECENT_MINUTES: Final = 5


class ReplicaPresence:
    """The replicas' latest reports. The connection times restart with each term, and after the leader has stalled."""

    def __init__(self) -> None:
        self._reports: OrderedDict[str, tuple[float, ConnectedReplica]] = OrderedDict()
        """The time and content of each replica's last report, by lowercase name, oldest first."""
        self._paces: dict[str, tuple[float, float]] = {}
        """For each replica that is expected to report every second (its "pace"): when its last report arrived, and how long the heartbeats
        in it had waited."""
        self._expiries: Counter[int] = Counter()
        """The number of expired TTL checks in each minute."""
        self._observed_since = math.inf
        """Since when this server has been able to receive reports."""
        self._connected_since = 0.0
        """Since when some gateway replica has been connected without a break, and when the last request from one arrived."""
        self._gateway_at = -math.inf

    def restart(self) -> None:
        self._observed_since = math.inf
        self._gateway_at = -math.inf

    def observe(self, now: float) -> None:
        """Records that this server can receive reports."""
        self._observed_since = min(self._observed_since, now)

    def report(self, replica: ConnectedReplica, now: float) -> None:
        name = replica.name.lower()
        self._reports[name] = now, replica
        self._reports.move_to_end(name)
        if len(self._reports) > MAX_REPLICAS:
            self._reports.popitem(last=False)
        if replica.is_gateway:
            self.note_gateway(now)

    def note_pace(self, name: str, delay_s: float, now: float, *, expects_more: bool) -> None:
        """Records how long the heartbeats in a replica's report had waited. Without ``expects_more``, the replica's silence does not count
        as a delay."""
        self._paces.pop(name, None)
        if expects_more and len(self._paces) < MAX_REPLICAS:
            self._paces[name] = now, delay_s

    def note_expiry(self, now: float) -> None:
        self._expiries[int(now // 60)] += 1

    def health(self, now: float) -> common_pb2.HeartbeatHealth:
        """Returns the heartbeat delay of the slowest replica, and the number of recent expiries.

        A silent replica is indistinguishable from a dead one, so it counts as late only for ``TIMEOUT_S``.
        """
        self._paces = {name: pace for name, pace in self._paces.items() if now - pace[0] <= TIMEOUT_S}
        self._expiries = Counter({minute: count for minute, count in self._expiries.items() if now // 60 - minute < RECENT_MINUTES})
        health = common_pb2.HeartbeatHealth(recent_expiries=self._expiries.total())
        delay_s, name = max(((now - at + waited_s, name) for name, (at, waited_s) in self._paces.items()), default=(0.0, ""))
        if delay_s > BEHIND_S:
            health.delay_ms = int(delay_s * 1000)
            health.late_replica = name
        return health

    def note_gateway(self, now: float) -> None:
        """Records any request from a gateway replica."""
        if now - self._gateway_at > TIMEOUT_S:
            self._connected_since = now
        self._gateway_at = now

    def is_connected(self, now: float, *, for_s: float = 0.0) -> bool:
        """Whether some gateway replica has been connected for this long."""
        return now - self._gateway_at <= TIMEOUT_S and now - self._connected_since >= for_s

    def gateways(self, now: float) -> common_pb2.GatewayPresence.ValueType:
        """Returns whether a gateway replica is connected. Unknown until this server has been able to receive reports for ``TIMEOUT_S``."""
        if self.is_connected(now):
            return common_pb2.GATEWAY_PRESENCE_CONNECTED
        return common_pb2.GATEWAY_PRESENCE_MISSING if now - self._observed_since > TIMEOUT_S else common_pb2.GATEWAY_PRESENCE_UNKNOWN

    def replicas(self, now: float) -> list[ConnectedReplica]:
        recent = [(at, replica) for at, replica in self._reports.values() if now - at <= TIMEOUT_S]
        for at, replica in recent:
            replica.age_ms = round((now - at) * 1000)
        return [replica for _, replica in recent]
