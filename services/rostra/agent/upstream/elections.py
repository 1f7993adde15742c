"""Explains why the cluster has no leader, for ``rostra status``, by querying the consensus service of each server.

Gossip alone cannot determine this, because after a restart it does not list the servers that are down.
"""

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Final

from grpc import aio

from rostra.agent.context import ProcessContext
from rostra.common.first_use import load
from rostra.common.model.election import Election, Voter
from rostra.common.model.members import Member, MemberStatus
from rostra.common.model.servers import server_address
from rostra.common.programs.look_ups import LookUp
from rostra.common.role_clients.calls import response_of
from rostra.errors import RostraError
from rostra.v1 import consensus_pb2, raft_pb2
lazy from rostra.gossip.joining import resolve

RESPONSE_TIMEOUT_S: Final = 1.0
"""The timeout for each of the two rounds of calls. Both must fit into the time limit of the status check for servers."""
MAX_QUERIED: Final = 16
"""The most addresses that are queried in one round."""
OWN_CONSENSUS: Final = ""
"""Stands for the address of this node's consensus, which need not be reachable at the announced one."""

Status = consensus_pb2.ConsensusServiceGetStatusResponse
type Outcome = Status | RostraError


class Elections:
    """Queries the servers with ``GetStatus``, which needs neither a leader nor a token, and so works while tokens cannot be checked."""

    def __init__(self, process: ProcessContext) -> None:
        self._process = process

    async def survey(self, servers: Sequence[Member]) -> Election | None:
        """Returns the voters and their problems, or the state of the bootstrap. ``servers`` are the servers in gossip.

        Returns None if a server has a leader, or if no server reports its voters or a pending bootstrap.
        """
        alive = [each for each in servers if each.status is MemberStatus.ALIVE]
        has_own = self._process.identity.server and self._process.wiring.reaches("consensus")
        outcomes = await self._query_all([*([OWN_CONSENSUS] if has_own else []), *map(server_address, alive)])
        outcomes |= await self._query_all(each.address for each in _newest_voters(outcomes) if each.address not in outcomes)
        statuses = _statuses(outcomes)
        if any(each.leadership.leader for each in statuses):
            return None
        if voters := _newest_voters(outcomes):
            return Election(tuple(_diagnose_voter(each, outcomes) for each in voters))
        waiting = {each.id.node_id: each.election for each in statuses if each.election.bootstrap}
        if not waiting or any(each.cluster_id for each in statuses):
            return None
        expected = max(each.expected_servers for each in waiting.values())
        reasons = {node_id: each.bootstrap for node_id, each in waiting.items() if len(alive) >= expected}
        found = (Voter(node_id := each.tags.get("id", ""), each.name, server_address(each), reasons.get(node_id, "")) for each in alive)
        return Election(tuple(found), has_cluster=False, expected=expected, unjoined=await self._unjoined(alive))

    async def query(self, address: str) -> Outcome:
        """Returns the status of the consensus behind a server port, or why there is none."""
        wiring = self._process.wiring
        try:
            if address == OWN_CONSENSUS:
                return await _get_status(wiring.channel("consensus"))
            async with wiring.connector.connect(address) as channel:
                return await _get_status(channel)
        except RostraError as error:
            return error

    async def _query_all(self, addresses: Iterable[str]) -> dict[str, Outcome]:
        targets = list(dict.fromkeys(addresses))[:MAX_QUERIED]
        return dict(zip(targets, await asyncio.gather(*map(self.query, targets)), strict=True))

    async def _unjoined(self, alive: Sequence[Member]) -> tuple[str, ...]:
        """Returns the join addresses at which gossip has no live server.

        Omits discovery lookups, which may contain secrets, and names that do not resolve in time.
        """
        settings, known = self._process.settings, {(each.address, each.port) for each in alive}
        entries = [each for each in dict.fromkeys((*settings.join.start_join, *settings.join.retry_join)) if not isinstance(each, LookUp)]

        if entries:
            await load("the lookup of join addresses", "rostra.gossip.joining")

        async def is_unjoined(entry: str) -> bool:
            with suppress(TimeoutError):
                try:
                    addresses = await asyncio.wait_for(resolve(entry, settings.ports.serf_lan), RESPONSE_TIMEOUT_S)
                except RostraError:
                    return True
                return known.isdisjoint((each.host, each.port) for each in addresses)
            return False

        results = await asyncio.gather(*map(is_unjoined, entries[:MAX_QUERIED]))
        return tuple(entry for entry, is_missing in zip(entries, results, strict=False) if is_missing)


async def _get_status(channel: aio.Channel) -> Status:
    """Calls ``GetStatus`` without the generated stubs, which client agents do not load."""
    request = consensus_pb2.ConsensusServiceGetStatusRequest
    method = channel.unary_unary("/rostra.v1.ConsensusService/GetStatus", request.SerializeToString, Status.FromString)
    return await response_of(method(request(), timeout=RESPONSE_TIMEOUT_S))


def _statuses(outcomes: Mapping[str, Outcome]) -> list[Status]:
    return [each for each in outcomes.values() if not isinstance(each, RostraError)]


def _newest_voters(outcomes: Mapping[str, Outcome]) -> Sequence[raft_pb2.RaftMember]:
    """Returns the voters according to the newest log, because a removed server may still count itself (Raft, section 5.4.1)."""
    elections = [each.election for each in _statuses(outcomes) if each.election.voters]
    return max(elections, key=lambda each: (each.last_log_term, each.last_log_index)).voters if elections else ()


def _diagnose_voter(member: raft_pb2.RaftMember, outcomes: Mapping[str, Outcome]) -> Voter:
    name, address, outcome = member.node_name or member.id.node_id, member.address, outcomes.get(member.address)
    if any(each.id == member.id for each in _statuses(outcomes)):
        return Voter(member.id.node_id, name, address)
    if outcome is None:
        problem = "it is not alive in gossip"
    elif isinstance(outcome, RostraError):
        problem = str(outcome) if address in str(outcome) else f"it is not responding at {address} ({outcome})"
    else:
        problem = f"the server at {address} does not have its Raft log"
    return Voter(member.id.node_id, name, address, problem, is_missing=True)
