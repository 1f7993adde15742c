"""Ensures that a node runs only one consensus and one local process (docs/design/processes.md#identity-checks).

These are the *sole roles*. The node's gossip process admits the first process that reports one, and refuses later ones.
``generations`` has the exceptions.
"""

import asyncio
import logging
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Final

from grpc import aio

from rostra.agent.node.generations import Store, generations_of
from rostra.agent.node.roster import UNCHECKED_AFTER_TICKS
from rostra.common.model.processes import ProcessState
from rostra.common.role_clients.calls import response_of
from rostra.errors import Conflict, PermissionDenied, RostraError
from rostra.v1.processes_pb2 import NodeProcess, ReportRequest
from rostra.v1.processes_pb2_grpc import ProcessServiceStub
lazy from rostra.agent.context import ProcessContext

log = logging.getLogger("rostra.agent")

SOLE_ROLES: Final = frozenset({"consensus", "local"})
SUCCESSOR: Final = "successor"
"""The process ID with which a process asks for a role if it may have a running predecessor."""
RECONNECT_GRACE_S: Final = 15.0
"""After its start, gossip refuses the process ID ``SUCCESSOR`` for this long, so that a running predecessor keeps its role."""
CONNECT_TIMEOUT_S: Final = 6.0
"""Longer than a connection attempt that started during a partition."""
POLL_INTERVAL_S: Final = 0.25


async def require_role(gossip: aio.Channel, process: NodeProcess, stores: Mapping[str, Store]) -> None:
    """Raises ``Conflict`` if another process has a sole role of ``process``, or has replaced one of its ``stores``.

    The process is reported as stopped, so that gossip checks it without adding it to the list.
    """
    process.state = ProcessState.STOPPED.value
    report = ReportRequest(process=process, generations=generations_of(stores))
    call = ProcessServiceStub(gossip).Report(iter([report]), timeout=CONNECT_TIMEOUT_S, wait_for_ready=True)
    with suppress(PermissionDenied):  # gossip does not list this process
        await response_of(call.read())


async def wait_while_replaced(
    gossip: aio.Channel, process: NodeProcess, stores: Mapping[str, Store], lacks_catalog: Callable[[], bool]
) -> None:
    """Blocks while another process has taken over this one's sole role. The stream to gossip will then stop this process.

    Returns if the role is free or gossip is down. If the node's catalog is down too, it keeps waiting, because the whole server may have
    been replaced or removed.
    """
    while True:
        try:
            return await require_role(gossip, process, stores)
        except RostraError as error:
            if not (isinstance(error, Conflict) or lacks_catalog()):
                return None
        await asyncio.sleep(1)


async def wait_for_successor(store: Store) -> None:
    """Gives the successor of a replaced local process time to restart, before this one removes its services from the catalog."""
    with suppress(TimeoutError):
        async with asyncio.timeout(UNCHECKED_AFTER_TICKS):
            while store.is_replaced:  # noqa: ASYNC110  # another thread may claim
                await asyncio.sleep(POLL_INTERVAL_S)


def adopt_node_id(gossip: ProcessContext, node_id: str) -> None:
    """Restarts gossip with the node ID of the Raft log, if its own differs. Raises ``RostraError`` if its own ID is configured."""
    if node_id == gossip.identity.id:
        return
    if gossip.settings.identity.node_id:
        raise RostraError(f"node_id is configured as {gossip.identity.id}, but the Raft log belongs to {node_id}: set node_id to that ID")
    log.warning("the Raft log has a different node ID: restarting gossip with that ID", extra={"was": gossip.identity.id, "is": node_id})
    gossip.stop(f"-node-id={node_id}")
