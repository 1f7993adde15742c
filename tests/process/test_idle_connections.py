"""No connection stays silent for as long as a firewall may remember it (docs/design/channels.md#idle-connections).

One scene has every kind of connection. The kernel then reports when each last carried a packet, so a new kind is judged too.
"""

import asyncio
import re
import shutil
import socket
import ssl
import subprocess
import time
from contextlib import ExitStack, closing
from http.client import HTTPConnection, HTTPSConnection
from typing import NamedTuple

import grpc
import pytest
from grpc_health.v1 import health_pb2, health_pb2_grpc

from rostra.client import Client
from rostra.common.net.http_route import HttpRoute, http_url
from rostra.common.rpc import channels
from rostra.local.checks.dialing import Dialer
from rostra.local.checks.docker_engine import DockerEngine
from tests.support.ports import free_port
from tests.support.waiting import eventually

from .deploy.previous import LAST, NoHistory, commit_of, prepared_version
from .harness.defaults import SOON_S
from .harness.etcd import Etcd, started
from .harness.machines import site_in
from .harness.program import prepared_rostra
from .harness.replicas import Replica
from .harness.running import Running

pytestmark = [
    pytest.mark.process,
    pytest.mark.interop("etcd", "etcdctl"),
    pytest.mark.skipif(shutil.which("ss") is None, reason="needs ss (iproute2) on PATH"),
]

FIREWALL_MS = 40_000
"""The shortest limit that docs/guides/operate/requirements.md permits."""
HEALTH = health_pb2.HealthCheckRequest()


class End(NamedTuple):
    """One end of an open TCP connection."""

    local: str
    peer: str
    pid: int
    silent_ms: int
    is_probing: bool


def open_ends():
    text = subprocess.run(["ss", "-tinopHO", "state", "established"], capture_output=True, text=True, check=True).stdout
    for line in text.splitlines():
        local, peer = (re.sub(r"\[::ffff:(.*)]", r"\1", each) for each in line.split()[2:4])
        figures = {name: int(value) for name, value in re.findall(r"\b(pid|lastrcv|lastack)[:=](\d+)", line)}
        silent_ms = min(figures.get("lastrcv", 0), figures.get("lastack", 0))
        yield End(local, peer, figures.get("pid", 0), silent_ms, "timer:(keepalive" in line)


def forgotten_ends():
    """The ends of the connections that a firewall would have forgotten. Only the sender of a probe notes its time."""
    silent = {(end.local, end.peer): end for end in open_ends() if end.silent_ms >= FIREWALL_MS}
    return [end for end in silent.values() if (end.peer, end.local) in silent]


def address_of(connection):
    return "{}:{}".format(*connection.getsockname())


