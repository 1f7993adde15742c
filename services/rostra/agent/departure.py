"""Removes a leaving server from Raft without the loss of a write (docs/architecture.md, "A member leaves").

A leader first transfers its leadership. Then the server asks the new leader to remove it, because a leader that removed itself could not
know whether the removal was committed. Only then does the server leave gossip. The only voter does neither, because no other server could
take over.
"""

import asyncio
import contextlib
import logging
from typing import Final, Protocol

from rostra.common.model.consensus import Configuration, ConsensusStatus, RaftMember
from rostra.errors import Conflict, NotFound, NotLeader, RostraError, Timeout, Unavailable

log = logging.getLogger("rostra.agent")

LEAVE_TIMEOUT_S: Final = 15.0
RETRY_S: Final = 0.1
HANDOVER_TIMEOUT_S: Final = 5.0
NO_LEADER: Final = "no leader is reachable"


class Consensus(Protocol):
    """The methods of the consensus client that this module uses."""

    async def get_configuration(self, timeout_s: float = ...) -> Configuration: ...

    async def get_status(self, timeout_s: float = ...) -> ConsensusStatus: ...

    async def transfer_leadership(self, node_id: str = "", timeout_s: float = ...) -> str: ...

    async def promote(self, member: RaftMember, *, only_at_index: int = 0, timeout_s: float = ...) -> int: ...

    async def remove(self, member: RaftMember, *, only_at_index: int = 0, timeout_s: float = ...) -> int: ...


class RemovalRefused(Conflict):
    """Raft still has the server as a voter, so stopping it could break the quorum. The message is the reason for the last failed
    attempt."""


async def leave_raft(consensus: Consensus, node_id: str) -> bool:
    """Removes this server from the Raft configuration, unless it is the only voter. Returns whether it is still a member.

    Raises ``RemovalRefused`` if it still votes after ``LEAVE_TIMEOUT_S``, and another ``RostraError`` if its consensus does not respond."""
    if not (await consensus.get_status()).cluster_id:
        return False
    own, reason = None, NO_LEADER
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(LEAVE_TIMEOUT_S):
            while True:
                try:
                    members = (await consensus.get_configuration()).members  # each time, because the others may leave too
                    own = next((member for member in members if member.node_id == node_id), None)
                    if own is None:
                        return False
                    if [member for member in members if member.voter] == [own]:
                        log.info("this server is the only voter: it stays in the raft configuration and resumes after a restart")
                        return True
                    await _remove(consensus, own)
                    return False
                except NotFound:
                    return False
                except (Unavailable, Conflict, Timeout) as error:  # the new leader may be slow or may have failed
                    reason = NO_LEADER if isinstance(error, NotLeader) else str(error)
                    log.debug("not yet removed from the raft configuration", extra={"reason": error})
                await asyncio.sleep(RETRY_S)
    raise RemovalRefused(reason) if own is not None and own.voter else Unavailable(reason)


async def _remove(consensus: Consensus, own: RaftMember) -> None:
    if (await consensus.get_status()).leadership.is_leader:
        log.info("transferring leadership")
        leader = await consensus.transfer_leadership()
        log.info("leadership transferred", extra={"leader": leader})
    await consensus.remove(own)
    log.info("removed from the raft configuration")


async def promote_successor(consensus: Consensus, node_id: str) -> None:
    """Promotes a learner and then leaves Raft, if this server is the only voter.

    Used by a dev agent that has joined other dev agents. They would otherwise lose all data when it stops.
    """
    try:
        members = (await consensus.get_configuration()).members
        learners = [member for member in members if not member.voter and member.match_index and member.last_contact_ms is not None]
        if learners and [member.node_id for member in members if member.voter] == [node_id]:
            async with asyncio.timeout(HANDOVER_TIMEOUT_S):
                await consensus.promote(min(learners, key=lambda member: member.last_contact_ms or 0))
                await leave_raft(consensus, node_id)
    except (RostraError, TimeoutError) as error:
        log.warning("no other dev agent took over the cluster", extra={"reason": error})


async def hand_over(consensus: Consensus) -> None:
    """Transfers leadership before a server stops without leaving, so that current writes need not wait for an election. Gives up after
    ``HANDOVER_TIMEOUT_S``; the other servers then elect a leader."""
    try:
        async with asyncio.timeout(HANDOVER_TIMEOUT_S):
            voters = [member for member in (await consensus.get_configuration()).members if member.voter]
            if len(voters) > 1 and (await consensus.get_status()).leadership.is_leader:
                log.info("leadership transferred", extra={"leader": await consensus.transfer_leadership()})
    except (RostraError, TimeoutError) as error:
        log.info("failed to transfer leadership before stopping", extra={"reason": error})
