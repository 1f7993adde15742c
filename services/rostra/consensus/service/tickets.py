"""Tickets are secrets that prove that a caller is a server, where certificates cannot (docs/design/access-control.md#tickets).

Trust rests on addresses: the process that responds at the known address of a server counts as that server. Each call to another server
carries a ticket that is valid only for that receiver. To verify it, the receiver connects to the servers that it knows, requests the
digests of their tickets, and compares them.
"""

import asyncio
import contextvars
import hashlib
import hmac
import secrets
from collections.abc import Awaitable, Callable, Iterable
from typing import Any, Final

from grpc import aio

from rostra.common.listener.gate import PeerStatus
from rostra.consensus.core.model import PeerId
from rostra.errors import RostraError
from rostra.v1 import consensus_pb2

TICKET_KEY: Final = "x-rostra-ticket"


class Tickets:
    """The tickets that this process sends. They become invalid when it exits."""

    def __init__(self) -> None:
        self._secret = secrets.token_bytes(32)

    def ticket_for(self, node_id: str) -> str:
        """The ticket for calls to this node."""
        return hmac.digest(self._secret, node_id.encode(), "sha256").hex()

    def digest_for(self, node_id: str) -> bytes:
        """Returns the digest with which that node verifies the ticket that it receives. The digest is not secret."""
        return _digest(self.ticket_for(node_id))


class TicketCheck:
    """Verifies the tickets of incoming calls. ``servers`` returns the other servers of the datacenter. ``get_status`` returns the status of
    one of them, including the ticket digest for this node."""

    def __init__(
        self,
        servers: Callable[[], Iterable[PeerId]],
        get_status: Callable[[PeerId], Awaitable[consensus_pb2.ConsensusServiceGetStatusResponse]],
    ) -> None:
        self._servers = servers
        self._get_status = get_status
        self._digests: dict[str, bytes] = {}
        self._digest_requests: dict[str, asyncio.Task[None]] = {}

    async def standing(self, context: Any, *, needs_ticket: bool = False) -> PeerStatus:
        """Returns ``YES`` if the caller is a server, and otherwise ``NO``. With ``needs_ticket``, a caller without any ticket gets ``NO``
        immediately."""
        ticket = next((value for key, value in context.invocation_metadata() or () if key == TICKET_KEY), "")
        if needs_ticket and not ticket:  # fetching the digests would make every such call wait for each dead server
            return PeerStatus.NO
        digest, servers = _digest(ticket), {server.node_id: server for server in self._servers()}
        self._digests = {node_id: known for node_id, known in self._digests.items() if node_id in servers}
        if digest in self._digests.values():
            return PeerStatus.YES
        waiting = {self._request_digest(server) for server in servers.values()}
        while waiting:
            _, waiting = await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
            if digest in self._digests.values():
                return PeerStatus.YES
        return PeerStatus.NO

    def _request_digest(self, server: PeerId) -> asyncio.Task[None]:
        """Returns the task that fetches a server's digest. All callers share it. It outlives them, so that a caller that timed out is
        recognised at its next attempt."""
        if server.node_id not in self._digest_requests:
            # An empty context: the request must not carry the token of the caller.
            task = asyncio.create_task(
                self._fetch_digest(server), name=f"consensus: ticket of {server.node_id}", context=contextvars.Context()
            )
            task.add_done_callback(lambda _: self._digest_requests.pop(server.node_id))
            self._digest_requests[server.node_id] = task
        return self._digest_requests[server.node_id]

    async def _fetch_digest(self, server: PeerId) -> None:
        try:
            status = await self._get_status(server)
        except RostraError, aio.UsageError:  # it is down, or this server stops
            return
        if status.id.node_id == server.node_id:
            self._digests[server.node_id] = status.ticket_digest


def _digest(ticket: str) -> bytes:
    return hashlib.sha256(ticket.encode(errors="replace")).digest()
