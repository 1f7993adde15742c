"""A rostra agent in a gossip pool with real peers."""

import asyncio
from dataclasses import dataclass, field
from pathlib import Path

from rostra.gossip.wire.keyring import encode_key
from tests.support.waiting import until

from ...process.harness.program import prepared_rostra
from ...process.harness.running import Running
from .peers import Agent, Cluster, listed_members, loopback

OLD, NEW = encode_key(bytes(range(16))), encode_key(bytes(range(32)))


@dataclass
class RostraAgent(Agent):
    """One of ours, as a process."""

    directory: Path = field(default_factory=Path)
    runs: list[Running] = field(default_factory=list)

    @property
    def is_running(self) -> bool:
        return bool(self.runs) and self.runs[-1].is_running

    @property
    def output(self) -> str:
        return "\n".join(run.output for run in self.runs)

    async def start(self) -> None:
        self.runs.append(Running(prepared_rostra(), self.directory, self.command))

    async def kill(self) -> None:
        self.runs[-1].kill()

    async def run(self, *arguments: str) -> str:
        """Output of a client command, whatever comes of it."""
        done = await asyncio.to_thread(prepared_rostra().run, self.directory, *arguments, f"-http-addr={self.address}:8500")
        return done.stdout + done.stderr

    async def statuses(self) -> dict[str, str]:
        return await listed_members(self.address)


async def start(cluster: Cluster, name: str, *flags: str) -> RostraAgent:
    address, data = loopback(), cluster.directory / f"{name}-data"
    command = ["agent", f"-node={name}", f"-bind={address}", f"-client={address}", f"-data-dir={data}", f"-encrypt={OLD}", *flags]
    agent = RostraAgent(name, address, command, directory=cluster.directory / name)
    cluster.agents.append(agent)
    await agent.start()
    await until(lambda: agent.sees(name, "alive"), 30, f"{name} is up")
    return agent
