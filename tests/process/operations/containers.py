"""Containers as in Compose: each has a network, a host name, a volume and a restart policy, and a new address when it is replaced."""

import itertools
import os
import shutil
import signal
import subprocess
import tempfile
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from ..harness.program import prepared_rostra
from ..harness.running import Running
from ..pages.machines import enter_own, ip

OUTSIDE = "10.0.255.1"


class Engine:
    """Moves this process into namespaces of its own, whose processes all end with it."""

    def __init__(self, logs):
        enter_own()
        subprocess.run(["mount", "-t", "tmpfs", "tmpfs", "/run"], check=True)
        for command in (
            "link set lo up",
            "link add hub address 02:00:00:00:00:01 type bridge",
            f"addr add {OUTSIDE}/16 dev hub",
            "link set hub up",
        ):
            ip(*command.split())
        self.logs = logs
        self.containers = []
        self.numbers = itertools.count(1)

    def restart_exited(self):
        for container in self.containers:
            container.log.write_text(container.output)
            if not container.process.is_running:
                container.stop()
                container.start()


class Names:
    """The names that the containers of one project resolve."""

    def __init__(self):
        self.file = new_volume() / "hosts"
        self.file.touch()
        self._addresses = {"localhost": "127.0.0.1"}

    def point(self, name, address):
        self._addresses[name] = address
        with self.file.open("r+") as file:  # it is mounted, so it cannot be replaced
            file.write("".join(f"{address:16}{name}\n" for name, address in self._addresses.items()))


class Network:
    """A network namespace on the engine's bridge."""

    def __init__(self, name, number, address=""):
        self.name, self.address = name, address or f"10.0.{number // 250}.{number % 250 + 1}"
        mac = "02:42:" + ":".join(f"{int(part):02x}" for part in self.address.split("."))  # as Docker derives it
        ip("netns", "add", name)
        ip("link", "add", name, "type", "veth", "peer", "name", "eth0", "address", mac, "netns", name)
        ip("link", "set", name, "master", "hub", "up")
        for command in (f"addr add {self.address}/16 dev eth0", "link set eth0 up", "link set lo up"):
            ip("-n", name, *command.split())

    def remove(self):
        ip("link", "del", self.name)


class Container:
    """Has its own network, unless it is given one, which then outlives it."""

    def __init__(self, engine, names, role, settings, volume=None, hostname="", program=None, address="", network=None):
        number = next(engine.numbers)
        self.name, self.role, self.volume = f"{role}-c{number}", role, volume or new_volume()
        self._owns_network = network is None
        self._network = network or Network(self.name, number, address)
        self.address, self.hostname = self._network.address, hostname or self.name
        self.starts = 0
        self._engine, self.log = engine, engine.logs / f"{self.name}.log"
        program = program or prepared_rostra()
        own = {"HOSTNAME": self.hostname, "HOSTS": str(names.file), "ROSTRA_DATA_DIR": str(self.volume), "GRPC_DNS_RESOLVER": "native"}
        environment = {**program.environment, **settings, **own}
        self._program = replace(program, environment=environment, namespace=self._network.name, module=f"{__package__}.entry")
        self._earlier = ""
        engine.containers.append(self)
        self.start()

    @property
    def output(self):
        return self._earlier + self.process.output

    def start(self):
        self._earlier = self.output + "\n" if self.starts else ""
        self.starts += 1
        self.process = Running(self._program, self._engine.logs, [self.role])

    def stop(self, number=signal.SIGKILL):
        self.process.send(number)
        self.process.wait(60)
        self.log.write_text(self.output)

    def remove(self, number=signal.SIGKILL):
        if self in self._engine.containers:
            self.stop(number)
            self._engine.containers.remove(self)
            if self._owns_network:
                self._network.remove()

    def connect(self, *, is_connected):
        ip("link", "set", self._network.name, *(("master", "hub") if is_connected else ("nomaster",)))

    @contextmanager
    def frozen(self):
        self.process.send(signal.SIGSTOP)
        try:
            yield
        finally:
            self.process.send(signal.SIGCONT)

    def copy_volume(self, *, stays_frozen=False):
        """Returns a snapshot, as a storage system takes it."""
        self.process.send(signal.SIGSTOP)
        copy = new_volume()
        shutil.copytree(self.volume, copy, dirs_exist_ok=True, ignore=shutil.ignore_patterns("*.sock", "*.ports", "*.hint"))
        if not stays_frozen:
            self.process.send(signal.SIGCONT)
        return copy


def new_volume():
    return Path(tempfile.mkdtemp(dir=os.environ["TMPDIR"]))
