"""Builds what connects this process with the others of its node."""

from __future__ import annotations

import os
from collections.abc import Collection
from typing import TYPE_CHECKING, cast

from rostra.agent.assembly import Assembly
from rostra.agent.config.network import announced_host, host_for_agents
from rostra.agent.config.roles import CLIENT_ROLES
from rostra.agent.config.values import ALL_ROLES
from rostra.agent.node.link import Link
from rostra.agent.node.node import Node
from rostra.agent.node.own import OwnProcess
from rostra.agent.node.relay import Relay
from rostra.agent.process import Role
from rostra.agent.workers import WORKER_VARIABLE
from rostra.common.rpc.targets import UNIX
from rostra.v1 import processes_pb2_grpc

if TYPE_CHECKING:
    from rostra.consensus.etcd.role import EtcdRole
    from rostra.consensus.raft.role import ConsensusRole


def build_node(assembly: Assembly) -> None:
    """Must be called before the roles are built: the link then starts before them, and stops after them."""
    settings, wiring = assembly.settings, assembly.wiring
    door = assembly.folder.socket(settings.roles.run[0]) if assembly.folder is not None else ""
    if door and settings.roles.dev_dir:
        door = settings.roles.dev_addr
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


def layout_parts(assembly: Assembly, given: Collection[str], *, knows_node: bool = False) -> list[Role]:
    """Returns the parts that check the ways between this process and others. Call it after the roles are built, and start the parts
    before them. ``given`` has the configured keys. ``knows_node``: the identity is the one that gossip has decided."""
    settings, wiring = assembly.settings, assembly.wiring
    parts: list[Role] = []
    if knows_node and any(key.startswith("upstreams.") for key in given):
        from rostra.agent.layout.wrong_flags import WrongFlag, addressees

        parts += [WrongFlag(wiring, assembly.identity, each) for each in addressees(settings, assembly.identity, given)]
    if settings.admission.node_key and not wiring.is_here("catalog") and (wiring.is_here("gossip") or wiring.is_here("consensus")):
        parts.append(_referral(assembly))
    if wiring.is_here("consensus") and settings.ports.server > 0 and not settings.dev:
        from rostra.agent.layout.announced_port import AnnouncedPort

        parts.append(port := AnnouncedPort(assembly))
        assembly.measures["unreachable"] = port.lag
        consensus = cast("ConsensusRole | EtcdRole", next(part for part in assembly.parts if part.name == "consensus"))
        parts.append(consensus.build_fitness(assembly.gossip()))
    if assembly.identity.server and (wiring.is_here("consensus") or wiring.is_here("gossip")):
        parts += _role_links(assembly)
    if settings.admission.is_on and wiring.is_here("gossip") and not wiring.is_here("local"):
        from rostra.agent.layout.node_record import NodeRecord

        parts.append(record := NodeRecord(assembly))
        assembly.measures["unsynced"] = record.lag
    stores_log = wiring.is_here("consensus") and not (settings.dev or settings.etcd.is_on)
    if stores_log and not wiring.is_here("local") and assembly.path is not None:
        from rostra.agent.layout.log_disk import LogDisk

        parts.append(LogDisk(assembly.control.node.own, assembly.path))
    if wiring.reaches("gossip") and not all(map(wiring.is_here, ALL_ROLES if assembly.identity.server else CLIENT_ROLES)):
        from rostra.agent.layout.missing_flags import MissingFlags

        parts.append(MissingFlags(assembly, given))
    return parts


def _role_links(assembly: Assembly) -> list[Role]:
    """Returns a check for each role that this process reaches over the network."""
    from rostra.agent.layout.role_links import RoleLink

    wiring = assembly.wiring
    links: list[Role] = []
    for role, trouble in (("consensus", "consensus_link"), ("catalog", "catalog_link")):
        if not wiring.is_here(role) and any(not each.startswith(UNIX) for each in wiring.addresses(role)):
            links.append(link := RoleLink(assembly, role))
            if not wiring.is_here("consensus"):  # that process reports "unreachable"
                assembly.measures[trouble] = link.lag
    return links


def _referral(assembly: Assembly) -> Role:
    from rostra.agent.admission.referral import Referral
    from rostra.agent.tls.contexts import server_context

    settings, own = assembly.settings, assembly.wiring.certificates.internal_rpc
    assert own is not None, "a secure server has a certificate"
    bind = host_for_agents(settings.addresses.bind, settings, assembly.identity)
    tls = server_context(own, protocols=(), ask_clients=False)
    return Referral(bind, settings.ports.admission, tls, announced_host(settings, assembly.identity), assembly.control.node.listed)
