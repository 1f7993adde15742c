"""One server of a replicated log and nothing else: what ``consensus.py`` measures, and what the contract tests use. Ended by SIGTERM or
SIGKILL."""

import argparse
import asyncio
import math
import random
import signal
import sys
from collections.abc import AsyncIterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import uvloop

sys.path.insert(0, str(Path(__file__).parents[1]))

from rostra.common.listener.grpc_listener import GrpcListener
from rostra.common.model.identity import Identity
from rostra.common.model.members import Member, MemberStatus
from rostra.common.role_clients.gossip import GossipStatus, MemberEvent, Members
from rostra.common.rpc.handlers import Handlers
from rostra.consensus.core.timing import scaled_timing
from rostra.consensus.raft.role import ConsensusRole, ConsensusSettings
from rostra.errors import Unsupported
from rostra.v1 import consensus_pb2_grpc, raft_pb2_grpc
from tests.support.connector import PlainConnector

if TYPE_CHECKING:
    from rostra.consensus.etcd.role import EtcdRole

NO_SNAPSHOTS = 2**40
TRAILING = 64


class KnownServers:
    """In place of gossip: who the servers are is given. The first ``expect`` of them start the cluster."""

    def __init__(self, servers: Sequence[str], expect: int) -> None:
        self._servers = servers
        self._expect = expect

    async def watch_members(self, pool: str = "lan") -> AsyncIterator[MemberEvent]:
        """All alive, for ever."""
        members = []
        for number, server in enumerate(self._servers, 1):
            host, _, port = server.rpartition(":")
            tags = {
                "role": "rostra",
                "dc": "dc1",
                "id": f"n{number}",
                "port": port,
                "expect": str(self._expect if number <= self._expect else 0),
            }
            members.append(Member(f"n{number}", host, 8301, tags, MemberStatus.ALIVE, 1))
        yield Members(tuple(members), True)
        await asyncio.get_running_loop().create_future()

    async def get_status(self, timeout_s: float) -> GossipStatus:
        """Raises ``Unsupported``: there is no pool."""
        raise Unsupported("no gossip")


def on_raft(identity: Identity, servers: Sequence[str], address: str, directory: Path, expect: int, handlers: Handlers) -> ConsensusRole:
    settings = ConsensusSettings(
        scaled_timing(1),
        directory,
        expect=expect,
        server_address=address,
        primary_grace_s=math.inf,
        snapshot_threshold=NO_SNAPSHOTS,
        trailing_logs=TRAILING,
    )
    role = ConsensusRole(identity, settings, KnownServers(servers, expect), PlainConnector(), random.Random())
    handlers.add(raft_pb2_grpc.add_RaftServiceServicer_to_server, role.raft_servicer)
    return role


def on_etcd(identity: Identity, servers: Sequence[str], address: str, etcd: Sequence[str]) -> EtcdRole:
    from rostra.consensus.etcd.access import connect_member
    from rostra.consensus.etcd.members import Members as EtcdMembers
    from rostra.consensus.etcd.role import EtcdRole, EtcdSettings

    settings = EtcdSettings("/rostra/dc1/", address, primary_grace_s=math.inf, snapshot_threshold=NO_SNAPSHOTS, trailing_logs=TRAILING)
    return EtcdRole(identity, settings, EtcdMembers(etcd, connect_member), KnownServers(servers, 0), PlainConnector(), random.Random())


async def serve(number: int, servers: Sequence[str], directory: Path, *, expect: int, etcd: Sequence[str]) -> None:
    """Until SIGTERM."""
    identity = Identity(f"n{number}", f"n{number}", "dc1", "127.0.0.1", "127.0.0.1", server=True)
    address, handlers = servers[number - 1], Handlers()
    role = on_etcd(identity, servers, address, etcd) if etcd else on_raft(identity, servers, address, directory, expect, handlers)
    handlers.add(consensus_pb2_grpc.add_ConsensusServiceServicer_to_server, role.servicer)
    listener = GrpcListener("server port", [address], handlers, {})
    await role.start()
    await listener.start()
    running = asyncio.ensure_future(role.run())
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, running.cancel)
    try:
        await running
    except asyncio.CancelledError:
        await listener.stop()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("number", type=int, help="of this server, from 1")
    parser.add_argument("folder", type=Path)
    parser.add_argument("expect", type=int, help="so many of the servers start the cluster")
    parser.add_argument("servers", nargs="+", help="HOST:PORT of each")
    parser.add_argument("-etcd", action="append", default=[], help="HOST:PORT of a member of the etcd cluster that has the log")
    arguments = parser.parse_args()
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(serve(arguments.number, arguments.servers, arguments.folder, expect=arguments.expect, etcd=arguments.etcd))


if __name__ == "__main__":
    main()
