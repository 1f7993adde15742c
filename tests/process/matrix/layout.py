"""The cluster of the guide, from the guide's own commands and files. Hosts find each other by name, through a real DNS server.

The caller must have mount and network namespaces of its own: this module replaces /etc/resolv.conf.
"""

import contextlib
import json
import re
import signal
import subprocess
from pathlib import Path

from tests.support.waiting import eventually

from ..harness.http import Api
from ..harness.lan import Lan
from ..harness.program import Program
from ..harness.running import Running
from ..pages.page import steps
from .cells import REPLICA_ROLES, SERVER_ROLES

GUIDE = Path(__file__).parents[3] / "docs/guides/operate/hosts.md"
SERVERS = [f"{role}-{number}" for role in SERVER_ROLES for number in (1, 2, 3)]
REPLICAS = [f"{role}-{number}" for role in REPLICA_ROLES for number in (1, 2)]
CLIENTS = ["client-1", "client-2"]
HOSTS = [*SERVERS, *CLIENTS, *REPLICAS, "balancer"]
LISTENING_PORTS = "8300:9090"
START_S = 60.0


def role_of(host):
    return host.partition("-")[0]


def hosts_with(*roles):
    return [host for host in HOSTS if role_of(host) in roles]


def node_of(host):
    return f"server-{host[-1]}" if host in SERVERS else host


class Layout:
    def __init__(self, directory):
        self.directory = directory
        self.lan = Lan(HOSTS)
        self.processes = {}
        self.api = Api(f"{self.lan.hosts['balancer'].client_address}:8500")
        self._steps = list(steps(GUIDE))
        self._names = directory / "names"
        self._secrets = directory / "secrets"
        self._filtered = set()

    @contextlib.contextmanager
    def running(self):
        with self.lan.running():
            try:
                self._start_name_server()
                self._start_cluster()
                yield self
            finally:
                for host in list(self.processes):
                    self.kill(host)
                self.api.close()

    def address(self, host):
        return self.lan.hosts[host].address

    def start(self, host):
        lan_host = self.lan.hosts[host]
        if host == "balancer":
            program = Program(["nsenter", f"--net=/run/netns/{lan_host.namespace}", "haproxy"])
            arguments = ["-f", str(self.directory / "haproxy.cfg")]
        else:
            program = lan_host.program()
            arguments = self._arguments(host)
        self.processes[host] = Running(program, self.directory / host, arguments)

    def kill(self, host):
        process = self.processes.pop(host)
        process.kill()
        with (self.directory / f"{host}.log").open("a") as log:
            print(process.output, file=log)

    def move(self, host):
        """The host disappears without closing its connections, and returns with its name and data at a new address."""
        self.lan.move({host: self.lan.new_address()})
        self.kill(host)
        self._write_names()
        self.processes["resolver"].send(signal.SIGHUP)
        self.start(host)

    def block_connections(self, origin, target):
        """Drops the datagrams of ``origin`` to ``target``, and its connections, also established ones. Those of ``target`` still work."""
        address = self.address(target)
        self._filter(origin, f"-A OUTPUT -d {address} -p tcp --dport {LISTENING_PORTS} -j DROP")
        self._filter(origin, f"-A INPUT -s {address} -p tcp --sport {LISTENING_PORTS} -j DROP")
        self._filter(target, f"-A INPUT -s {self.address(origin)} -p udp -j DROP")

    def repair_network(self):
        self.lan.repair_all()
        for host in sorted(self._filtered):
            self._filter(host, "-F")
        self._filtered.clear()

    def leader(self):
        """Returns the number of the server that leads."""
        address = self.api.get("/v1/status/leader").json().partition(":")[0]
        return {self.address(host): host[-1] for host in hosts_with("consensus")}[address]

    def status(self, host):
        return json.loads(self._run(host, "status", "-format=json").stdout)

    def rostra(self, host, *arguments):
        done = self._run(host, *arguments)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def _run(self, host, *arguments):
        return self.lan.hosts[host].program().run(self.directory / host, *arguments, env={"CONSUL_HTTP_TOKEN": self.api.token})

    def _filter(self, host, rule):
        self._filtered.add(host)
        subprocess.run(["nsenter", f"--net=/run/netns/{self.lan.hosts[host].namespace}", "iptables", "-w", *rule.split()], check=True)

    def _start_name_server(self):
        self._write_names()
        options = ["--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--local=/#/", f"--addn-hosts={self._names}"]
        self.processes["resolver"] = Running(Program(["dnsmasq"]), self.directory / "resolver", options)
        settings = self.directory / "resolv.conf"
        settings.write_text(f"nameserver {self.lan.own_address}\n")
        subprocess.run(["mount", "--bind", settings, "/etc/resolv.conf"], check=True)

    def _write_names(self):
        """Each host has its own name, and shares that of its role."""
        self._names.write_text("".join(f"{self.address(host)} {host} {role_of(host)}\n" for host in HOSTS))

    def _start_cluster(self):
        desk = CLIENTS[0]
        for step in self._steps:
            if step.kind == "file":
                (self.directory / step.name).write_text(step.text.rstrip("\n") + "\n")
        (self.directory / "shared").mkdir()
        self.rostra(desk, "init", "-servers", ",".join(hosts_with("catalog")), str(self._secrets))
        self.api.act_for(re.search(r"CONSUL_HTTP_TOKEN=['\"]?([\w-]+)", (self._secrets / "admin.env").read_text())[1])
        for number in (1, 2, 3):
            self._save_secret(f"server-{number}.key", self.rostra(desk, "node", "key"))
        for host in (*SERVERS, *CLIENTS):
            self.start(host)
        self._save_secret("edge.invite", eventually(lambda: self.rostra(desk, "invite", "-edge", "-ttl", "never"), START_S))
        for host in (*REPLICAS, "balancer"):
            self.start(host)
        eventually(self.leader, START_S, "the load balancer reaches the cluster")

    def _save_secret(self, name, text):
        (self._secrets / name).touch(0o600)
        (self._secrets / name).write_text(text)

    def _arguments(self, host):
        """Lets a shell expand the guide's command for the host, and moves its paths into the test's directory."""
        in_guide = "desk" if host in CLIENTS else host
        command = next(step.text for step in self._steps if step.kind == "run" and in_guide in step.machines)
        functions = f"""
            hostname() {{ if [ "$1" = -I ]; then echo {self.address(host)}; else echo {host}; fi; }}
            rostra() {{ printf '%s\\n' "$@"; }}
        """
        printed = subprocess.check_output(["sh", "-c", functions + command], cwd=self.directory, text=True)
        for path, own in {"secrets": "secrets", "/var/lib/rostra": f"{host}/data", "/var/lib/shared": "shared"}.items():
            printed = printed.replace(f"\n{path}", f"\n{self.directory / own}")
        arguments = printed.splitlines()
        if host in CLIENTS:  # here, hosts share the host name, and have a second interface for the test
            arguments += [f"-node={host}", f"-advertise={self.address(host)}"]
        return arguments
