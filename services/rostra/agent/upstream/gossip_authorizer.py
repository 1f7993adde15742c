"""Has a catalog authorize the cluster-wide operations that this agent performs through gossip: force-leave and keyring changes."""

import secrets
from typing import Final

from grpc import aio

from rostra.common.access.operations import GossipOperation
from rostra.common.role_clients.calls import REQUEST_ID_BYTES, RetryPolicy
from rostra.common.role_clients.catalog import CatalogClient
from rostra.common.rpc.hold_time import call_limit_s
from rostra.errors import Timeout, Unavailable
from rostra.views.servers import Servers

FORCE_LEAVE_TIMEOUT_S: Final = 2.0
"""How long force-leave waits for each server."""


class GossipAuthorizer:
    """Authorizes gossip operations with a server.

    The caller must also check the permission locally. For force-leave, that check alone decides if no server responds.
    """

    def __init__(self, servers: Servers) -> None:
        self._servers = servers

    async def authorize(self, operation: GossipOperation, member: str = "") -> None:
        """Raises ``PermissionDenied`` if the current task's token may not perform the operation.

        If no server responds, a keyring operation fails. Force-leave is allowed, because operators need it to repair a cluster.
        """
        is_repair = operation is GossipOperation.FORCE_LEAVE
        request_id, timeout_s = (
            secrets.token_bytes(REQUEST_ID_BYTES),
            FORCE_LEAVE_TIMEOUT_S if is_repair else call_limit_s(self._servers.hold_s),
        )

        async def authorize_at(channel: aio.Channel, _hold_s: float) -> None:
            await CatalogClient(channel).authorize(operation, member, request_id=request_id, timeout_s=timeout_s)

        try:
            await self._servers.call_with_retries(authorize_at, RetryPolicy.AT_EACH_SERVER)
        except Unavailable, Timeout:
            if not is_repair:
                raise
