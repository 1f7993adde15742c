"""A runner with many checks restarts. Their common target answers 100 requests a second."""

import signal
import threading
import time
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from tests.interop.stack.isolation import own_directory
from tests.support.sizes import sized
from tests.support.waiting import eventually

from ..admission.granted import secure_cluster
from .targets import ALLOW, INSIDE, isolated, register

pytestmark = [pytest.mark.process, pytest.mark.timeout(400)]
CHECKS = sized(400, full=2000)
SOON_S = 90.0


class SerialServer(HTTPServer):
    request_queue_size = 4096


class Page(BaseHTTPRequestHandler):
    def do_GET(self):
        time.sleep(0.01)
        self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
        self.server.asked.add(self.path)


@isolated
def test_no_sound_instance_leaves_dns(tmp_path):
    own_directory()
    with SerialServer((INSIDE, 80), Page) as target, secure_cluster(tmp_path) as cluster:
        target.asked = set()
        threading.Thread(target=target.serve_forever, daemon=True).start()
        client, grant = cluster.client, cluster.grant("external-checks", "-for=ext-")
        runner = cluster.add_client("runner", f"-hcl={grant.settings.replace('NETWORK', ALLOW)}")

        def register_all(count):
            for number in range(count):
                register(client.api, f"ext-{number}", "", HTTP=f"http://{INSIDE}/{number}", Interval="60s", Timeout="2s")

        def passing():
            checks = client.api.get("/v1/health/state/passing").json()
            return {each["Node"]: each["ModifyIndex"] for each in checks if each["CheckID"] == "port"}

        register_all(CHECKS)
        eventually(lambda: len(target.asked) == CHECKS and len(passing()) == CHECKS, SOON_S)
        before = passing()
        runner.stop(signal.SIGUSR2)
        target.asked.clear()
        runner.start().serves()
        eventually(lambda: len(target.asked) == CHECKS, SOON_S, "each check has run again")
        register_all(10)
        assert passing() == before, "no check has changed, even for a moment"
        assert client.dns.addresses("ext-0.service.consul") == [INSIDE]

        assert "not being run" not in client.run("status").stdout
        runner.stop(signal.SIGINT)
        eventually(lambda: client.api.get("/v1/catalog/service/rostra-external-checks").json() == [], SOON_S, "the runner has left")
        assert f"Checks that are not being run: {CHECKS:,}." in client.run("status").stdout
        target.shutdown()
