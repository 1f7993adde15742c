"""What is sent to an agent: bytes, by which listener, and to which of the two."""

from dataclasses import dataclass

AGENTS = ("server", "client")
SERVER_ID = "11111111-1111-4111-8111-111111111111"
CLIENT_ID = "22222222-2222-4222-8222-222222222222"
CLUSTER_ID = "33333333-3333-4333-8333-333333333333"
STORE_ID = "44444444-4444-4444-8444-444444444444"
"""Cluster and store get their IDs when they begin. Messages hold these instead, of the same length, until they are sent."""


@dataclass(frozen=True, slots=True)
class Message:
    """``listener`` is a name from ``pair.LISTENERS``. Of a gRPC call, which has a ``method``, the ``parts`` are requests; else they are
    written one after the other."""

    agent: str
    listener: str
    parts: tuple[bytes, ...]
    method: str = ""

    def __str__(self) -> str:
        shown = ", ".join(part[:2000].hex() + ("…" if len(part) > 2000 else "") for part in self.parts)
        return f"to the {self.listener} of the {self.agent}{self.method and ', '}{self.method}: {shown}"
