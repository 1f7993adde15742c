"""Traefik, Prometheus, Patroni and ``consul lock`` behind the guide's load balancers, while instances fail and each replica is killed."""

import shutil
import threading
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import httpx
import pytest

from tests.process.harness.machines import site_in
from tests.support.ports import Ports
from tests.support.waiting import eventually

from ...process.harness.program import Program
from ...process.harness.running import Running
from ..patroni.members import binaries, members
from ..patroni.observers import holder
from ..proxies.balancers import PROXIES, URL, balancer
from .balanced import REPLICAS, Balanced, wait_for_renewal
from .isolation import isolated, own_directory
from .programs import AGENT, LIMIT_S, Prometheus, Traefik, from_guide, recipe

pytestmark = [pytest.mark.process, pytest.mark.timeout(900)]

HOSTS, PRIMARY = ("127.0.35.1", "127.0.35.2"), "127.0.35.3"
PORTS = Ports(http=8500, dns=8600, grpc=8502, server=8300, serf_lan=8301, serf_wan=8302)
HOLD = "echo held; exec sleep 3600 >/dev/null 2>&1"
"""It outlives a killed ``consul lock``, so it must not keep the output open."""
LOCKS = 4
"""So that each replica serves the blocking query of some holder."""


class Web(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(self.server.server_address[0].encode())

    def log_message(self, *_):
        pass


def send(host, token, path, body=None):
    with httpx.Client(transport=httpx.HTTPTransport(local_address=host), headers={"X-Consul-Token": token}, timeout=60) as client:
        eventually(lambda: client.put(f"{URL}/v1/agent/{path}", json=body).is_success, LIMIT_S, path)


def start_locks(cluster):
    command = Program([shutil.which("consul"), "lock", f"-token={cluster.site.token}"])
    locks = {f"lock-{number}": Running(command, cluster.site.directory, [f"l{number}", HOLD]) for number in range(LOCKS)}
    cluster.processes.update(locks)
    for lock in locks.values():
        lock.wait_for_line("held", LIMIT_S)
    return locks.values()


@pytest.mark.parametrize("proxy", PROXIES)
@isolated
def test_routes_follow_health_and_locks_survive_each_replica(require, proxy):
    require("consul", "dnsmasq", proxy)
    binaries()
    with ExitStack() as stack:
        site = stack.enter_context(site_in(own_directory() / "cluster", ports=PORTS))
        cluster = Balanced(site, is_secure=True, replica_flags=['-hcl=agentless { client_address = "X-Forwarded-For" }'])
        stack.callback(lambda: [process.kill() for process in cluster.processes.values()])
        for name in REPLICAS:
            cluster.start_replica(name)
        stack.enter_context(balancer(proxy)).publish(*REPLICAS.values())
        eventually(lambda: cluster.cli("members"), LIMIT_S)

        token = cluster.token_for("service", "-for=web")
        service = {"Name": "web", "Port": 8000, "Tags": ["metrics", "traefik.enable=true"], "Check": {"TTL": "1h", "Status": "passing"}}
        for host in HOSTS:
            threading.Thread(target=ThreadingHTTPServer((host, 8000), Web).serve_forever, daemon=True).start()
            send(host, token, "service/register", service)
        traefik = stack.enter_context(Traefik(cluster.token_for("traefik")))
        traefik.start()
        prometheus = stack.enter_context(Prometheus())
        prometheus.start(
            recipe("prometheus", token=cluster.token_for("prometheus")).settings.replace("{server:", "{refresh_interval: 1s, server:")
        )
        [primary] = stack.enter_context(members(AGENT, [PRIMARY]))
        primary.configure(from_guide('scope: "shop"').replace("TOKEN", cluster.token_for("patroni", "-for=shop")), ttl=60, retry_timeout=20)
        primary.start()
        session = eventually(lambda: holder(cluster.server), LIMIT_S, "Patroni leads")
        locks = start_locks(cluster)

        def wait_for_routes(*hosts):
            eventually(lambda: {traefik.ask("web", "/").text for _ in range(6)} == set(hosts), LIMIT_S, f"Traefik routes to {hosts}")

        def wait_for_targets(*hosts):
            eventually(lambda: set(prometheus.targets()) == {f"{host}:8000" for host in hosts}, LIMIT_S, f"Prometheus scrapes {hosts}")

        for name, (failing, healthy) in zip(REPLICAS, (HOSTS, HOSTS[::-1]), strict=True):
            wait_for_routes(*HOSTS)
            wait_for_targets(*HOSTS)
            cluster.processes[name].kill()
            send(failing, token, "check/fail/service:web")
            wait_for_routes(healthy)
            send(failing, token, "service/deregister/web")
            wait_for_targets(healthy)
            cluster.start_replica(name)
            send(failing, token, "service/register", service)
            wait_for_renewal(primary)
            assert holder(cluster.server) == session
            assert [lock.output for lock in locks if not lock.is_running] == []
        assert "demot" not in primary.log.read_text().lower()