class Scene:
    """dc1 has a server of this version, one of the last, a client and a replica. The server of dc2 has its log on etcd.
    A secure server stands alone."""

    def __init__(self, stack, directory, released):
        self.stack = stack
        self.etcd = stack.enter_context(started(Etcd(directory / "etcd", 1)))
        self.site = site = stack.enter_context(site_in(directory / "open"))
        self.secure_site = stack.enter_context(site_in(directory / "secure"))
        self.https_port, self.metrics_port, self.listener_port = free_port(), free_port(), free_port()
        self.server, self.old, self.client, self.far = (site.machine(name) for name in ("server", "old", "client", "far"))
        host, join = self.server.host, f"-retry-join={self.server.host}"
        patient = '-hcl=dns_config { tcp_idle_timeout = "10m" }'
        self.server.start("-server", "-bootstrap", patient, f"-metrics-addr={host}:{self.metrics_port}").serves()
        self.client.start(join, f"-grpc-addr={self.client.host}:{self.listener_port}")
        on_etcd = ("-consensus-engine=etcd", f"-etcd-endpoint={self.etcd.endpoints[0]}")
        self.far.start("-server", "-bootstrap", "-datacenter=dc2", f"-retry-join-wan={host}", *on_etcd)
        site.program = released
        self.old.start("-server", join)
        self.secure = self.secure_site.first("secure", f"-https-port={self.https_port}")
        self.replica = Replica(directory / "replica", ",".join(f"{each.host}:{site.ports.server}" for each in (self.server, self.old)))
        self.replica.start()
        stack.callback(self.replica.only.kill)
        self.sessions = {each: each.serves().api.put("/v1/session/create", {"TTL": "1h"}).json()["ID"] for each in site.machines}
        eventually(lambda: self.server.api.put("/v1/kv/used?dc=dc2").is_success, SOON_S)
        self.commands = [self._command("monitor"), self._command("watch", "-type=key", "-key=watched", "cat")]
        self.commands.append(self._command("lock", "held", "echo held; while kill -0 $PPID; do sleep 1; done"))
        eventually(lambda: all(command.lines for command in self.commands[1:]), SOON_S)
        self.agents = [self.replica.only, *(process for each in (*site.machines, self.secure) for process in each.processes)]

    def _command(self, name, *words):
        command = Running(prepared_rostra(), self.site.directory, [name, f"-http-addr={self.client.api.address}", *words])
        self.stack.callback(command.kill)
        return command

    def use_agents(self):
        for machine, session in self.sessions.items():
            machine.api.put(f"/v1/session/renew/{session}").raise_for_status()
        self.server.api.put("/v1/kv/used?dc=dc2").raise_for_status()
        self.replica.api.put("/v1/kv/used").raise_for_status()

    def connect_to_ports(self):
        """Connects as programs that send no probes. Returns the connections on which a blocking query waits."""
        host, ports = self.server.host, self.site.ports
        plain = [(host, port) for port in (ports.dns, ports.serf_lan, ports.serf_wan, self.metrics_port)]
        for address in (*plain, (self.secure.host, self.secure_site.admission_port)):
            self.stack.enter_context(socket.create_connection(address))
        listeners = [f"{host}:{ports.grpc}", f"{host}:{ports.server}", f"{self.client.host}:{self.listener_port}"]
        for listener in (*listeners, f"127.0.0.1:{self.replica.ports.grpc}"):
            channel = self.stack.enter_context(grpc.insecure_channel(listener, options=[("grpc.enable_http_proxy", 0)]))
            health_pb2_grpc.HealthStub(channel).Check(HEALTH, timeout=SOON_S)
        secured = HTTPSConnection(self.secure.host, self.https_port, context=ssl._create_unverified_context())
        self.stack.enter_context(closing(secured)).request("GET", "/v1/status/leader")
        index = self.server.api.get("/v1/kv/watched").headers["X-Consul-Index"]
        waiting = [HTTPConnection(each.api.address, timeout=SOON_S) for each in (self.client, self.replica)]
        for connection in waiting:
            self.stack.enter_context(closing(connection)).request("GET", f"/v1/kv/watched?raw&index={index}")
        return waiting


def outlast_the_firewall():
    """Returns when a new connection without probes would have been forgotten."""
    with socket.create_server(("127.0.0.1", 0)) as listener, socket.create_connection(listener.getsockname()) as control:
        time.sleep(FIREWALL_MS / 1000)
        eventually(lambda: address_of(control) in {end.local for end in forgotten_ends()}, SOON_S)


@pytest.fixture
def scene(tmp_path):
    try:
        released = prepared_version(commit_of(LAST))
    except NoHistory as error:
        pytest.skip(str(error))
    with ExitStack() as stack:
        yield Scene(stack, tmp_path, released)


async def test_every_kind_of_connection_is_probed_or_closed(scene):
    mute = address_of(scene.stack.enter_context(socket.create_server(("127.0.0.1", 0))))
    async with (
        channels.connect(f"{scene.old.host}:{scene.site.ports.server}") as to_old,
        channels.connect_outside(scene.etcd.endpoints[0]) as to_etcd,
        Client(scene.old.api.address) as client,
    ):
        # The peer of these two sends no probes.
        to_engine = asyncio.create_task(DockerEngine({"DOCKER_HOST": f"tcp://{mute}"}, Dialer()).call("GET", "/events"))
        _, to_kubernetes = await HttpRoute(http_url(f"http://{mute}", "the server"), is_direct=True).open(None)
        try:
            await client.keys.put("watched", b"before")
            for channel in (to_old, to_etcd):
                await health_pb2_grpc.HealthStub(channel).Check(HEALTH, timeout=SOON_S)
            scene.use_agents()
            waiting = scene.connect_to_ports()

            await asyncio.to_thread(outlast_the_firewall)

            pids = {agent.pid for agent in scene.agents}
            assert [end for end in forgotten_ends() if end.pid in pids or end.local == mute] == []
            assert sum(end.local == mute for end in open_ends()) == 2
            assert {command.pid for command in scene.commands} <= {end.pid for end in open_ends() if end.is_probing}
            for channel in (to_old, to_etcd):
                assert channel.get_state() is grpc.ChannelConnectivity.IDLE
                await health_pb2_grpc.HealthStub(channel).Check(HEALTH, timeout=SOON_S)
            await client.keys.put("watched", b"after")
        finally:
            to_engine.cancel()
            to_kubernetes.close()
    scene.use_agents()
    assert [connection.getresponse().read() for connection in waiting] == [b"after", b"after"]
    assert all(command.is_running for command in scene.commands)
    assert not re.search("too.many.pings", "\n".join([scene.etcd.output(), *(agent.output for agent in scene.agents)]), re.IGNORECASE)
