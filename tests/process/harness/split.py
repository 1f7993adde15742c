"""A server whose gossip, consensus and catalog each have an address and a data directory of their own."""

from collections.abc import Sequence
from pathlib import Path
from typing import Final

from tests.support.ports import Ports, free_port

from .defaults import STABLE_LEADER
from .deployment import Deployment

PARTS: Final = ("gossip", "consensus", "catalog")


class SplitServer(Deployment):
    """The processes ``gossip`` (with the roles local, dns and gateway), ``consensus`` and ``catalog``, on the three loopback addresses
    ``hosts``. All get the flags ``shared``, which must say how the cluster begins. ``lan`` is the address to join."""

    def __init__(self, directory: Path, node: str, hosts: Sequence[str], *shared: str, ports: Ports | None = None) -> None:
        ports, listener_port = ports or Ports.free(), free_port()
        self.hosts = dict(zip(PARTS, hosts, strict=True))
        self.directories = {part: directory / part for part in PARTS}
        self.listeners = {part: f"{host}:{listener_port}" for part, host in self.hosts.items()}
        self.lan = f"{hosts[0]}:{ports.serf_lan}"
        self.server_address = f"{self.hosts['consensus']}:{ports.server}"
        self.shared = [f"-node={node}", STABLE_LEADER, *ports.flags(), *shared]
        commands = {part: self.command(part) for part in PARTS}
        super().__init__(directory, node, ports, commands, self.directories["gossip"], hosts[0], hosts[0])

    def command(self, part: str, without: str = "") -> list[str]:
        """The arguments of a process. ``without`` names a flag to leave out, such as ``-catalog``."""
        host = self.hosts[part]
        begin = ["agent", "-server", "-roles=gossip,local,dns,gateway", f"-client={host}"] if part == "gossip" else [part]
        own = [f"-data-dir={self.directories[part]}", f"-bind={host}", f"-advertise={host}", f"-grpc-addr={self.listeners[part]}"]
        others = [f"-{other}={listener}" for other, listener in self.listeners.items() if other != part]
        return [each for each in (*begin, *own, *others, *self.shared) if each.partition("=")[0] != without]

    def launch(self) -> None:
        """Starts every process that does not run, and waits for nothing: the server may need others."""
        for part in self.commands:
            if not self.is_running(part):
                self.start_one(part)
