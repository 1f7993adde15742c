"""Serves AgentService at the gateway of a node whose local role is not deployed (docs/reference/processes.md#a-node-without-local)."""

from __future__ import annotations

import os
from functools import partial
from pathlib import Path

from rostra.agent.assembly import Assembly
from rostra.agent.departure import Consensus
from rostra.agent.node.roster import tcp_address
from rostra.agent.replica.agent_servicer import refusing_the_rest
from rostra.common.disk_threads import on_disk
from rostra.common.role_clients.held import StandIn
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.inprocess import EncodedChannel, InProcessChannel
from rostra.local.control_servicer import ControlServicer
from rostra.v1 import agent_pb2, agent_pb2_grpc, event_pb2, event_pb2_grpc


def build_stand_in(assembly: Assembly) -> None:
    """Lets this process describe and control the node for as long as there is no local role. It refuses the other methods."""
    assert assembly.hub is not None
    if assembly.path is not None:
        command = "rostra local and the same -data-dir"
    else:
        command = "rostra local and -grpc-addr, and pass that address to the gateway as -local"
    advice = f"this node has no local role, which handles its services, health checks and events: start it with {command}"
    servicer = ControlServicer(assembly.control, assembly.identity.name, assembly.tokens, assembly.hub.callers)
    handlers = Handlers()
    handlers.add(agent_pb2_grpc.add_AgentServiceServicer_to_server, refusing_the_rest(agent_pb2, advice, servicer))
    handlers.add(event_pb2_grpc.add_EventServiceServicer_to_server, refusing_the_rest(event_pb2, advice))
    assembly.wiring.stand_ins["local"] = StandIn(InProcessChannel(handlers), EncodedChannel(handlers), partial(_lacks_local, assembly))
    assembly.control.find_consensus = partial(_find_consensus, assembly)


async def _lacks_local(assembly: Assembly) -> bool:
    if assembly.path is None:
        return True
    if any("local" in each.roles for each in assembly.control.node.listed()):  # also one that has died
        return False
    return not await on_disk(_is_running, assembly.path, "local")  # it may be starting for the first time


async def _find_consensus(assembly: Assembly) -> Consensus | None:
    """A gateway usually has no ``-consensus``, so the node's process list provides the address."""
    from rostra.common.role_clients.consensus import ConsensusClient

    if assembly.path is not None and await on_disk((assembly.path / "consensus.sock").is_socket):
        return ConsensusClient(assembly.wiring.socket(assembly.path / "consensus.sock"))
    for process in assembly.control.node.listed():
        if "consensus" in process.roles and (address := tcp_address(process)):
            return ConsensusClient(assembly.wiring.channel_at("consensus", address))
    return None


def _is_running(folder: Path, role: str) -> bool:
    """Reads the process ID in the role's lock file. Testing the lock itself could make a starting process fail."""
    try:
        os.kill(int((folder / f"{role}.lock").read_text()), 0)
    except (OSError, ValueError, OverflowError):
        return False
    return True
