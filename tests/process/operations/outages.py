"""Plays ``MODE STEP...`` as ``steps`` does, with the steps that take one service down."""

import itertools
import re
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

import dns.exception
import grpc
import httpx

from rostra.v1 import catalog_pb2, catalog_pb2_grpc, keys_pb2, keys_pb2_grpc, sessions_pb2, sessions_pb2_grpc
from rostra.views.limits import DEFAULT_LIMITS
from rostra.views.preloader import MAX_INSTANCES, MAX_SERVICES
from tests.support.waiting import eventually

from ..deploy.previous import LAST, commit_of, prepared_version
from ..harness.http import PLAIN
from ..harness.names import Resolver
from ..harness.register import clients, transaction
from ..pages.journey_scene import FIVE
from ..pages.machines import ip
from . import steps
from .outage import FAILOVER_S, Outage, claims_of, in_time, open_stream
from .server import NUMBERS

FAULTS = {"killed": signal.SIGKILL, "frozen": signal.SIGSTOP}


class Outages(steps.Procedures):
    @contextmanager
    def _down(self, server, role, fault):
        container = server[role]
        self.engine.containers.remove(container)  # no restart policy
        container.process.send(FAULTS[fault])
        try:
            yield
        finally:
            self.engine.containers.append(container)
            if fault == "frozen":
                container.process.send(signal.SIGCONT)
        server.status_says(0)

    def _set_position(self, position):
        """Makes the first server the leader or a follower."""

        def is_in_position():
            if (self.own.until(self.leader, "a leader") is self.own) == (position == "leader"):
                return True
            wanted = self.own if position == "leader" else self.servers[1]
            successor = [] if hasattr(self, "etcd") else ["-id", (wanted["gossip"].volume / "node-id").read_text().strip()]
            self.own.run("operator", "raft", "transfer-leader", *successor)
            return False

        self.own.until(is_in_position, f"the first server is a {position}")
        self.own.status_says(0)

    def cell(self, role, fault, position="leader"):
        """Checks each sentence of the guide's cell."""
        self._set_position(position)
        with Outage(self.own, self.servers[1:], role) as outage, self._down(self.own, role, fault):
            outage.check(claims_of(role, len(self.servers)))

    def unused(self, role, fault, position):
        """Without any request, DNS must notice the fault from the catalog's rare reports alone."""
        own = self.own
        self._set_position(position)
        time.sleep(DEFAULT_LIMITS.idle_after_s + 2)  # the absence of requests
        before, began = len(own["dns"].output), time.monotonic()
        with self._down(own, role, fault):
            in_time(lambda: "dns uses" in own["dns"].output[before:], began, "the fallback")
            print(f"        moved after {time.monotonic() - began:.1f} s", flush=True)

    def old_peers(self):
        for server in self.servers[1:]:
            for role in FIVE:
                server.replace(role, program=prepared_version(commit_of(LAST)))
            server.status_says(0)

    def switches(self, hints):
        """Default reads, and DNS without ``allow_stale``, are linearizable across each switch and return."""
        own, volume = self.own, self.own.hints
        own.hints = volume if hints == "hints" else ""
        self.move("gateway")
        own.replace("dns", settings={"ROSTRA_DNS_CONFIG_ALLOW_STALE": "false"})
        own.write("txn", transaction())
        resolved = []
        with ThreadPoolExecutor(1) as thread, clients(self.servers[:2]) as history:
            reader = thread.submit(self._resolve_after_writes, history, resolved)

            def goes_on():
                history.goes_on()
                goal = len(resolved) + 10
                eventually(lambda: len(resolved) > goal or reader.done(), 60, "DNS responds")

            for role in ("catalog", "consensus"):
                for fault in FAULTS:
                    self._set_position("leader")
                    if own.hints:
                        own.uses_hints("barrier")
                    with self._down(own, role, fault):
                        own.status_says(2, "gateway uses")
                        goes_on()
                    goes_on()
        reader.result()
        own.hints = volume
        self.move("gateway")

    def _resolve_after_writes(self, history, resolved):
        while not history.is_over.wait(0.1):
            address = "10.9.{}.{}".format(*divmod(next(NUMBERS), 256))
            with suppress(httpx.HTTPError, dns.exception.Timeout):
                self.servers[1].ask("catalog/register", "PUT", {"Node": "moving", "Address": address}).raise_for_status()
                found = self.own.resolve("moving.node")
                assert found in ([], [address])
                resolved += found

    def _fill(self):
        """Registers as many services and instances as DNS preloads, and returns names that nobody has looked up."""
        names = [f"s{number}" for number in range(MAX_SERVICES - 10)]
        for node in range(MAX_INSTANCES // MAX_SERVICES):
            self.own.write("catalog/register", {"Node": f"host-{node}", "Address": f"10.9.1.{node + 1}"})
            operations = [{"Service": {"Verb": "set", "Node": f"host-{node}", "Service": {"Service": name}}} for name in names]
            for first in range(0, len(operations), 64):
                self.own.write("txn", operations[first : first + 64])
        return names

    def _await_preloading(self, count):
        self.own.until(lambda: int(re.search(r"preloaded_services = (\d+)", self.own.run("info").stdout)[1]) > count, "the preloading")

    def catalog_restart(self):
        """No first lookup fails while the only catalog stops, stays down, and loads the log."""
        own, names = self.own, self._fill()
        self._await_preloading(len(names))
        own["catalog"].stop(signal.SIGKILL)
        assert all(own.resolve(f"{names.pop()}.service") for _ in range(100))
        with ThreadPoolExecutor(1) as thread:
            own["catalog"].start()
            write = thread.submit(own.write, "catalog/register", {"Node": "host-0", "Address": "10.9.2.1"})
            for name in itertools.cycle(names):
                addresses = Resolver(own["dns"].address, 8600).addresses(f"{name}.service.consul")
                assert len(addresses) == 2
                if "10.9.2.1" in addresses or (write.done() and write.result()):
                    break

    def large_fallback(self, fault):
        """All preloaded views move to another server in time."""
        own, names = self.own, self._fill()
        self._await_preloading(len(names))
        self._set_position("follower")
        with self._down(own, "catalog", fault):
            began = time.monotonic()
            self.servers[1].ask("catalog/deregister", "PUT", {"Node": "host-0"}).raise_for_status()
            in_time(lambda: all(own.resolve(f"{name}.service") == ["10.9.1.2"] for name in names[::499]), began, "the deregistration")
            print(f"        correct after {time.monotonic() - began:.1f} s", flush=True)

    def mistyped_catalog(self):
        own = self.own
        own.replace("dns", settings={"ROSTRA_UPSTREAMS_CATALOG": "catalog-1:8519"})
        own.until(lambda: own.resolve("own.service"), "DNS uses another server")
        own.status_says(2, "dns is waiting", r"dns uses \S+ instead of catalog-1:8519", "check that process's -catalog flag")
        own.logs(own["dns"], "no response from catalog-1:8519")
        assert httpx.get(f"http://{own['dns'].address}:9107/health/ready", **PLAIN).status_code == 503
        own.replace("dns")

    def stall(self):
        """A short stall of the catalog ends no leadership, and fails no write."""
        own = self.own
        self._set_position("follower")
        with grpc.insecure_channel(f"{own['gateway'].address}:8502") as channel:
            elect = sessions_pb2_grpc.SessionServiceStub(channel).Elect
            with open_stream(elect, sessions_pb2.ElectRequest(key=b"stalled")) as election:
                session = next(each.session for each in election if each.leads)
                with self._down(own, "catalog", "frozen"):
                    write = keys_pb2_grpc.KeyValueServiceStub(channel).PutKey.future(keys_pb2.PutKeyRequest(key=b"written"))
                    time.sleep(3)  # the fault
                write.result()
                assert own.ask("kv/stalled").json()[0]["Session"] == session
                assert not election.done()

    def many_reads(self):
        """More blocking reads than a client agent forwards move to another server together."""
        own = self.own
        request = catalog_pb2.ListNodesRequest()
        with grpc.insecure_channel(f"{own['gateway'].address}:8502") as channel:
            read = catalog_pb2_grpc.CatalogServiceStub(channel).ListNodes
            request.options.wait_index = read(request).meta.index
            reads = [read.future(request, timeout=120) for _ in range(800)]
            read(catalog_pb2.ListNodesRequest())
            with self._down(own, "catalog", "killed"):
                own.status_says(2, "gateway uses")
                own.write("catalog/register", {"Node": "awaited", "Address": "10.9.0.1"})
                assert all(each.result().meta.index > request.options.wait_index for each in reads)

    def firewall(self):
        """DNS and the gateway cannot reach the other servers, and behave as on a single server."""
        own = self.own
        routes = [(other["consensus"].name, own[role].address) for other in self.servers[1:] for role in ("dns", "gateway")]
        for namespace, address in routes:
            ip("-n", namespace, "route", "add", "blackhole", address)
        for fault in FAULTS:
            with Outage(own, [], "catalog") as outage, self._down(own, "catalog", fault):
                outage.check(claims_of("catalog", 1))
        own["catalog"].stop(signal.SIGTERM)
        own["catalog"].start()
        assert own.ask("kv/own?raw").text == own.value, "the read waits for the restart"
        assert not re.search(r"connected to catalog.*:8300", own["gateway"].output + own["dns"].output)
        for namespace, address in routes:
            ip("-n", namespace, "route", "del", "blackhole", address)

    def second_cluster(self):
        """The first server is rebuilt from a backup, and meets the old servers in gossip. It must never use them."""
        own, old = self.own, self.servers[1]
        own.run("snapshot", "save", "backup").check_returncode()
        self._stop([own])
        value, own.value, own.registered_at = own.value, None, None
        settings = own.settings
        own.settings = settings | {"ROSTRA_BOOTSTRAP_EXPECT": "1", "ROSTRA_RETRY_JOIN": "", "ROSTRA_NODE_NAME": "rebuilt"}
        self._start([own], empty=FIVE)
        own.until(lambda: own.run("snapshot", "restore", "backup").returncode == 0, "the restore")
        own.value = value
        self._await_identities(own)
        old.write("kv/own", "of the old cluster")
        old.write("agent/service/register", {"Name": "foreign"})
        own.run("join", old["gossip"].address)
        own.status_says(2, "two different clusters")
        self._stop([own], ["catalog"])
        for _ in range(2):  # the second time, the services have never met their catalog
            end = time.monotonic() + FAILOVER_S
            own.until(lambda end=end: time.monotonic() > end and own.ask("kv/own").status_code == 500, "only refusals")
            self.move("dns")
            self.move("gateway")
        self._stop([own])
        own.settings, own.value = settings, None
        old.ask("agent/service/deregister/foreign", "PUT").raise_for_status()
        eventually(lambda: old.run("force-leave", "-prune", "rebuilt").returncode == 0, 60, "the removal")
        self._start([own], empty=FIVE)


def main():
    steps.main(Outages)
