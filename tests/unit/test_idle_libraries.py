"""The connections of botocore and of the exporter of traces are used again, but not after a pause."""

import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from rostra.common.backup.destinations import Bucket
from rostra.connecting import keepalive

pytestmark = pytest.mark.ci


class Empty(BaseHTTPRequestHandler):
    """Answers with an empty body, and keeps the connection."""

    protocol_version = "HTTP/1.1"

    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.callers.append(self.connection)
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")

    def do_POST(self):
        self.do_GET()


@pytest.fixture
def callers(monkeypatch):
    """The connection of each request."""
    with ThreadingHTTPServer(("127.0.0.1", 0), Empty) as server:
        server.callers = []
        for name in ("AWS_ENDPOINT_URL", "OTEL_EXPORTER_OTLP_ENDPOINT"):
            monkeypatch.setenv(name, f"http://127.0.0.1:{server.server_port}")
        for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_REGION"):
            monkeypatch.setenv(name, "test")
        monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
        monkeypatch.setenv("no_proxy", "*")
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server.callers
        server.shutdown()


@pytest.mark.parametrize("library", ["botocore", "exporter"])
def test_a_request_after_a_pause_has_a_new_connection(library, callers, monkeypatch):
    now = 0
    monkeypatch.setattr(keepalive, "monotonic", lambda: now)
    from rostra.common.tracing.sdk import FreshExporter  # the quick tier imports this file without OpenTelemetry

    bucket, exporter = Bucket("backups", ""), FreshExporter("otlp")
    for pause_s in (0, 20, 20, 40, 1):
        now += pause_s
        if library == "botocore":
            bucket.read("file")[0].read()
        else:
            exporter.export([])
    exporter.shutdown()
    assert [callers.index(each) for each in callers] == [0, 0, 0, 3, 3]
