"""The sentences of the process reference's table "While it is down", each with its check."""

import queue
import re
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

import dns.exception
import grpc
import httpx
import pytest

from rostra.standard import health_pb2
from rostra.v1 import catalog_pb2, catalog_pb2_grpc, keys_pb2, keys_pb2_grpc
from tests.support.pressure import extra_s
from tests.support.waiting import eventually

from ..harness.names import Resolver
from .containers import OUTSIDE
from .server import NUMBERS

REFERENCE = Path(__file__).parents[3] / "docs/reference/processes.md"
FAILOVER_S = 10
LATER_S = 45
ADDRESS = "10.9.0.9"
CLAIMS = {}


def claims_of(role, servers):
    table = REFERENCE.read_text().split("| While it is down |")[1]
    one, three = re.search(rf"^\| {role} \| (.*) \| (.*) \|$", table, re.MULTILINE).groups()
    text = one if servers == 1 else three.replace("Same as one server", one)
    return [CLAIMS[each] for each in re.sub(r"\[(.*?)\]\(.*?\)", r"\1", text).split(". ")]


def claim(sentence):
    return lambda check: CLAIMS.setdefault(sentence, check)


def in_time(condition, began, what):
    eventually(condition, FAILOVER_S, what)
    assert (elapsed_s := time.monotonic() - began) < FAILOVER_S + extra_s(FAILOVER_S), f"{what} took {elapsed_s:.1f} s"


@contextmanager
def open_stream(method, request):
    requests = queue.Queue()
    requests.put(request)
    try:
        yield method(iter(requests.get, None))
    finally:
        requests.put(None)


