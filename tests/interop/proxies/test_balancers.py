"""The guide's load balancer files, in front of mock replicas whose probes the test controls."""

import json
import select
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import httpx
import pytest

from rostra.client import NotReachable, OutcomeUnknown
from rostra.client.sync import Client
from tests.support.waiting import eventually

from ...process.harness.http import PLAIN
from .balancers import PROXIES, URL, balancer, with_proxies

LIMIT_S = 15.0


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        replica = self.server.replica
        replica.running.wait()
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        replica.paths.append(self.path)
        if "/crash" in self.path:
            return
        if self.path == "/abandoned":
            select.select([self.connection], [], [])
            replica.paths.append("closed")
            return
        if self.path == "/block":
            replica.changed.wait()
        seen = {"path": self.path, "host": self.headers["Host"], "client": self.headers["X-Forwarded-For"], "bytes": len(body)}
        self.send_response(503 if self.path in replica.failing else 200)
        self.send_header("Replica", replica.address)
        self.end_headers()
        self.wfile.write(json.dumps(seen).encode())

    def do_PUT(self):
        self.do_GET()

    def log_message(self, *_):
        pass


class Server(ThreadingHTTPServer):
    request_queue_size = 128

    def handle_error(self, *_):
        """Ignores the connection resets with which health checks end."""


class Replica:
    def __init__(self, number):
        self.address = f"127.0.35.{number}"
        self.failing = set()
        self.paths = []
        self.changed = threading.Event()
        self.running = threading.Event()
        self.running.set()
        for port in (8500, 9090):
            server = Server((self.address, port), Handler)
            server.replica = self
            threading.Thread(target=server.serve_forever, daemon=True).start()


def wait_until_used(*replicas):
    def used():
        return {httpx.get(URL, timeout=4, **PLAIN).headers["Replica"] for _ in range(8)}

    expected = {replica.address for replica in replicas}
    eventually(lambda: used() == expected, LIMIT_S, f"exactly {expected} get requests")


@pytest.mark.parametrize("proxy", PROXIES)
@with_proxies
def test_the_load_balancer_follows_dns_and_health(proxy):
    with ThreadPoolExecutor() as pool, balancer(proxy) as names:
        one, two, moved = Replica(1), Replica(2), Replica(3)
        names.publish(one.address)
        wait_until_used(one)
        path = "/v1/kv/a//b%2F%20c?cas=1"
        with httpx.Client(transport=httpx.HTTPTransport(local_address="127.0.35.99"), timeout=60) as client:
            seen = client.put(URL + path, content=bytes(2**21)).json()
        assert seen == {"path": path, "host": "127.0.0.1:8500", "client": "127.0.35.99", "bytes": 2**21}

        blocked = pool.submit(httpx.get, f"{URL}/block", timeout=None, **PLAIN)
        eventually(lambda: "/block" in one.paths, LIMIT_S)
        names.publish(one.address, two.address)
        wait_until_used(one, two)
        assert httpx.put(f"{URL}/crash", timeout=60, **PLAIN).status_code == 500
        assert [*one.paths, *two.paths].count("/crash") == 1, "a write with an unknown outcome is not repeated"

        one.failing.add("/health/connected")  # partitioned
        wait_until_used(two)
        two.failing.add("/health/connected")  # no leader
        wait_until_used(one, two)
        one.failing.add("/health/ready")  # draining
        wait_until_used(two)
        one.changed.set()
        assert blocked.result().status_code == 200, "a draining replica finishes its requests"

        two.failing.clear()
        one.failing.clear()
        names.publish(moved.address, two.address)
        wait_until_used(moved, two)
        two.running.clear()  # frozen
        wait_until_used(moved)


@pytest.mark.parametrize("proxy", PROXIES)
@with_proxies
def test_errors_look_like_those_of_consul_and_abandoned_queries_end(proxy):
    with balancer(proxy) as names, Client(URL, timeout=3) as client:
        assert eventually(lambda: httpx.get(URL, timeout=60, **PLAIN), LIMIT_S).status_code == 500
        with pytest.raises(NotReachable, match="no replica is available"):
            client.keys.put("crash", "", expected=None)
        replica = Replica(1)
        names.publish(replica.address)
        wait_until_used(replica)
        with pytest.raises(OutcomeUnknown):
            client.keys.put("crash", "", expected=None)
        assert sum("/crash" in path for path in replica.paths) == 1

        replica.failing.add("/v1/agent/health/service/name/web")
        assert httpx.get(f"{URL}/v1/agent/health/service/name/web", timeout=60, **PLAIN).status_code == 503

        with socket.create_connection(("127.0.0.1", 8500)) as connection:
            connection.sendall(b"GET /abandoned HTTP/1.1\r\nHost: rostra\r\n\r\n")
            eventually(lambda: "/abandoned" in replica.paths, LIMIT_S)
        eventually(lambda: "closed" in replica.paths, LIMIT_S, "the load balancer closes its connection too")
