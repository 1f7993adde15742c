"""A durable server of either program for the large size. rostra's runs as a ``timed_agent``."""

import asyncio
import shutil
import ssl
import time
from collections.abc import AsyncGenerator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import psutil
from fleet_cluster import HTTPS, PORTS, processor_s
from fleet_data import http
from fleet_load import Connection, Http, Listener, Response
from http_agents import Program
from large_catalog import key_name
from timed_agent import Clock

from rostra.common.backup.schedule import prefix_and_time
from tests.support.consul import Agent, running_consul
from tests.support.waiting import eventually

START_S: Final = 180.0
LONG_S: Final = 600.0
"""A backup or a restore that takes longer has failed."""
QUIET: Final = 0.1
"""A server has finished its work if it uses less than this share of a core for ``QUIET_S``."""
QUIET_S: Final = 0.2
SETTINGS: Final = (
    "-server",
    "-log-level=warn",
    "-hcl=performance { raft_multiplier = 1 }",
    '-hcl=autopilot { server_stabilization_time = "1s" }',
)
BYTES_A_SECOND: Final = 500_000
"""Of a backup, in a restore. While a server is filled, this estimate keeps it from taking many snapshots."""


@dataclass
class Cost:
    """Of a block of work. ``turn_ms`` is the longest turn of rostra's loop, or the longest garbage collection if that took longer."""

    processor_s: float = 0.0
    elapsed_s: float = 0.0
    turn_ms: float | None = None


class Server:
    """It keeps its address from one start to the next."""

    def __init__(self, program: Program, directory: Path, network: str, number: int) -> None:
        self.name = program.name
        self.is_ours = program.name == "rostra"
        self.listener = Listener(
            f"{network}.{program.hosts + number}", PORTS.http, HTTPS, PORTS.dns, ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        )
        self._node = f"{program.name}-{number}"
        self._directory = directory / self._node
        self._filled = directory / f"{self._node}-filled"
        self._command = program.command
        self._agent: Agent | None = None
        self._running = ExitStack()
        if self.is_ours:
            python = Path(program.command[0]).with_name("python")
            self._command = [str(python), str(Path(__file__).with_name("timed_agent.py")), str(self._directory / "clock")]

    @property
    def agent(self) -> Agent:
        assert self._agent, "it was never started"
        return self._agent

    @property
    def clock(self) -> Clock:
        return Clock(self.agent.process.pid, self._directory / "clock")

    @property
    def is_running(self) -> bool:
        return self._agent is not None and self._agent.process.poll() is None

    def start(self, *more: str, join: Server | None = None, backup_every_s: int = 0) -> None:
        """Kills the server if it runs, and starts it: alone, or in the cluster of ``join``. It does not wait for a response."""
        self.stop()
        shutil.rmtree(self._directory, ignore_errors=True)
        if self._filled.exists():
            shutil.copytree(self._filled, self._directory, ignore=shutil.ignore_patterns("*.sock"))
        self._directory.mkdir(parents=True, exist_ok=True)
        flags = [*SETTINGS, f"-data-dir={self._directory / 'data'}", f"-retry-join={join.listener.host}" if join else "-bootstrap", *more]
        if backup_every_s:
            flags += [f"-backup-to={self._directory / 'backups'}", f'-hcl=backup {{ interval = "{backup_every_s}s" }}']
        running = running_consul(*flags, node=self._node, host=self.listener.host, ports=PORTS, ready=None, program=self._command)
        self._agent = self._running.enter_context(running)

    def stop(self) -> None:
        self._running.close()

    def wait_for(self, target: str) -> None:
        """Waits until the response is not empty."""
        eventually(lambda: not self.is_running or self.agent.get(target), START_S, f"{self._node} answers {target}")
        if not self.is_running:
            raise RuntimeError(f"{self._node} has exited; is the address {self.listener.host} in use?")

    def wait_for_data(self) -> None:
        self.wait_for(f"/v1/kv/{key_name(0)}?consistent")

    def fill(self, backup: bytes) -> None:
        """Leaves the server stopped. Each later start begins with a snapshot that has the data of the backup."""
        every_s = 1 + len(backup) // BYTES_A_SECOND
        snapshots = f'-hcl=raft_snapshot_threshold = 1 raft_snapshot_interval = "{every_s}s" raft_trailing_logs = 1'
        self.start(*([snapshots] if self.is_ours else []))  # Consul keeps the restored file as its snapshot
        self.wait_for("/v1/catalog/nodes")
        asyncio.run(self.restore(backup))
        restored_at = self.raft("commit_index")
        if self.is_ours:
            eventually(lambda: self.raft("last_snapshot_index") >= restored_at, START_S, "a snapshot has the restored data")
        self.stop()
        shutil.rmtree(self._filled, ignore_errors=True)
        self._directory.rename(self._filled)

    async def ask(self, request: Http) -> Response:
        """Sends the request on a new connection."""
        connection = await Connection.open(self.listener)
        try:
            return await asyncio.wait_for(connection.ask(request), LONG_S)
        finally:
            connection.transport.abort()

    async def backup(self) -> bytes:
        return (await self.ask(http("GET", "/v1/snapshot?format=rostra", token=""))).body

    async def restore(self, backup: bytes) -> None:
        await self.ask(http("PUT", "/v1/snapshot", backup, token=""))

    def is_saving(self) -> bool:
        """Whether a scheduled backup is being written or verified."""
        return any(self._directory.glob("backups/.*draft"))

    def saved_at(self) -> int:
        """The Unix time at which the newest complete scheduled backup began, or 0."""
        return max((named[1] for file in self._directory.glob("backups/*") if (named := prefix_and_time(file.name))), default=0)

    def raft(self, figure: str) -> int:
        return int(self.agent.get("/v1/agent/self")["Stats"]["raft"][figure])

    def processor_s(self) -> float:
        return processor_s(self.agent)

    def memory_mb(self) -> float:
        """Anonymous resident memory. Both programs also map their log, which the system can drop from memory."""
        memory = psutil.Process(self.agent.process.pid).memory_info()
        return float(memory.rss - memory.shared) / 1e6

    async def until_quiet(self) -> None:
        end = time.monotonic() + START_S
        while time.monotonic() < end:
            before_s = self.processor_s()
            await asyncio.sleep(QUIET_S)
            if self.processor_s() - before_s < QUIET * QUIET_S:
                return
        raise TimeoutError(f"{self._node} does not come to rest")

    @asynccontextmanager
    async def measured(self) -> AsyncGenerator[Cost]:
        """The cost is filled in at the end of the block."""
        if self.is_ours:
            await asyncio.to_thread(self.clock.start)
        cost, before_s = Cost(), self.processor_s()
        try:
            yield cost
        finally:
            cost.processor_s = self.processor_s() - before_s
            if self.is_ours:
                cost.turn_ms = max(await asyncio.to_thread(self.clock.stop))


def fill_all(servers: Sequence[Server], backup: bytes) -> None:
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda server: server.fill(backup), servers))
