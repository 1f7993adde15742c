"""A refusal preserves no good news, and the lack of a server is no refusal: a server and a client of ``rostra init``."""

import json
from collections.abc import Generator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import grpc
import pytest

from rostra.client import errors
from rostra.client.sync import Client
from rostra.common.model.access import ANONYMOUS_TOKEN
from rostra.v1 import keys_pb2, keys_pb2_grpc
from tests.process.harness.defaults import SOON_S
from tests.process.harness.machines import Machine, Site, site_in
from tests.process.harness.running import Running
from tests.process.local.watch_handlers import Handlers
from tests.support.waiting import eventually

from .secrets import init, token_in

WATCHES = {
    "service": {"type": "service", "service": "web"},
    "absent": {"type": "service", "service": "absent"},
    "services": {"type": "services"},
    "tagged": {"type": "services", "filter": '"a" in ServiceTags'},
    "nodes": {"type": "nodes"},
    "checks": {"type": "checks", "state": "passing"},
    "key": {"type": "key", "key": "serves"},
    "keyprefix": {"type": "keyprefix", "prefix": "ser"},
    "event": {"type": "event", "name": "deploy"},
}


@contextmanager
def cluster(directory: Path, *client_flags: str) -> Generator[tuple[Site, Machine, Machine]]:
    with site_in(directory) as site:
        server, client = site.machine("server"), site.machine("client")
        files = init(site, "secrets")
        site.token = token_in(files)
        server.start(f"-init-from={files}/cluster.json", "-bootstrap-expect=1").serves()
        client.start(f"-invite-file={files}/invite", f"-retry-join={server.host}", *client_flags).serves()
        yield site, server, client


def allow(server: Machine, name: str, rules: str, accessor: str = "") -> dict:
    """A new token with these rules, or the one with this accessor ID."""
    policy = server.api.put("/v1/acl/policy", {"Name": name, "Rules": rules}).raise_for_status().json()
    return server.api.put(f"/v1/acl/token/{accessor}".rstrip("/"), {"Policies": [{"ID": policy["ID"]}]}).raise_for_status().json()


def offer(server: Machine, client: Machine, name: str) -> dict:
    """Registers a healthy service with a token of its own, and returns that."""
    token = allow(server, name, f'service "{name}" {{ policy = "write" }}')
    body = {"Name": name, "Tags": ["a"], "Check": {"CheckID": name, "TTL": "1h", "Status": "passing"}}
    client.api.ask("PUT", "/v1/agent/service/register", body, headers={"X-Consul-Token": token["SecretID"]}).raise_for_status()
    dns_gives(server, name, [client.host])
    return token


def dns_gives(machine: Machine, service: str, hosts: list[str]) -> None:
    eventually(lambda: machine.dns.addresses(f"{service}.service.consul") == hosts, SOON_S, f"DNS gives {hosts} for {service}")


def test_a_failure_reaches_dns_whatever_became_of_the_token(tmp_path: Path) -> None:
    with cluster(tmp_path) as (_, server, client):
        deleted, weakened = offer(server, client, "pay"), offer(server, client, "shop")
        server.api.ask("DELETE", f"/v1/acl/token/{deleted['AccessorID']}").raise_for_status()
        allow(server, "nothing", "", weakened["AccessorID"])
        for service in ("pay", "shop"):
            for verb, hosts in (("fail", []), ("pass", [client.host])):
                client.api.put(f"/v1/agent/check/{verb}/{service}").raise_for_status()
                dns_gives(server, service, hosts)

        client.api.put("/v1/agent/service/maintenance/pay?enable=true").raise_for_status()
        client.api.put("/v1/agent/check/register", {"Name": "new", "ServiceID": "shop", "TTL": "1h"}).raise_for_status()
        for service in ("pay", "shop"):
            dns_gives(server, service, [])
        client.processes[-1].wait_for_line("instance deregistered because the catalog refused.*pay", SOON_S)
        client.api.put("/v1/agent/service/maintenance/pay?enable=false").raise_for_status()
        client.api.put("/v1/agent/service/register", {"Name": "pay"}).raise_for_status()
        dns_gives(server, "pay", [client.host])


