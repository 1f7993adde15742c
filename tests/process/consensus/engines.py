"""Three servers that have the replicated log and nothing else, on each engine."""

import asyncio
from collections.abc import AsyncGenerator, Generator, Sequence
from contextlib import ExitStack, asynccontextmanager, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from rostra.common.model.consensus import Leadership
from rostra.common.model.identity import Identity
from rostra.common.role_clients.consensus import (
    AttachStream,
    CommittedEntry,
    ConsensusClient,
    Entries,
    Proposal,
    ProposalResult,
    SnapshotData,
    SnapshotStart,
)
from rostra.common.rpc.channels import connect
from rostra.errors import RostraError
from rostra.version import COMMAND_LEVEL
from tests.support.ports import free_port

from ..harness.program import Program
from ..harness.running import Running

PROGRAM: Final = Program([], is_prepared=True, module="benchmarks.consensus_server")
NETWORK: Final = "127.37.0"
CLIENT: Final = Identity("client", "client", "dc1", "127.0.0.1", "127.0.0.1", server=False)
START_LIMIT_S: Final = 30.0


@dataclass
class Seen:
    """What a state machine was given: a snapshot, if any, then entries."""

    start: SnapshotStart | None = None
    snapshot: bytes = b""
    entries: list[CommittedEntry] = field(default_factory=list)

    @property
    def last_index(self) -> int:
        return self.entries[-1].index if self.entries else self.start.last_index if self.start is not None else 0


class Server:
    """One of them. Its process comes and goes; its directory and address stay."""

    def __init__(self, number: int, directory: Path, addresses: Sequence[str], flags: Sequence[str]) -> None:
        self.name = f"n{number}"
        self.address = addresses[number - 1]
        self._directory = directory
        self._arguments = [str(number), str(directory / "log"), str(len(addresses)), *addresses, *flags]
        self.process: Running | None = None

    def start(self) -> None:
        self.process = Running(PROGRAM, self._directory, self._arguments)

    def kill(self) -> None:
        assert self.process is not None
        self.process.kill()

    @asynccontextmanager
    async def client(self) -> AsyncGenerator[ConsensusClient]:
        async with connect(self.address) as channel:
            yield ConsensusClient(channel, CLIENT)

    async def leadership(self) -> Leadership:
        async with self.client() as client:
            return (await client.get_status(1.0)).leadership

    async def propose(self, *commands: bytes, only_in_term: int = 0, level: int = 1, timeout_s: float = 7.0) -> list[ProposalResult]:
        """Sends the commands as one batch. The results are in their order."""
        async with self.client() as client, client.propose() as stream:
            await stream.send([Proposal(number, data, timeout_s, only_in_term, level) for number, data in enumerate(commands)])
            results: list[ProposalResult] = []
            while len(results) < len(commands):
                results += await stream.receive()
        return sorted(results, key=lambda result: result.sequence)

    async def read(self, up_to: int, *, cluster_id: str = "", applied_index: int = 0, applied_term: int = 0) -> Seen:
        """What a state machine gets that has applied so much, until it has ``up_to``."""
        async with self.client() as client:
            position = {"cluster_id": cluster_id, "applied_index": applied_index, "applied_term": applied_term}
            async with client.attach(**position, command_level=COMMAND_LEVEL) as stream:
                return await follow(stream, up_to)


async def follow(stream: AttachStream, up_to: int) -> Seen:
    """Applies what comes, up to that index."""
    seen = Seen()
    async with asyncio.timeout(30):
        while seen.last_index < up_to:
            match await stream.receive():
                case Entries(entries=entries):
                    seen.entries += entries
                    await stream.report_applied(entries[-1].index)
                case SnapshotStart() as start:
                    seen = Seen(start)
                case SnapshotData(data=data):
                    seen.snapshot += data
    return seen


class Cluster:
    """All of them."""

    def __init__(self, directory: Path, flags: Sequence[str]) -> None:
        hosts = [f"{NETWORK}.{number}" for number in (1, 2, 3)]
        addresses = [f"{host}:{free_port(host)}" for host in hosts]
        self.servers = [Server(number, directory / f"n{number}", addresses, flags) for number in (1, 2, 3)]

    def start(self) -> None:
        for server in self.servers:
            server.start()

    async def leader(self) -> Server:
        """The server that all of them name. Raises if they do not agree yet."""
        found = [await server.leadership() for server in self.servers]
        (name,) = {leadership.leader for leadership in found}
        (leader,) = [server for server, leadership in zip(self.servers, found, strict=True) if leadership.is_leader]
        assert leader.name == name
        return leader

    async def wait_for_leader(self) -> Server:
        """The server that leads, as soon as all of them say so."""
        reason = "no answer"
        try:
            async with asyncio.timeout(START_LIMIT_S):
                while True:
                    try:
                        return await self.leader()
                    except (RostraError, ValueError, AssertionError) as error:
                        reason = str(error)
                        await asyncio.sleep(0.02)
        except TimeoutError:
            said = "\n".join(f"{server.name}: {server.process and server.process.output}" for server in self.servers)
            raise AssertionError(f"no leader within {START_LIMIT_S:g} s: {reason}\n{said}") from None

    def stop(self) -> None:
        for server in self.servers:
            if server.process is not None:
                server.kill()


@contextmanager
def running(engine: str, directory: Path, etcd_flags: Sequence[str] = ()) -> Generator[Cluster]:
    """A cluster on that engine."""
    with ExitStack() as stack:
        flags: list[str] = []
        if engine == "etcd":
            from ..harness.etcd import Etcd, started

            flags = [f"-etcd={endpoint}" for endpoint in stack.enter_context(started(Etcd(directory / "etcd", flags=etcd_flags))).endpoints]
        cluster = Cluster(directory, flags)
        stack.callback(cluster.stop)
        cluster.start()
        yield cluster
