"""Builds what connects this process with the others of its node."""

from __future__ import annotations

import os
from collections.abc import Collection

from rostra.agent.assembly import Assembly
from rostra.agent.config.roles import CLIENT_ROLES
from rostra.agent.config.values import ALL_ROLES
from rostra.agent.node.link import Link
from rostra.agent.node.node import Node
from rostra.agent.node.own import OwnProcess
from rostra.agent.node.relay import Relay
from rostra.agent.process import Role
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


def layout_parts(assembly: Assembly, given: Collection[str]) -> list[Role]:
    """Returns the parts that check the ways between this process and others. Call it after the roles are built, and start the parts
    before them. ``given`` has the configured keys."""
    settings, wiring = assembly.settings, assembly.wiring
    parts: list[Role] = []
    if wiring.is_here("consensus") and settings.ports.server > 0 and not settings.dev:
        from rostra.agent.layout.announced_port import AnnouncedPort

        parts.append(port := AnnouncedPort(assembly))
        assembly.measures["unreachable"] = port.lag
    if wiring.is_here("consensus") and not wiring.is_here("local") and assembly.path is not None and not settings.etcd.is_on:
        from rostra.agent.layout.log_disk import LogDisk

        parts.append(LogDisk(assembly.control.node.own, assembly.path))
    if wiring.reaches("gossip") and not all(map(wiring.is_here, ALL_ROLES if assembly.identity.server else CLIENT_ROLES)):
        from rostra.agent.layout.missing_flags import MissingFlags

        parts.append(MissingFlags(assembly, given))
    return parts
