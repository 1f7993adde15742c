"""Moves the hosts of one split server. It replaces /etc/hosts, so ``test_miswired.py`` runs it in namespaces of its own."""

import subprocess
import sys
from pathlib import Path

from tests.support.waiting import eventually

from ..harness.defaults import STABLE_LEADER
from ..harness.http import Api
from ..harness.lan import Lan
from ..harness.running import Running
from ..harness.split import PARTS

SOON_S = 30.0


class Server:
    def __init__(self, directory, lan):
        self.directory = directory
        self.lan = lan
        self.processes = {}
        self.api = Api(f"{lan.hosts['gossip'].client_address}:8500")

    def publish(self, addresses):
        (self.directory / "hosts").write_text("".join(f"{address} {part}\n" for part, address in addresses.items()))

    def addresses(self):
        return {part: self.lan.hosts[part].address for part in PARTS}

    def start(self, part):
        host = self.lan.hosts[part]
        command = ["agent", "-server", "-roles=gossip,local,gateway", "-client=0.0.0.0"] if part == "gossip" else [part]
        command += ["-node=server", "-bootstrap", f"-data-dir={self.directory / part}/data", STABLE_LEADER]
        command += [f"-advertise={host.address}", f"-grpc-addr={host.address}:8503"]
        command += [f"-{other}={other}:8503" for other in PARTS if other != part]
        self.processes[part] = Running(host.program(), self.directory / part, command)

    def move(self, addresses):
        """The old hosts vanish without closing their connections."""
        self.lan.move(addresses)
        for part in addresses:
            self.processes[part].kill()
            self.start(part)

    def await_write(self, what):
        eventually(lambda: self.api.put("/v1/kv/key").is_success, SOON_S, what)
        assert all(process.is_running for process in self.processes.values())


def move_roles(server):
    server.publish(server.addresses())
    for part in PARTS:
        server.start(part)
    server.await_write("the server starts")

    server.move({"catalog": server.lan.new_address()})
    server.publish(server.addresses())
    server.await_write("the catalog has moved")

    old = server.addresses()
    server.move({"catalog": old["consensus"], "consensus": old["catalog"]})
    server.processes["gossip"].wait_for_line("host name resolves to the wrong process", SOON_S)
    server.publish(server.addresses())
    server.await_write("two roles have swapped their addresses")


def main(directory):
    subprocess.run("ip link set lo up && mkdir -p /run/netns && mount -t tmpfs tmpfs /run/netns", shell=True, check=True)
    for name in ("hosts", "resolv.conf"):
        (directory / name).touch()
        subprocess.run(["mount", "--bind", directory / name, f"/etc/{name}"], check=True)
    with Lan(PARTS).running() as lan:
        server = Server(directory, lan)
        try:
            move_roles(server)
        finally:
            for part, process in server.processes.items():
                process.kill()
                print(f"--- {part}\n{process.output}")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