class Outage(ExitStack):
    """The clients of ``own`` before ``role`` goes down. ``name`` is a service with a TCP check, and a lock."""

    def __init__(self, own, others, role):
        super().__init__()
        self.own, self.others, self.role = own, others, role
        self.witness = others[0] if others else own
        self.name = f"app-{next(NUMBERS)}"
        self.application = self.enter_context(socket.create_server((OUTSIDE, 0)))
        self.channel = self.enter_context(grpc.insecure_channel(f"{own['gateway'].address}:8502"))
        self.threads = ThreadPoolExecutor(20)
        self.callback(self.threads.shutdown, wait=False)
        self.metadata = [("x-consul-token", own.token)]
        self._register()
        self._lock()
        self._block()
        self.token = own.token and own.ask("acl/token", "PUT", {"ServiceIdentities": [{"ServiceName": "any"}]}).json()
        assert not self.token or self._status_with_token() == 200

    def _register(self):
        own, name = self.own, self.name
        own.write("catalog/register", {"Node": f"unread-{name}", "Address": ADDRESS, "Service": {"Service": f"unread-{name}"}})
        check = {"TCP": f"{OUTSIDE}:{self.application.getsockname()[1]}", "Interval": "1s", "SuccessBeforePassing": 3}
        own.write("agent/service/register", {"Name": name, "Check": check})
        self.push(lambda error, *_: None if error else own.write(f"agent/service/deregister/{name}"))
        own.until(lambda: own.resolve(f"{name}.service") and self.witness.resolve(f"{name}.service") and self._passing("&stale"), name)

    def _lock(self):
        self.session = self.own.ask("session/create", "PUT", {"TTL": "15s"}).json()["ID"]
        assert self.own.ask(f"kv/{self.name}?acquire={self.session}", "PUT").json() is True

    def _block(self):
        """Starts blocking reads, which the failure of the application ends."""
        path = f"health/service/{self.name}?passing"
        self.query = self.threads.submit(self.own.ask, f"{path}&index={self.own.ask(path).headers['X-Consul-Index']}&wait=30s", timeout=60)
        self.list_checks = catalog_pb2_grpc.CatalogServiceStub(self.channel).ListChecks
        self.request = catalog_pb2.ListChecksRequest(service=self.name)
        self.request.options.wait_index = self.list_checks(self.request, metadata=self.metadata).meta.index
        self.call = self.list_checks.future(self.request, metadata=self.metadata)

    def _passing(self, options=""):
        return self.own.ask(f"health/service/{self.name}?passing{options}").raise_for_status().json()

    def _status_with_token(self):
        return self.own.ask(f"health/service/{self.name}?stale", token=self.token["SecretID"]).status_code

    def _code(self, name):
        return Resolver(self.own["dns"].address, 8600).code(f"{name}.consul")

    def check(self, claims):
        self.began = time.monotonic()
        for each in claims:
            each(self)
        is_down = rf"{self.role} (is down|is not responding|does not respond)"
        self.own.status_says(2, "The gateway is not responding" if self.role == "gateway" else is_down)

    def _all_in_time(self, conditions):
        """Each condition has its own client."""
        list(self.threads.map(lambda what: in_time(conditions[what], self.began, what), conditions))
        print(f"        correct after {time.monotonic() - self.began:.1f} s", flush=True)

    def _api_conditions(self):
        own, put = self.own, keys_pb2_grpc.KeyValueServiceStub(self.channel).PutKey
        write = keys_pb2.PutKeyRequest(key=b"by-grpc")
        return {
            "a default read": lambda: self._passing() == [],
            "a stale read": lambda: self._passing("&stale") == [],
            "the blocking query": lambda: self.query.done() and self.query.result().json() == [],
            "the blocking gRPC read": lambda: self.call.done() and self.call.result().meta.index > self.request.options.wait_index,
            "a write": lambda: own.ask("kv/by-http", "PUT").is_success,
            "a gRPC write": lambda: not put.future(write, timeout=1, metadata=self.metadata).exception(),
            "the check result": lambda: self.witness.ask(f"health/checks/{self.name}").json()[0]["Status"] == "critical",
        }

    @claim("Reads, writes and health checks continue")
    def _api_works(self):
        self.application.close()
        self._all_in_time(self._api_conditions())

    @claim("DNS, the API and health checks use another server within 10 s")
    def _fails_over(self):
        own, witness, name = self.own, self.witness, self.name
        self.application.close()
        self.threads.submit(own.ask, "agent/service/register", "PUT", {"ID": "new", "Name": f"new-{name}"})
        health = self.channel.unary_unary("/grpc.health.v1.Health/Check", response_deserializer=health_pb2.HealthCheckResponse.FromString)
        catalog = health_pb2.HealthCheckRequest(service="rostra.v1.CatalogService").SerializeToString()
        leaders = [f"{each['consensus'].address}:8300" for each in self.others]
        conditions = {
            "DNS drops the failed instance": lambda: self._code(f"{name}.service") != "SERVFAIL" and not own.resolve(f"{name}.service"),
            "the new service resolves elsewhere": lambda: witness.resolve(f"new-{name}.service"),
            "a renewal": lambda: own.ask(f"session/renew/{self.session}", "PUT").is_success,
            "the peers": lambda: set(leaders) <= set(own.ask("status/peers", timeout=2).json()),
            "gRPC health": lambda: health(catalog).status == health_pb2.HealthCheckResponse.SERVING,
        }
        if self.token:
            path = f"acl/token/{self.token['AccessorID']}"
            conditions["the revocation"] = lambda: witness.ask(path, "DELETE") and self._status_with_token() == 403
        self._all_in_time(conditions | self._api_conditions())
        eventually(lambda: own.resolve(f"new-{name}.service") and own.ask("status/leader").json() in leaders, FAILOVER_S, "the leader")
        assert witness.ask(f"kv/{name}").json()[0]["Session"] == self.session
        own.status_says(2, "dns uses", "gateway uses")

    @claim("DNS continues")
    def _dns_works(self):
        assert self.own.resolve(f"unread-{self.name}.service") == [ADDRESS]
        if self.others or self.role != "gateway":
            self.witness.write("catalog/deregister", {"Node": f"unread-{self.name}"})
            eventually(lambda: self._code(f"unread-{self.name}.service") == "NXDOMAIN", FAILOVER_S, "DNS follows")

    @claim("Default reads and writes fail")
    def _refuses(self):
        for method in ("PUT", "GET"):  # the leader's lease still covers reads for a moment
            assert self.own.ask("kv/refused", method, timeout=30).status_code == 500

    @claim("DNS and cached `stale` reads return the last known state")
    def _remembers(self):
        assert self._passing("&stale")
        assert self.own.resolve(f"{self.name}.service")
        assert [self.own.resolve(f"unread-{self.name}.{kind}") for kind in ("service", "node")] == [[ADDRESS]] * 2

    @claim("DNS and `stale` reads return the last known state")
    def _catalog_remembers(self):
        self._remembers()
        assert self.own.ask(f"catalog/service/unread-{self.name}?stale").json()[0]["Address"] == ADDRESS

    @claim("Unknown names get SERVFAIL")
    def _does_not_deny(self):
        assert [self._code(f"unknown-{self.name}.{kind}") for kind in ("service", "node")] == ["SERVFAIL"] * 2

    @claim("Member lists fail")
    def _has_no_members(self):
        """The gateway repeats its last list until the hint of a frozen gossip expires. It then holds the request before it fails it."""
        eventually(lambda: self.own.ask("agent/members", timeout=30).status_code == 500, FAILOVER_S, "the member list fails")

    @claim("No DNS on this node")
    def _has_no_dns(self):
        with pytest.raises((dns.exception.Timeout, OSError)):
            self.own.resolve("own.service")

    @claim("No API on this node")
    def _has_no_api(self):
        with pytest.raises(httpx.TransportError):
            self.own.ask("status/leader", timeout=1)

    @claim("The node becomes critical")
    def _becomes_critical(self):
        eventually(lambda: not self.witness.resolve("own.service"), LATER_S, "the node's instances leave DNS")

    @claim("With `full_gateway`, the node becomes critical after 20 s")
    def _becomes_critical_later(self):
        self._becomes_critical()
        assert time.monotonic() - self.began > 15

    def _peer(self):
        servers = self.witness.ask("operator/raft/configuration").json()["Servers"]
        return next((each for each in servers if each["Node"] == self.own.node), {})

    @claim("The server transfers leadership")
    def _follows(self):
        eventually(lambda: not self._peer().get("Leader"), LATER_S, "another leader")

    def _writes_without_third_server(self, timeout_s):
        """Freezes the consensus of the other follower."""
        self._follows()
        address = eventually(lambda: self.witness.ask("status/leader").json(), LATER_S, "a leader")
        third, leader = sorted(self.others, key=lambda each: address == f"{each['consensus'].address}:8300")
        with third["consensus"].frozen():
            try:
                return leader.ask("kv/voted", "PUT", timeout=timeout_s).is_success
            except httpx.ReadTimeout:
                return False

    @claim("On Raft, it keeps its vote")
    def _votes(self):
        assert self._writes_without_third_server(20)

    @claim("On Raft, the server cannot vote")
    def _does_not_vote(self):
        assert "ROSTRA_ETCD_ENDPOINTS" in self.own.settings or not self._writes_without_third_server(1)
