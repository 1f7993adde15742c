"""The HTTP clients that follow no redirect, so that their credentials stay with the configured server. Some of them are libraries.

Checks and watch handlers are in tests/unit/local/checks/test_redirects.py, and logins in tests/unit/catalog/acl/logins."""

import asyncio
import contextlib
import json
import os
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from botocore.exceptions import ClientError as AwsError

from rostra.client import Client, ClientError
from rostra.common.backup.destinations import Bucket
from rostra.common.tracing.sdk import Tracer
from rostra.errors import Unavailable
from rostra.gossip.auto_join import aws, k8s

pytestmark = pytest.mark.process

SECRET = "0pen-sesame"


@contextlib.contextmanager
def serving(status, location=""):
    """Returns the server's URL, and the headers of the requests that it gets."""
    seen = []

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            seen.append(str(self.headers))
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            self.send_response(status)
            self.send_header("Location", location)
            self.send_header("X-Amz-Bucket-Region", "eu-west-1")
            self.send_header("Content-Length", "0")
            self.end_headers()

        def do_POST(self):
            self.do_GET()

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}", seen
        finally:
            server.shutdown()


def command_line(url, monkeypatch, tmp_path):
    command = [sys.executable, "-m", "rostra", "kv", "get", f"-http-addr={url}", f"-token={SECRET}", "key"]
    assert subprocess.run(command, capture_output=True, timeout=60).returncode != 0


def python_client(url, monkeypatch, tmp_path):
    async def read():
        async with Client(url, token=SECRET) as client:
            await client.keys.get("key")

    with pytest.raises(ClientError):
        asyncio.run(read())


def s3(url, monkeypatch, tmp_path):
    monkeypatch.setenv("AWS_ENDPOINT_URL", url)
    with pytest.raises(AwsError):
        Bucket("backups", "").files()


def aws_auto_join(url, monkeypatch, tmp_path):
    with pytest.raises(AwsError):
        list(aws.addresses({"endpoint": url, "service": "ecs", "tag_key": "a", "tag_value": "b"}))


def kubernetes_auto_join(url, monkeypatch, tmp_path):
    config = {
        "current-context": "test",
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        "clusters": [{"name": "test", "cluster": {"server": url}}],
        "users": [{"name": "test", "user": {"token": SECRET}}],
    }
    (file := tmp_path / "kubeconfig").write_text(json.dumps(config))
    with pytest.raises(Unavailable, match="status 30"):
        list(k8s.addresses({"kubeconfig": str(file), "namespace": "a", "label_selector": "app=rostra"}))


def span_exporter(url, monkeypatch, tmp_path):
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_ENDPOINT", url)
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_HEADERS", f"x-api-key={SECRET}")
    tracer = Tracer("rostra", "node")
    tracer.start("gateway", "GET", "").end("", {})
    tracer.shutdown()


@pytest.mark.parametrize("status", [302, 307])
@pytest.mark.parametrize("client", [command_line, python_client, s3, aws_auto_join, kubernetes_auto_join, span_exporter])
def test_a_redirect_to_another_port_is_not_followed(client, status, monkeypatch, tmp_path):
    for name in [name for name in os.environ if name.startswith(("AWS_", "OTEL_", "CONSUL_")) or name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setenv("AWS_REGION", "eu-south-2")
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"):
        monkeypatch.setenv(name, SECRET)
    with serving(200) as (other_url, at_other), serving(status, f"{other_url}/moved") as (url, at_first):
        client(url, monkeypatch, tmp_path)
    assert SECRET in at_first[0]
    assert at_other == []
