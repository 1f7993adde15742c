"""Replaces the version of a server, and compares the states of servers."""

import asyncio

from rostra.common.backup.archive import ArchiveReader
from rostra.common.role_clients.consensus import ConsensusClient, Proposal, ProposalResult
from rostra.common.rpc.channels import connect
from tests.support.waiting import eventually

from ..harness.http import index_of
from ..harness.machines import Machine, Site
from ..harness.program import Program


def roll(servers: Site, server: Machine, program: Program) -> None:
    """Another build takes a server's place, and its directory."""
    server.kill()
    server.program = program
    server.start()
    servers.wait_for_leader()
    eventually(lambda: server.api.get("/v1/catalog/nodes").status_code == 200, 20, f"{server.name} answers")


def propose(server: Machine, data: bytes, level: int) -> ProposalResult:
    async def ask() -> ProposalResult:
        async with connect(f"unix:{server.data}/consensus.sock") as channel, ConsensusClient(channel).propose() as stream:
            await stream.send([Proposal(1, data, 5.0, level=level)])
            (result,) = await stream.receive()
            return result

    return asyncio.run(ask())


def states_at_one_index(servers: Site) -> list[bytes] | None:
    """Every record of each server's catalog, in bytes. None if a background write came between the snapshots."""
    snapshots = [server.api.get("/v1/snapshot?stale&format=rostra") for server in servers.machines]
    if len(set(map(index_of, snapshots))) > 1:
        return None
    return [b"".join(ArchiveReader().feed(each.content)) for each in snapshots]


def assert_same_states(servers: Site, node: str) -> bytes:
    """Once all of them have that node. Returns the state."""
    for server in servers.machines:
        eventually(lambda server=server: node in nodes(server), 20)
    first, *others = eventually(lambda: states_at_one_index(servers), 20, "all snapshots have the same index")
    assert others == [first, first]
    return first


def nodes(server: Machine) -> set[str]:
    return {node["Node"] for node in server.api.get("/v1/catalog/nodes").json()}
