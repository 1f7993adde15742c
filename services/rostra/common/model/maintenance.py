"""Orders to enable or disable maintenance mode remotely, which the leader passes to the agent of a node."""

from hashlib import blake2b
from typing import Final

from msgspec import Struct

NOTICE: Final = "rostra:maintenance"
"""The name of the gossip event that notifies an agent to fetch its orders. It is not in Consul's format, so it appears in no list of
events."""
FETCH_S: Final = 5.0
"""How long the leader waits for an agent to fetch an order."""
REPORT_S: Final = 5.0
"""How long the leader then waits for the agent's report. The agent first waits up to 3 s until the catalog has the change."""
MAX_REASON_BYTES: Final = 4096


class MaintenanceOrder(Struct, frozen=True):
    """One order. ``service_id`` is empty for the whole node. ``service_name`` is the name on which the caller's permission was checked."""

    id: bytes
    service_id: str
    service_name: str
    enable: bool
    reason: str


def notice_for(node: str) -> bytes:
    """Returns the payload of ``NOTICE`` for a node. It is a digest, because an event is short and a name may be long."""
    return blake2b(node.lower().encode(), digest_size=16).digest()
