"""Servers, and two gateway replicas behind HAProxy, in an ``@isolated`` test. HAProxy has the usual ports of an agent."""

from collections.abc import Generator, Sequence
from contextlib import contextmanager

import httpx

from tests.process.harness.machines import Site, site_in
from tests.support.ports import Ports
from tests.support.waiting import eventually

from ...process.harness.http import PLAIN
from ...process.harness.program import Program
from ...process.harness.running import Running
from .isolation import own_directory
from .programs import LIMIT_S

REPLICAS = {"a": "127.0.34.1", "b": "127.0.34.2"}
HAPROXY = f"""
defaults
    timeout connect 5s
    timeout client 11m
    timeout server 11m
    option redispatch 1
listen http
    mode http
    bind 127.0.0.1:8500
    balance roundrobin
    option forwardfor
    option httpchk GET /health/ready
    http-response set-header X-Replica %s
    default-server check port 9090 inter 500ms fall 2 rise 1
    timeout check 30s
    server a {REPLICAS["a"]}:8500
    server b {REPLICAS["b"]}:8500
listen grpc
    bind 127.0.0.1:8502
    server a {REPLICAS["a"]}:8502 track http/a
    server b {REPLICAS["b"]}:8502 track http/b
"""


class Balanced:
    """``processes`` has the replicas, HAProxy and the commands, by name."""

    def __init__(self, site: Site, *, is_secure: bool, servers: int = 1, replica_flags: Sequence[str] = ()) -> None:
        self.site = site
        self.server = site.first("server-1") if is_secure else site.machine("server-1").start("-server", "-bootstrap").serves()
        self.processes: dict[str, Running] = {}
        self.servers = [self.server]
        for number in range(2, servers + 1):
            join = f"-invite={self.server.cli('invite', '-server').strip()}" if is_secure else f"-retry-join={self.server.host}"
            self.servers.append(site.machine(f"server-{number}").start("-server", join).serves())
        self._flags = [*(f"-servers={each.host}" for each in self.servers), "-ui", *replica_flags]
        if is_secure:
            invitation = site.directory / "edge.invite"
            invitation.write_text(self.server.cli("invite", "-edge", "-ttl=never"))
            self._flags.append(f"-invite-file={invitation}")

    def start(self, name: str, *words: str) -> Running:
        """Starts a command of rostra."""
        self.processes[name] = Running(self.site.program, self.site.directory, words)
        return self.processes[name]

    def start_replica(self, name: str) -> None:
        host = REPLICAS[name]
        self.start(name, "gateway", f"-client={host}", f"-metrics-addr={host}:9090", *self._flags)
        eventually(lambda: httpx.get(f"http://{host}:9090/health/ready", **PLAIN).is_success, LIMIT_S, f"{name} is ready")

    def wait_until_used(self, *names: str) -> None:
        """Waits until HAProxy gives requests to these replicas, and to no other."""

        def used() -> set[str]:
            return {httpx.get("http://127.0.0.1:8500/v1/status/leader", **PLAIN).headers["X-Replica"] for _ in range(6)}

        eventually(lambda: used() == set(names), LIMIT_S, f"HAProxy uses {names}")

    def cli(self, *words: str) -> str:
        """Runs a command through HAProxy, which must succeed."""
        done = self.site.program.run(self.site.directory, *words, env={"CONSUL_HTTP_TOKEN": self.site.token})
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def token_for(self, program: str, *flags: str) -> str:
        """Returns a token of ``rostra grant -program``; empty in an open cluster."""
        if not self.site.token:
            return ""
        self.cli("grant", program, "-program", program, "-addr=http://127.0.0.1:8500", *flags)
        return (self.site.directory / "work" / f"{program}.env").read_text().partition("TOKEN=")[2].split()[0]


@contextmanager
def balanced(*, is_secure: bool, servers: int = 1, replica_flags: Sequence[str] = ()) -> Generator[Balanced]:
    """The logs of all processes are added to whatever goes wrong."""
    ports = Ports(http=8500, dns=8600, grpc=8502, server=8300, serf_lan=8301, serf_wan=8302)
    with site_in(own_directory() / "cluster", ports=ports) as site:
        cluster = Balanced(site, is_secure=is_secure, servers=servers, replica_flags=replica_flags)
        try:
            for name in REPLICAS:
                cluster.start_replica(name)
            (site.directory / "haproxy.cfg").write_text(HAPROXY)
            cluster.processes["haproxy"] = Running(Program(["haproxy"]), site.directory, ["-db", "-f", f"{site.directory}/haproxy.cfg"])
            cluster.wait_until_used(*REPLICAS)
            yield cluster
        except BaseException as error:
            for name, process in ({each.name: each for each in site.machines} | cluster.processes).items():
                error.add_note(f"--- {name}\n{process.output[-2000:]}")
            raise
        finally:
            for process in cluster.processes.values():
                process.kill()


def wait_for_renewal(primary):
    def cycles():
        return primary.log.read_text().count("the leader with the lock")

    before = cycles()
    eventually(lambda: cycles() > before, LIMIT_S, "Patroni confirms its lock")
