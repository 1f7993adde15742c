"""The sizes that both sides of a stream of batches keep to (``batch.proto``), and the calls that go first."""

from __future__ import annotations

from typing import Final

MAX_CALLS: Final = 64
"""In one message. A listener starts them in one turn of its event loop."""
MAX_OPEN: Final = 1000
"""Calls in progress on one stream: as many as a connection has direct ones."""
MAX_REQUEST_BYTES: Final = 8192
"""Of one call, with its token and the address of its client."""
URGENT: Final = frozenset(
    {"/rostra.v1.SessionService/RenewSession", "/rostra.v1.SessionService/RenewSessions"}
    | {"/rostra.v1.AgentlessService/SendHeartbeat", "/rostra.v1.AgentlessService/ReportReplica"}
)
"""These overtake other calls in both directions, because a late one costs its client a lock, or its place in DNS."""
