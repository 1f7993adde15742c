"""HAProxy, Caddy and Envoy with the files of the guides, without a token, at a client of a secure cluster.

Neither Debian nor conda-forge has Envoy, so its test runs only where ``envoy`` is on PATH.
"""

import os
import shutil
import subprocess
import threading
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import httpx
import pytest

from tests.process.admission.granted import SecureCluster, secure_cluster
from tests.process.pages.page import blocks
from tests.support.ports import free_port
from tests.support.waiting import eventually

pytestmark = pytest.mark.process

GUIDES = Path(__file__).parents[3] / "docs" / "guides"
HOST = "127.0.0.1"
RECIPES = {
    "haproxy": ("operate/programs.md", "haproxy", "-db -f"),
    "caddy": ("operate/programs.md", "caddyfile", "run --adapter caddyfile --config"),
    "envoy": ("use/xds.md", "yaml", "--disable-hot-restart --concurrency 1 -l warn -c"),
}
"""By program: its page, the language of its block there, and the arguments before the name of its file."""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SecureCluster]:
    with secure_cluster(tmp_path_factory.mktemp("proxies"), client_host=HOST) as started:
        yield started


@contextmanager
def instance(cluster: SecureCluster, name: str) -> Generator[None]:
    """Runs a passing instance of ``web`` that answers with its name."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200)
            self.end_headers()
            self.wfile.write(name.encode())

        def log_message(self, *_: object) -> None:
            pass

    with ThreadingHTTPServer((HOST, 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        service = {"Name": "web", "ID": name, "Port": server.server_port, "Check": {"TTL": "1h", "Status": "passing"}}
        try:
            cluster.client.api.put("/v1/agent/service/register", service).raise_for_status()
            yield
        finally:
            server.shutdown()
            cluster.client.api.put(f"/v1/agent/service/deregister/{name}")


@contextmanager
def proxy(cluster: SecureCluster, program: str, directory: Path) -> Generator[httpx.Client]:
    """Runs the program with its recipe, on loopback and with the ports of this test."""
    page, language, arguments = RECIPES[program]
    (text,) = (block.text for block in blocks(GUIDES / page) if block.language == language)
    port, ports = free_port(), cluster.site.ports
    for shown, used in {
        ":8600": f":{ports.dns}",
        "port_value: 8502": f"port_value: {ports.grpc}",
        "bind :8080": f"bind {HOST}:{port}",
        ":8080 {": f"{{\nadmin off\n}}\n:{port} {{\nbind {HOST}",
        "0.0.0.0, port_value: 8080": f"{HOST}, port_value: {port}",
    }.items():
        text = text.replace(shown, used)
    file = directory / f"proxy.{language}"
    file.write_text(f"{text}\n")
    with subprocess.Popen([program, *arguments.split(), file], env={"PATH": os.environ["PATH"], "HOME": str(directory)}) as process:
        try:
            with httpx.Client(base_url=f"http://{HOST}:{port}", trust_env=False) as client:
                yield client
        finally:
            process.kill()


@pytest.mark.timeout(240)
@pytest.mark.parametrize(
    "program",
    [
        pytest.param("haproxy", marks=pytest.mark.interop("haproxy")),
        pytest.param("caddy", marks=pytest.mark.interop("caddy")),
        pytest.param("envoy", marks=pytest.mark.skipif(not shutil.which("envoy"), reason="needs envoy on PATH")),
    ],
)
def test_a_proxy_follows_checks_and_maintenance(cluster: SecureCluster, program: str, tmp_path: Path) -> None:
    with instance(cluster, "a"), instance(cluster, "b"), proxy(cluster, program, tmp_path) as client:

        def answers() -> set[str | int]:
            return {response.text if response.is_success else response.status_code for response in (client.get("/") for _ in range(20))}

        def after(path: str, *wanted: str | int) -> None:
            cluster.client.api.put(f"/v1/agent/{path}").raise_for_status()
            eventually(lambda: answers() == set(wanted), 20.0, f"the answers after {path} are {wanted}")

        eventually(lambda: answers() == {"a", "b"}, 60.0, "both instances get requests")
        after("check/fail/service:a", "b")
        after("check/pass/service:a", "a", "b")
        after("service/maintenance/b?enable=true", "a")
        after("service/maintenance/a?enable=true", 503)
        after("service/maintenance/b?enable=false", "b")
