"""The process operations behind AgentService: identity, statistics, join, leave and reload.

``Control`` implements the ``Agent`` protocol of the local role. A node may consist of several processes, so some operations are passed on
to the other ones as an *order* (``ProcessOrder``). After a leave, a server *drains*: it keeps serving current requests for a short time
before it stops.
"""

import asyncio
import json
import logging
import platform
import resource
import sys
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from typing import Final

from grpc import aio

from rostra.agent.context import ProcessContext
from rostra.agent.departure import Consensus, RemovalRefused, hand_over, leave_raft, promote_successor
from rostra.agent.host import host_facts
from rostra.agent.node.node import Node
from rostra.agent.node.own import STOP_DELAY_S
from rostra.agent.node.roster import tcp_address
from rostra.common.access.operations import GossipOperation
from rostra.common.files.disk_threads import on_disk
from rostra.common.first_use import load
from rostra.common.model.members import MemberStatus
from rostra.common.model.processes import ProcessState
from rostra.common.role_clients.gossip import GossipClient
from rostra.common.system import MAXRSS_UNIT_BYTES
from rostra.config.effective import as_debug_config
from rostra.config.roles import WITHOUT_LISTENER
from rostra.errors import RostraError, Unavailable, Unsupported
from rostra.v1.agent_pb2 import StreamLogsResponse
from rostra.v1.processes_pb2 import ProcessOrder
from rostra.version import VERSION
lazy from rostra.common.role_clients.consensus import ConsensusClient

log = logging.getLogger("rostra.agent")

LEAVE_LIMIT_S: Final = 30.0
NOT_REMOVED: Final = "not removed from the raft configuration; the other servers will remove this server"
STOP_ANYWAY: Final = "The server keeps serving. To stop it anyway, send SIGTERM to its processes; the cluster may then lose its leader"


