"""A node has one consensus and one local process. Gossip admits the first that reports (docs/design/processes.md#identity-checks)."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from grpc import aio

from rostra.common.model.processes import ProcessState
from rostra.common.role_clients.calls import answer_of
from rostra.errors import Conflict, PermissionDenied, RostraError, Unsupported
from rostra.v1.processes_pb2 import NodeProcess, ReportRequest
from rostra.v1.processes_pb2_grpc import ProcessServiceStub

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
