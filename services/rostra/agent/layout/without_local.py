"""Serves AgentService at the gateway of a node whose local role is not deployed (docs/reference/processes.md#a-node-without-local)."""

import os
from functools import partial
from pathlib import Path

from rostra.agent.context import ProcessContext
from rostra.agent.control import Control
from rostra.agent.node.node import Node
from rostra.common.files.disk_threads import on_disk
from rostra.common.role_clients.held import Fallback
from rostra.common.rpc.handlers import Handlers, refusing_the_rest
from rostra.common.rpc.inprocess import EncodedChannel, InProcessChannel
from rostra.local.control_servicer import ControlServicer
from rostra.v1 import agent_pb2, agent_pb2_grpc, event_pb2, event_pb2_grpc
from rostra.views.access.callers import Callers


def build_stand_in(process: ProcessContext, control: Control, callers: Callers) -> Fallback:
    """Returns a fallback AgentService that is used while the node has no local role.

    It can describe and control the node, and refuses all other methods with advice.
    """
    if process.path is not None:
        command = "rostra local and the same -data-dir"
    else:
        command = "rostra local and -grpc-addr, and pass that address to the gateway as -local"
    advice = f"this node has no local role, which handles its services, health checks and events: start it with {command}"
    advice += ". Or restart the gateway with -full-gateway"
    servicer = ControlServicer(control, process.identity.name, process.tokens, callers)
    handlers = Handlers()
    handlers.add(agent_pb2_grpc.add_AgentServiceServicer_to_server, refusing_the_rest(agent_pb2, advice, servicer))
    handlers.add(event_pb2_grpc.add_EventServiceServicer_to_server, refusing_the_rest(event_pb2, advice))
    return Fallback(InProcessChannel(handlers), EncodedChannel(handlers), partial(_lacks_local, process, control.node))


async def _lacks_local(process: ProcessContext, node: Node) -> bool:
    if process.path is None:
        return True
    if any("local" in each.roles for each in node.listed()):  # including one that has died
        return False
    return not await on_disk(_is_running, process.path, "local")  # it may be starting for the first time


def _is_running(directory: Path, role: str) -> bool:
    """Whether the process whose ID is in the role's lock file is running. Testing the lock itself could make a starting process fail."""
    try:
        os.kill(int((directory / f"{role}.lock").read_text()), 0)
    except OSError, ValueError, OverflowError:
        return False
    return True
