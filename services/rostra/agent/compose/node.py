"""Builds what connects this process with the others of its node."""

from __future__ import annotations

import os

from rostra.agent.assembly import Assembly
from rostra.agent.node.link import Link
from rostra.agent.node.node import Node
from rostra.agent.node.own import OwnProcess
from rostra.agent.node.relay import Relay
from rostra.agent.workers import WORKER_VARIABLE
from rostra.v1 import processes_pb2_grpc


def build_node(assembly: Assembly) -> None:
    """Must be called before the roles are built: the link then starts before them, and stops after them."""
    settings, wiring = assembly.settings, assembly.wiring
    door = assembly.folder.socket(settings.roles.run[0]) if assembly.folder is not None else ""
    own = OwnProcess(settings, door, assembly.control, assembly.tokens)
    if not wiring.reaches("gossip") or WORKER_VARIABLE in os.environ:
        assembly.control.node = Node(own, lambda: [own.describe()], None)
        return
    part: Relay | Link
    if wiring.is_here("gossip"):
        identity = assembly.identity
        has_wan = identity.server and settings.ports.serf_wan > 0
        part = Relay(own, assembly.gossip(), assembly.path, wiring.socket, identity, has_wan=has_wan, admits=settings.admission.issues)
        wiring.handlers.add(processes_pb2_grpc.add_ProcessServiceServicer_to_server, part)
        assembly.first_tags = part.first_tags
    else:
        part = Link(own, wiring.channel("gossip"))
    assembly.control.node = Node(own, part.processes, wiring.channel("gossip"))
    assembly.parts.append(part)
