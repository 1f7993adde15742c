"""The ``watches`` of an agent's configuration, in one process and with the roles apart."""

import json
import signal
import threading
from collections.abc import Generator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

import httpx
import psutil
import pytest

from tests.process.harness.deployment import HOST, Deployment, core_and_edge, dev_agent, dev_consul, six_processes
from tests.process.harness.http import PLAIN
from tests.support.pressure import stretched
from tests.support.waiting import eventually

from .watch_handlers import Handlers

pytestmark = pytest.mark.process

ROOT = "0a0a0a0a-0000-4000-8000-00000000000a"


@contextmanager
def started(node: Deployment) -> Generator[Deployment]:
    try:
        node.start()
        yield node
    finally:
        node.stop()


@contextmanager
def web_server(status: int = 200) -> Generator[tuple[str, list[dict[str, Any]]]]:
    """Yields the URL, and the requests so far."""
    requests: list[dict[str, Any]] = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"]))
            headers = {name: self.headers.get_all(name) for name in ("Content-Type", "X-Consul-Index", "X-Own")}
            self.wfile.write(b"HTTP/1.0 %d Text\r\n\r\n" % status)
            requests.append({"path": self.path, "body": body, **headers})

    with HTTPServer((HOST, 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield f"http://{HOST}:{server.server_port}", requests
        finally:
            server.shutdown()


def metrics(node: Deployment, process: str) -> str:
    return httpx.get(f"http://{HOST}:{node.metrics_ports[process]}/metrics", timeout=stretched(5.0), **PLAIN).text


def has_all_of(ours: Any, theirs: Any) -> bool:
    """Whether we give what Consul gives, but for indexes, IDs, and fields that are empty there."""
    if isinstance(theirs, dict):
        named = {name for name, value in theirs.items() if value} - {"CreateIndex", "ModifyIndex", "ID", "LTime", "Definition", "Proxy"}
        return isinstance(ours, dict) and all(has_all_of(ours.get(name), theirs[name]) for name in named)
    if isinstance(theirs, list):
        return isinstance(ours, list) and len(ours) == len(theirs) and all(map(has_all_of, ours, theirs, strict=True))
    return bool(ours == theirs)


def inputs_of_each_type(node: Deployment, handlers: Handlers) -> dict[str, Any]:
    with web_server() as (url, requests):
        watches: dict[str, dict[str, Any]] = {
            "key": {"type": "key", "key": "a/b"},
            "keyprefix": {"type": "keyprefix", "prefix": "a/", "stale": True},
            "services": {"type": "services"},
            "service": {"type": "service", "service": "web", "tag": ["x"], "passingonly": True},
            "checks": {"type": "checks", "state": "warning"},
            "event": {"type": "event", "name": "deploy"},
        }
        http = {"handler_type": "http", "http_handler_config": {"path": f"{url}/x?y", "header": {"x-own": ["1", "2"]}}}
        handlers.write(**watches, nodes={"type": "nodes"}, http={"type": "key", "key": "a/b", **http})
        node.api.put("/v1/agent/reload").raise_for_status()
        for name in (*watches, "nodes"):
            handlers.got(name, 1)
        eventually(lambda: requests, 20.0, "the first request")
        node.api.put("/v1/kv/a/b?flags=3", "<é").raise_for_status()
        node.api.put("/v1/event/fire/deploy", "v1").raise_for_status()
        node.api.register("db", "10.0.0.1", Service={"Service": "web", "Tags": ["x"], "Port": 80, "Weights": {"Passing": 1, "Warning": 1}})
        found: dict[str, Any] = {name: handlers.got(name, 2) for name in ("key", "keyprefix", "services", "service", "event", "nodes")}
        node.api.register("db", "10.0.0.1", Check={"Name": "disk", "Status": "warning"})
        found["checks"] = handlers.got("checks", 2)
        eventually(lambda: len(requests) == 2, 20.0, "the second request")
    assert requests[1]["X-Consul-Index"] == [str(found["key"][1]["ModifyIndex"])]
    assert requests[1]["body"].decode() == json.dumps(found["key"][1], separators=(",", ":")) + "\n"
    return {**found, "http": {**requests[0], "X-Consul-Index": None}}


@pytest.mark.interop("consul")
def test_handlers_get_what_they_get_from_consul(tmp_path: Path) -> None:
    ours, theirs = Handlers(tmp_path / "ours"), Handlers(tmp_path / "theirs")
    ours.write()
    theirs.write()
    with dev_consul(theirs.directory, theirs.flag) as consul:
        expected = inputs_of_each_type(consul, theirs)
    with started(dev_agent(ours.directory, ours.flag)) as agent:
        found = inputs_of_each_type(agent, ours)
    for name, inputs in expected.items():
        assert has_all_of(found[name], inputs), (name, found[name], inputs)


def test_only_the_local_role_runs_them_and_follows_a_reload(tmp_path: Path) -> None:
    handlers, node = Handlers(tmp_path), six_processes(tmp_path)
    handlers.write(key={"type": "key", "key": "a"})
    node.commands = {name: [*command, handlers.flag] for name, command in node.commands.items()}
    with started(node), web_server(500) as (url, _):
        assert handlers.got("key", 1) == [None]
        large = "x" * 400_000
        node.api.put("/v1/kv/a", large).raise_for_status()
        assert len(handlers.got("key", 2)[1]["Value"]) > len(large)
        handlers.write(
            nodes={"type": "nodes", "filter": 'Node == "db"', "datacenter": "dc1"},
            deaf={"type": "key", "key": "a", "handler": "head -c 3000000 /dev/zero; exit 3"},
            http={"type": "services", "handler_type": "http", "http_handler_config": {"path": f"{url}/?key=s3cret"}},
            wrong={"type": "checks", "filter": "Nothing == 1"},
        )
        assert "watches" in node.cli("reload") + node.running["local"].wait_for_line("configuration reloaded")
        assert handlers.got("nodes", 1) == [[]]
        for line in ("handler failed.*key a.*exit status 3", "handler failed.*services.*500 Text", "cannot read.*checks.*Nothing"):
            node.running["local"].wait_for_line(line)
        node.api.put("/v1/kv/a", "unseen").raise_for_status()
        node.api.register("db", "10.0.0.1")
        assert [each["Node"] for each in handlers.got("nodes", 2)[1]] == ["db"]
        assert len(handlers.got("key", 2)) == 2
        assert 'rostra_watch_handler_runs_total{outcome="failure",type="services"} 1.0' in metrics(node, "local")
        assert "s3cret" not in node.output


def test_a_watch_sees_what_its_token_may_read_without_an_http_port(tmp_path: Path) -> None:
    handlers, node = Handlers(tmp_path), core_and_edge(tmp_path)
    handlers.write(
        root={"type": "keyprefix", "prefix": "a", "token": ROOT},
        anonymous={"type": "services"},
        unknown={"type": "nodes", "token": "s3cret"},
    )
    acl = (
        f'-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ initial_management = "{ROOT}" agent = "{ROOT}" dns = "{ROOT}" }} }}'
    )
    node.commands = {"core": [*node.commands["core"], acl, handlers.flag], "edge": [*node.commands["edge"], acl]}
    node.api.act_for(ROOT)
    with started(node):
        assert handlers.got("root", 1) == [None]
        node.api.put("/v1/kv/a", "1").raise_for_status()
        assert handlers.got("root", 2)[1][0]["Key"] == "a"
        node.running["core"].wait_for_line("cannot read.*services.*has no token")
        node.running["core"].wait_for_line("cannot read.*nodes.*403 ACL not found")
        assert not (tmp_path / "unknown").exists()
        assert not (tmp_path / "anonymous").exists()
        for name in ("open", "secret"):
            node.api.put("/v1/catalog/register", {"Node": "far", "Address": "127.0.0.9", "Service": {"Service": name}}).raise_for_status()
        rules = 'node_prefix "" { policy = "read" } service "open" { policy = "read" }'
        node.api.put("/v1/acl/policy", {"Name": "part", "Rules": rules}).raise_for_status()
        node.api.put("/v1/acl/token/00000000-0000-0000-0000-000000000002", {"Policies": [{"Name": "part"}]}).raise_for_status()
        assert handlers.got("anonymous", 1) == [{"open": []}]
        assert "s3cret" not in node.output


def test_a_running_handler_outlives_a_reload_but_not_the_agent(tmp_path: Path) -> None:
    """What a handler has left in the background stays, and may still write."""
    handlers = Handlers(tmp_path)
    handlers.write(
        slow={"type": "key", "key": "a", "handler": f"trap '' TERM; echo [0,$$] >> {tmp_path}/slow; exec sleep 600"},
        leaving={"type": "key", "key": "a", "handler": f"test -e {tmp_path}/left || {{ sleep 600 & echo [0,$!] >> {tmp_path}/left; }}"},
        quick={"type": "key", "key": "a"},
    )
    with started(dev_agent(tmp_path, handlers.flag)) as agent:
        slow, left = (psutil.Process(handlers.got(name, 1)[0]) for name in ("slow", "left"))
        try:
            agent.only.wait_for_line("handler ended.*handler=test")
            handlers.got("quick", 1)
            agent.cli("reload")
            assert handlers.got("quick", 2) == [None, None]
            assert slow.is_running()
            agent.only.send(signal.SIGTERM)
            assert agent.only.wait() == 0
            assert (slow.is_running(), left.status(), len(handlers.got("slow", 1))) == (False, psutil.STATUS_SLEEPING, 1)
            assert "cannot read" not in agent.output
        finally:
            for process in (left, slow):
                with suppress(psutil.NoSuchProcess):
                    process.kill()
