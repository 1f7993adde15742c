"""The size limits that both sides of a batch stream observe (``batch.proto``), and the calls that have priority."""

from typing import Final

MAX_CALLS: Final = 64
"""The most calls in one message. A listener starts them in one iteration of its event loop."""
MAX_OPEN: Final = 1000
"""The most calls in progress on one stream. It equals the limit of direct calls on one connection."""
MAX_REQUEST_BYTES: Final = 8192
"""The maximum size of one call's request, including its token and its client's address."""
URGENT: Final = frozenset(
    {"/rostra.v1.SessionService/RenewSession", "/rostra.v1.SessionService/RenewSessions"}
    | {"/rostra.v1.AgentlessService/SendHeartbeat", "/rostra.v1.AgentlessService/ReportReplica"}
)
"""The methods that overtake other calls in both directions, because a late renewal or heartbeat costs its client a lock or its DNS
record."""
