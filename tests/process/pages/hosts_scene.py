"""Plays hosts.md, and then operates its cluster under steady traffic: restarts, from two to five to one replicas, and a new CA.

No acknowledged write may be lost, and no read may fail at the balancer or at a DNS replica that is ready.
"""

import contextlib
import itertools
import re
import signal
import subprocess
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import dns.message
import dns.query
import httpx

from tests.process.pages import play
from tests.process.pages.machines import BRIDGE, ip
from tests.process.pages.page import Step
from tests.support.sizes import sized
from tests.support.waiting import eventually

OF_SERVERS = [f"{role}-{number}" for role in ("gossip", "consensus", "catalog") for number in (1, 2, 3)]
KINDS = ("gateway", "dns")
HOSTS = [*OF_SERVERS, "desk", "balancer", *(f"{kind}-{number}" for kind in KINDS for number in range(1, 6))]
ADDRESSES = {name: f"10.0.0.{number}" for number, name in enumerate(HOSTS, 1)}
NAME_SERVER = "10.0.0.254"
PACE_S = 0.1
LIMIT_S = 30.0


class Traffic:
    """Writes and reads through the balancer, and asks each ready DNS replica for a node."""

    def __init__(self, token):
        self.http = httpx.Client(base_url="http://balancer:8500/v1", headers={"X-Consul-Token": token}, timeout=LIMIT_S, trust_env=False)
        self.written = []
        self.done = Counter()
        self.failures = []
        self.doing = "the start"
        self._numbers = itertools.count()
        self._stopped = threading.Event()

    @contextlib.contextmanager
    def running(self):
        self.write()
        threads = [threading.Thread(target=self._repeat, args=[each]) for each in (self.write, self.read, self.resolve)]
        for thread in threads:
            thread.start()
        try:
            yield self
        finally:
            self._stopped.set()
            for thread in threads:
                thread.join()

    def write(self):
        key = f"load/{next(self._numbers)}"
        response = self.http.put(f"/kv/{key}", content=key)
        assert response.text == "true", response.text
        self.written.append(key)

    def read(self):
        key = self.written[-1]
        response = self.http.get(f"/kv/{key}?raw")
        assert response.text == key, response.text
        for path in ("/catalog/nodes", "/agent/members"):
            response = self.http.get(path)
            assert (response.status_code, "server-1" in response.text) == (200, True), f"{path}: {response.text}"

    def resolve(self):
        for host in filter(self.is_ready, (each for each in HOSTS if each.startswith("dns"))):
            response = dns.query.udp(dns.message.make_query("server-1.node.consul", "A"), ADDRESSES[host], LIMIT_S, port=8600)
            assert [str(record) for records in response.answer for record in records] == [ADDRESSES["gossip-1"]], f"{host}: {response}"
            self.done[host] += 1

    def is_ready(self, host):
        try:
            return self.http.get(f"http://{host}:9090/health/ready").is_success
        except httpx.TransportError:
            return False

    def _repeat(self, request):
        while not self._stopped.wait(PACE_S):
            try:
                request()
            except Exception as error:
                self.failures.append(f"{request.__name__} during {self.doing}: {error!r}")
            self.done[request.__name__] += 1


class Operator(play.Player):
    """A reader whose hosts have names, and who goes on after the page."""

    def play(self, page):
        self._name_hosts()
        super().play(page)
        token = re.search(r"CONSUL_HTTP_TOKEN=['\"]?([\w-]+)", (self._directory / "secrets/admin.env").read_text())[1]
        self.traffic = traffic = Traffic(token)
        for host in (f"{kind}-{number}" for kind in KINDS for number in (1, 2)):
            self._wait_for(host)
        self._type("rostra status", until=True)
        with traffic.running():
            self._operate()
        print(dict(traffic.done))
        assert traffic.failures == [], "\n".join(traffic.failures)
        assert set(traffic.http.get("/kv/load/?keys").json()) == set(traffic.written)

    def _operate(self):
        leader = self.traffic.http.get("/status/leader").json().partition(":")[0]
        number = next(host[-1] for host in OF_SERVERS if ADDRESSES[host] == leader)
        some = [*(f"{role}-{number}" for role in ("gossip", "catalog", "consensus")), "gateway-1"]
        for host in sized(some, full=[*OF_SERVERS, "desk", "gateway-1", "gateway-2", "dns-1", "dns-2"]):
            self._begin(f"the restart of {host}")
            self._stop([host])
            self._start(host, like=host)
            self._type("rostra status", until=True)
        self._begin("the growth to five replicas")
        for kind, number in itertools.product(KINDS, (3, 4, 5)):
            self._start(f"{kind}-{number}", like=f"{kind}-1")
        self._begin("the rotation of the CA")
        self._type("rostra rotate authority")
        self._begin("the fall to one replica")
        self._stop([f"{kind}-{number}" for kind in KINDS for number in (1, 2, 3, 4)])
        self._wait_for("dns-5")
        self._type("rostra status", until=True)
        self._assert_alive()

    def _name_hosts(self):
        names = self._logs / "hosts"
        names.write_text("127.0.0.1 localhost\n" + "".join(f"{address} {name}\n" for name, address in ADDRESSES.items()))
        subprocess.run(["mount", "--bind", names, Path("/etc/hosts")], check=True)  # in the mount namespace of the page
        for name in HOSTS:
            self._machines.find(name)
        ip("addr", "add", f"{NAME_SERVER}/24", "dev", BRIDGE)
        self._start_name_server()

    def _start_name_server(self):
        """Serves the name of all gateways, including those that are not running. The server exits with the page's PID namespace."""
        records = [f"--host-record=gateway,{address}" for name, address in ADDRESSES.items() if name.startswith("gateway")]
        options = ["--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--local=/#/", *records]
        with (self._logs / "dnsmasq").open("w") as log:
            self._name_server = subprocess.Popen(["dnsmasq", *options], stdout=log, stderr=log)
        settings = self._logs / "resolv.conf"
        settings.write_text(f"nameserver {NAME_SERVER}\n")
        subprocess.run([*self._machines.find("balancer").prefix, "mount", "--bind", settings, "/etc/resolv.conf"], check=True)

    def _begin(self, what):
        print(what, flush=True)
        self.traffic.doing = what

    def _type(self, command, *, until=False):
        self._do(Step("try until" if until else "try", 0, command, machines=("desk",)), "")

    def _stop(self, hosts):
        with ThreadPoolExecutor(len(hosts)) as pool:
            list(pool.map(lambda host: self._running("", host)[0].end(signal.SIGTERM), hosts))

    def _start(self, host, *, like):
        self._run(next(terminal.commands for terminal in self._started if terminal.machine == like), host, "")
        self._wait_for(host)

    def _wait_for(self, host):
        terminal = self._running("", host)[0]
        if host.startswith(KINDS):
            eventually(lambda: self.traffic.is_ready(host), play.SOON_S, f"{host} is ready")
        else:
            eventually(lambda: "listening" in terminal.output, play.SOON_S, f"{host} has started")


def main():
    return play.main(Operator)