def test_a_watch_without_a_token_runs_its_handler_only_if_it_may_read_what_it_watches(tmp_path: Path) -> None:
    handlers = Handlers(tmp_path / "handlers")
    handlers.write(**WATCHES)

    def have_run() -> set[str]:
        return {name for name in WATCHES if (handlers.directory / name).exists()}

    with cluster(tmp_path, handlers.flag) as (site, server, client):
        offer(server, client, "web")
        for watch in WATCHES.values():
            client.processes[-1].wait_for_line(f'cannot read.*watch="?{watch["type"]}\\b.*(has no token|lacks permission)', SOON_S)
        eventually(lambda: "token" in (said := client.run("status").stdout) and "A watch" in said, SOON_S, "status names the watch")
        assert have_run() == set()

        allow(server, "agents", 'agent_prefix "" { policy = "read" }', ANONYMOUS_TOKEN)
        words = ["watch", f"-http-addr={client.api.address}", "-type=service", "-service=web", f"cat > {tmp_path}/by-command"]
        command = Running(site.program, tmp_path, words)
        try:
            eventually(lambda: "so the program is not run. Use -token" in command.output, SOON_S, "the command says why")
        finally:
            command.kill()
        assert not (tmp_path / "by-command").exists()

        rules = (f'{kind} {{ policy = "read" }}' for kind in ('service "web"', 'node "client"', 'key_prefix "s"', 'event "deploy"'))
        handlers.write()  # a watch that retries between the grant and the reload would run its handler twice
        client.cli("reload")
        allow(server, "some", " ".join(rules), ANONYMOUS_TOKEN)
        handlers.write(**WATCHES)
        client.cli("reload")
        assert [each["Service"]["Service"] for each in handlers.got("service", 1)[0]] == ["web"]
        assert handlers.got("tagged", 1) == [{"web": ["a"]}]
        eventually(lambda: have_run() == WATCHES.keys() - {"absent"}, SOON_S, "each watch gets the part that it may read")
        assert [each["Node"] for each in handlers.got("nodes", 1)[0]] == ["client"]
        client.api.put("/v1/agent/service/deregister/web").raise_for_status()
        eventually(lambda: handlers.got("service", 1)[-1] == [], SOON_S, "a list that is truly empty is handed over")

        weak = allow(server, "weak", 'key "serves" { policy = "read" }')["SecretID"]
        handlers.write(with_token={"type": "nodes", "token": weak}, by_default=WATCHES["services"])
        client.cli("reload")
        assert handlers.got("with_token", 1) == [[]]
        client.api.put("/v1/agent/token/default", {"Token": weak}).raise_for_status()
        assert handlers.got("by_default", 1) == [{}]
        eventually(lambda: "A watch" not in client.run("status").stdout, SOON_S, "the trouble has ended")


def test_without_a_server_a_valid_token_gets_an_error_that_clients_repeat(tmp_path: Path) -> None:
    with cluster(tmp_path, '-hcl=performance { rpc_hold_timeout = "2s" }') as (site, server, client):
        server.kill()
        client.kill()
        client.start()
        unchecked = "rpc error getting client: no server answers, so the token cannot be checked"
        eventually(lambda: "no server answers" in client.api.get("/v1/kv/serves").text, SOON_S)
        for path in ("/v1/kv/serves", "/v1/health/service/web?stale", "/v1/agent/services"):
            response = client.api.get(path)
            assert (response.status_code, response.text) == (500, unchecked)
        assert client.dns.code("server.node.consul") == "SERVFAIL"
        request = keys_pb2.GetKeysRequest(keys=[b"serves"])
        with grpc.insecure_channel(f"{client.host}:{site.ports.grpc}") as channel, pytest.raises(grpc.RpcError) as raised:
            keys_pb2_grpc.KeyValueServiceStub(channel).GetKeys(request, metadata=[("x-consul-token", site.token)], timeout=SOON_S)
        assert raised.value.code() is grpc.StatusCode.UNAVAILABLE
        status = json.loads(client.run("status", "-format=json").stdout)
        assert {each["subject"]: each["state"] for each in status["verdicts"]}["servers"] == "critical"

        with (
            pytest.raises(errors.NotReachable, match="no server answers"),
            Client(client.api.address, token=site.token, timeout=5) as brief,
        ):
            brief.keys.get("serves")
        with Client(client.api.address, token=site.token, timeout=SOON_S) as patient, ThreadPoolExecutor(1) as thread:
            waiting = thread.submit(patient.keys.get, "serves")
            server.start()
            assert waiting.result() is not None
