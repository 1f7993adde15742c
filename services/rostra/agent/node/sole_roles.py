"""A node has one consensus and one local process. Gossip admits the first that reports (docs/design/processes.md#identity-checks)."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from grpc import aio

from rostra.common.disk_threads import on_disk
from rostra.common.model.processes import ProcessState
from rostra.common.role_clients.calls import answer_of
from rostra.errors import Conflict, PermissionDenied, RostraError, Unsupported
from rostra.v1.processes_pb2 import NodeProcess, ReportRequest
from rostra.v1.processes_pb2_grpc import ProcessServiceStub

if TYPE_CHECKING:
    from rostra.agent.context import ProcessContext

log = logging.getLogger("rostra.agent")

SOLE_ROLES: Final = frozenset({"consensus", "local"})
SUCCESSOR: Final = "successor"
RECONNECT_S: Final = 15.0
"""After its start, gossip refuses the process ID ``SUCCESSOR`` for this long, so that a running predecessor keeps its role."""
CONNECT_S: Final = 6.0
"""Longer than a connection attempt that began during a partition."""


async def require_role(gossip: aio.Channel, process: NodeProcess) -> None:
    """Raises ``Conflict`` if another process has a sole role of ``process``. Gossip checks a report of a stop, but does not list it."""
    process.state = ProcessState.STOPPED.value
    call = ProcessServiceStub(gossip).Report(iter([ReportRequest(process=process)]), timeout=CONNECT_S, wait_for_ready=True)
    with suppress(PermissionDenied, Unsupported):  # gossip does not list this process
        await answer_of(call.read())


async def wait_while_replaced(gossip: aio.Channel, process: NodeProcess, lacks_catalog: Callable[[], bool]) -> None:
    """Holds back a process that has a successor, until its link ends it. Returns if gossip is down, unless the node's catalog is down too:
    the whole server may then have been replaced or removed."""
    while True:
        try:
            return await require_role(gossip, process)
        except RostraError as error:
            if not (isinstance(error, Conflict) or lacks_catalog()):
                return None
        await asyncio.sleep(1)


async def take_node_id(gossip: ProcessContext, node_id: str) -> None:
    """Restarts gossip with the node ID of the admitted Raft log, if it has another one. Raises ``RostraError`` if that is configured."""
    if node_id == gossip.identity.id:
        return
    if gossip.settings.identity.node_id:
        raise RostraError(f"node_id is configured as {gossip.identity.id}, but the Raft log belongs to {node_id}: set node_id to that")
    log.warning("the Raft log has another node ID: gossip restarts with it", extra={"was": gossip.identity.id, "is": node_id})
    if gossip.folder is not None:
        with suppress(OSError):  # the next start reports it
            await on_disk(gossip.folder.keep_node_id, node_id)
    gossip.stop(f"-node-id={node_id}")