class Control:
    """Performs the operations of AgentService on this node. ``authorize`` checks the permission for a cluster-wide operation."""

    version = VERSION

    def __init__(
        self, process: ProcessContext, gossip: GossipClient, node: Node, authorize: Callable[[GossipOperation, str], Awaitable[None]] | None
    ) -> None:
        self.identity = process.identity
        self.node = node
        self._process = process
        self._gossip = gossip
        self._authorize = authorize
        has_consensus = process.identity.server and process.wiring.reaches("consensus")
        self._consensus: Consensus | None = ConsensusClient(process.wiring.channel("consensus")) if has_consensus else None
        self._described: tuple[object, str] = None, ""
        """A loaded configuration, and its ``config_json``."""
        self._leave_task: asyncio.Task[None] | None = None
        self._is_committed_to_leave = False
        """Whether the leave has progressed so far that Raft can no longer refuse it."""
        self._stop_task: asyncio.Task[None] | None = None

    def config_json(self) -> str:
        loaded = self._process.reloader.loaded
        if self._described[0] is not loaded:
            self._described = loaded, as_debug_config(loaded)
        return self._described[1]

    async def reload(self) -> tuple[Sequence[str], Sequence[str]]:
        """Reloads all processes of the node. If this one refuses the files, nothing changes anywhere."""
        return await self.node.reload_others(*await self._process.reloader.reload())

    async def set_token(self, slot: str, secret: str) -> None:
        await self.node.set_token(slot, secret)

    def logs(self, level: str, *, as_json: bool) -> AsyncGenerator[Sequence[StreamLogsResponse]]:
        return self.node.logs(level, as_json=as_json)

    async def stats(self) -> Mapping[str, Mapping[str, str]]:
        """Returns the statistics of all roles of the node. If gossip's are missing, it is queried directly, so that its failure shows."""
        groups: dict[str, dict[str, str]] = {
            "build": {"version": VERSION, "python": platform.python_version(), "prerelease": ""},
            "runtime": {
                "arch": platform.machine(),
                "os": sys.platform,
                "max_rss_kib": str(resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * MAXRSS_UNIT_BYTES // 1024),
                "tasks": str(len(asyncio.all_tasks())),
            },
            "consul": {"server": str(self.identity.server).lower()},
        }
        for group, own in self.node.own.stats().items():
            groups.setdefault(group, {}).update(own)
        await self.node.add_stats(groups)
        if "serf_lan" in groups:
            return groups
        try:
            for group, numbers in (await self._gossip.stats()).items():
                groups.setdefault(group, {}).update(numbers)
        except Unsupported:
            pass  # a replica (DNS or gateway without a node) has no gossip pools
        except RostraError as error:
            groups["serf_lan"] = {"error": str(error)}
        return groups

    async def host_json(self) -> str:
        return json.dumps(await on_disk(host_facts, self._process.settings.server.data_dir or "/"))

    async def join(self, addresses: Sequence[str], *, wan: bool) -> int:
        return await self._gossip.join(addresses, "wan" if wan else "lan")

    async def force_leave(self, name: str, *, prune: bool, wan: bool) -> None:
        if self._authorize is not None:
            await self._authorize(GossipOperation.FORCE_LEAVE, name)
        await self._gossip.force_leave(name, prune, "wan" if wan else "lan")

    @property
    def is_leaving(self) -> bool:
        """Whether this process or another one has started to take the node out of the cluster."""
        return self._is_committed_to_leave or self.node.own.is_leaving

    async def leave(self, *, whole_node: bool = True) -> None:
        """Leaves the cluster, and stops the process shortly after the callers have their response. Concurrent calls wait for the first.

        With ``whole_node`` (a leave command), the node's other processes stop too, and the node stays out until it is asked to join. If
        Raft refuses to remove the server, this raises ``RemovalRefused``.

        Without it (a signal), only this process stops, and it does so even if Raft refuses.
        """
        if self._leave_task is None:
            self._leave_task = asyncio.create_task(self._leave(whole_node), name="leave")
        try:
            await asyncio.shield(self._leave_task)
        except RemovalRefused:
            if whole_node:
                raise
            await self.leave(whole_node=False)  # the signal arrived while a leave command was in progress

    async def stop(self) -> None:
        """Stops the process without leaving the cluster. A leader first transfers its leadership; the process stops even if that fails."""
        roles = self._process.settings.roles
        # A server cannot lead without this process, unless it runs only DNS, the gateway or a read-only catalog (an observer).
        is_needed_to_lead = not roles.observer if roles.run[0] == "catalog" else roles.run[0] not in WITHOUT_LISTENER
        try:
            if self._consensus is not None and is_needed_to_lead:
                await self._promote_successor(self._consensus)
                await hand_over(self._consensus)
        finally:
            self._process.stop()

    async def _promote_successor(self, consensus: Consensus) -> None:
        """On a dev agent that has joined other dev agents, makes one of them a voter, so that the data survives this one's stop."""
        if self._process.settings.is_joining_dev and not await self._is_alone():
            await promote_successor(consensus, self.identity.id)

    async def _is_alone(self) -> bool:
        """Whether the cluster has no other live member that could still send requests to this node."""
        try:
            members, _ = await self._gossip.list_members("lan", MemberStatus.ALIVE)
        except RostraError:
            return False
        return len(members) <= 1

    async def _leave(self, whole_node: bool) -> None:
        log.info("graceful leave started", extra={"node": self.identity.name})
        drain_s = STOP_DELAY_S
        try:
            alone = await self._is_alone()
            # A server that has lost its Raft log has nothing to drain. It skips the wait, because its catalog, if still running, would
            # remind a restarted gossip process of the former cluster.
            has_log = all(each.kind != "log_lost" for process in self.node.listed() for each in process.troubles)
            is_member = self.identity.server and has_log
            if is_member and not alone:
                drain_s = self._process.settings.server.leave_drain_time_s
            if is_member and (whole_node or not alone):
                is_member = await self._leave_raft(whole_node)
            self._is_committed_to_leave = True
            await self.node.own.stop_elections()
            if whole_node:  # notify the other processes first, because a process with only gossip exits as soon as it has left
                outcomes = await self.node.order(ProcessOrder(leaving_ms=round(drain_s * 1000)))
                if outcomes.missed:
                    log.warning("failed to stop some processes of this node", extra={"processes": outcomes.missed_text})
            await self._leave_gossip(stays_out=whole_node, keeps_cluster=is_member)
            if drain_s != STOP_DELAY_S:
                log.info("draining: still serving current requests", extra={"seconds": drain_s})
        except RemovalRefused:
            self._leave_task = None
            raise
        finally:  # after any other failure, the process must exit
            if self._leave_task is not None:
                self._stop_task = asyncio.create_task(self._stop_after(drain_s, whole_node), name="end")

    async def _leave_raft(self, whole_node: bool) -> bool:
        """Returns whether consensus has confirmed that the server is still a member of Raft."""
        try:
            return await self._remove_from_raft(whole_node)
        except RostraError as error:
            if whole_node and isinstance(error, RemovalRefused):
                log.warning("failed to leave: this server keeps serving", extra={"reason": error})
                raise RemovalRefused(f"failed to remove this server from the Raft configuration: {error}. {STOP_ANYWAY}") from None
            log.warning(NOT_REMOVED, extra={"reason": error})
            return isinstance(error, RemovalRefused)

    async def _remove_from_raft(self, whole_node: bool) -> bool:
        """Removes this server from Raft, and returns whether it is still a member.

        Calls consensus directly if possible. A leave command also stops a consensus process that is reachable only through gossip, so in
        that case the process is ordered to remove the server itself.
        """
        consensus = self._consensus
        if consensus is None and whole_node:
            consensus = await self._find_consensus()
        if consensus is not None:
            await self._promote_successor(consensus)
            try:
                return await leave_raft(consensus, self.identity.id)
            except RostraError as error:
                if isinstance(error, RemovalRefused) or not (whole_node and self._consensus_processes()):
                    raise
        return await self._order_removal() if whole_node and self._consensus_processes() else False

    async def _order_removal(self) -> bool:
        """Orders the node's consensus process to remove the server, and returns whether it is still a member.

        Raises ``RemovalRefused`` if that process does not confirm the order, or ``Unavailable`` if it is down by then.
        """
        outcomes = await self.node.order(ProcessOrder(leave_raft=True))
        for outcome in outcomes.done.values():
            if outcome.HasField("stays_in_raft"):
                return outcome.stays_in_raft
        if names := self._consensus_processes():
            raise RemovalRefused(f"{names[0]} did not confirm the removal ({outcomes.missed.get(names[0], 'no response')})")
        raise Unavailable("consensus is down")

    def _consensus_processes(self) -> list[str]:
        """Returns the names of the other processes with consensus that are not known to have exited."""
        exited_states = (ProcessState.DOWN.value, ProcessState.STOPPED.value)
        listed = (each for each in self.node.listed() if "consensus" in each.roles and each.state not in exited_states)
        return [each.name for each in listed if each.id != self.node.own.id]

    async def leave_raft_on_order(self) -> bool:
        """Removes the server from Raft on the order of another process of the node. Returns whether it is still a member.

        Raises ``RemovalRefused`` if Raft keeps the server as a voter.
        """
        assert self._consensus is not None
        try:
            return await leave_raft(self._consensus, self.identity.id)
        except RemovalRefused:
            raise
        except RostraError as error:
            log.warning(NOT_REMOVED, extra={"reason": error})
            return False

    async def _find_consensus(self) -> Consensus | None:
        """Returns a consensus client when ``-consensus`` is not set, by searching the data directory and then the node's process list."""
        path, wiring = self._process.path, self._process.wiring
        if path is not None and await on_disk((path / "consensus.sock").is_socket):
            return await _consensus_at(wiring.socket(path / "consensus.sock"))
        for other in self.node.listed():
            if "consensus" in other.roles and (address := tcp_address(other)):
                return await _consensus_at(wiring.channel_at("consensus", address))
        return None

    async def _stop_after(self, drain_s: float, whole_node: bool) -> None:
        try:
            await asyncio.sleep(drain_s)
            if whole_node:
                await self.node.order(ProcessOrder(stop=True))
        finally:
            self._process.stop()

    async def _leave_gossip(self, *, stays_out: bool, keeps_cluster: bool) -> None:
        """Leaves the gossip pools, and logs a failure. With ``stays_out``, the node does not rejoin at its next start. With
        ``keeps_cluster``, gossip keeps the stored cluster ID, because the server is still a member of Raft."""
        try:
            async with asyncio.timeout(LEAVE_LIMIT_S):
                await self._gossip.leave(stays_out=stays_out, keeps_cluster=keeps_cluster)
            log.info("left the gossip pools", extra={"node": self.identity.name})
        except (RostraError, TimeoutError) as error:
            log.warning("failed to leave the gossip pools; other members will mark this node as failed", extra={"reason": error})


async def _consensus_at(channel: aio.Channel) -> Consensus:
    await load("the client of consensus", "rostra.common.role_clients.consensus")
    return ConsensusClient(channel)
