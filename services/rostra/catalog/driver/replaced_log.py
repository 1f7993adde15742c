"""Determines whether consensus still has the log from which the catalog's state was built.

A catalog in its own process outlives its consensus role, which may restart with an older copy of the log. Consensus compares only index and
term, and these can then refer to a different entry. The catalog therefore requests its last entry again, and also compares its timestamp.
"""

import asyncio
from typing import Final

from rostra.catalog.core.state import CatalogState
from rostra.common.model.consistency import Consistency
from rostra.common.role_clients.consensus import AttachEvent, ConsensusClient, Entries, SnapshotStart
from rostra.errors import NotReady
from rostra.version import COMMAND_LEVEL

RESPONSE_TIMEOUT_S: Final = 0.5
"""Timeout for fetching the entry, and the leader's index. It must be well below the time after which a leader without a catalog transfers
its leadership."""


async def is_log_replaced(consensus: ConsensusClient, cluster_id: str, state: CatalogState) -> bool:
    """Whether the state has entries that the log of the cluster does not have. Raises a ``RostraError`` if that is not known yet."""
    if not state.log_index or consensus.in_process_log is not None:
        return False
    own = (state.log_index, state.applied_term, state.time_ns)
    event = await _last_entry_again(consensus, cluster_id, state)
    if event is None:
        if await _leader_index(consensus) < state.log_index:
            return True
        event = await _last_entry_again(consensus, cluster_id, state)
    match event:
        case Entries(entries=[entry, *_]):
            return (entry.index, entry.term, entry.time_ns) != own
        case SnapshotStart() as start:  # a later snapshot replaces the state in any case
            return start.last_index <= state.log_index and (start.last_index, start.last_term, start.time_ns) != own
        case _:
            raise NotReady("this server's Raft log has not caught up with the catalog yet")


async def _last_entry_again(consensus: ConsensusClient, cluster_id: str, state: CatalogState) -> AttachEvent | None:
    """Requests the state's last entry again, and returns what consensus sends. None if it has committed no entry with that index."""
    stream = consensus.attach(
        cluster_id=cluster_id, applied_index=state.log_index - 1, applied_term=state.term_before, command_level=COMMAND_LEVEL
    )
    try:
        async with stream, asyncio.timeout(RESPONSE_TIMEOUT_S):
            return await stream.receive()
    except NotReady, TimeoutError:
        return None


async def _leader_index(consensus: ConsensusClient) -> int:
    try:
        async with consensus.read_index() as stream, asyncio.timeout(2 * RESPONSE_TIMEOUT_S):
            await stream.send(1, Consistency.CONSISTENT, RESPONSE_TIMEOUT_S)
            result = await stream.receive()
    except TimeoutError:
        raise NotReady("the consensus role did not report the leader's index in time") from None
    if result.error is not None:
        raise result.error
    return result.index
