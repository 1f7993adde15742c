"""A cluster of three servers and three client agents that refuses what no rule allows. Tokens appear, change and disappear, while agents,
DNS and waiting queries use them."""

import json
import subprocess
from collections.abc import Generator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager

import grpc
import httpx
import pytest

from rostra.v1 import dns_pb2, dns_pb2_grpc
from tests.support.waiting import eventually

from ..harness.http import index_of
from ..harness.program import Program
from .guarded import DNS, FIND, RECOVERY, REFUSED, ROOT, UNCHECKED, UNKNOWN, Guarded, ask, status, waits

pytestmark = [pytest.mark.process, pytest.mark.timeout(240)]

OWN, KEYS = "/v1/agent/self", "/v1/kv/shown"
"""Answered by the agent, and by the servers."""
READ = 'agent_prefix "" { policy = "read" } key_prefix "" { policy = "read" }'
AT_ONCE_S = 1.0
SOON_S = 20.0


@contextmanager
def waiting(node, secret: str, path: str) -> Generator[Future[httpx.Response]]:
    """A blocking query that has begun to wait."""
    before, index = waits(node), index_of(ask(node, secret, path))
    with ThreadPoolExecutor(1) as pool:
        response = pool.submit(ask, node, secret, f"{path}{'&' if '?' in path else '?'}index={index}&wait=60s", within_s=70)
        eventually(lambda: waits(node) > before, SOON_S, "the query waits")
        yield response


def test_a_token_works_at_every_agent_at_once_and_is_refused_as_soon_as_it_is_deleted(fleet: Guarded) -> None:
    fleet.nodes["deny"].api.put(KEYS, "x")
    for server in fleet.servers:
        token = fleet.create(READ)
        assert {(node.node, path): status(node, token.secret, path) for node in fleet.nodes.values() for path in (OWN, KEYS)} == {
            (name, path): 200 for name in fleet.nodes for path in (OWN, KEYS)
        }
        fleet.delete(token, server)
        late = {node.node: status(node, token.secret, KEYS) for node in fleet.nodes.values()}
        assert set(late.values()) == {REFUSED}, late
        for node in fleet.nodes.values():  # what an agent answers by itself follows when the change has reached it
            eventually(lambda node=node: status(node, token.secret, OWN) == REFUSED, AT_ONCE_S, node.node)  # noqa: B023


def test_a_name_with_a_slash_too_many_shows_what_the_token_may_read_under_the_clean_name(fleet: Guarded) -> None:
    node, token = fleet.nodes["deny"], fleet.create('key_prefix "open/door" { policy = "read" }')
    for key in ("open/door", "closed"):
        node.api.put(f"/v1/kv/{key}", key)
    for query in ("?", "?recurse", "?index=999999&wait=1ms", "?recurse&index=999999&wait=1ms"):
        assert [record["Key"] for record in ask(node, token.secret, f"/v1/kv/open%2F/door{query}").json()] == ["open/door"], query
        assert status(node, token.secret, f"/v1/kv/open/door%2F..%2F..%2Fclosed{query}") == 404, query
    fleet.delete(token)


def test_a_token_that_was_refused_works_once_it_exists(fleet: Guarded) -> None:
    secret = "0f7a1b02-5a3c-4c52-8f0e-3c6d1c1f2a01"
    assert {status(node, secret, OWN) for node in fleet.nodes.values()} == {REFUSED}
    token = fleet.create(READ, secret)
    assert {status(node, secret, OWN) for node in fleet.nodes.values()} == {200}
    fleet.delete(token)


@pytest.mark.parametrize("path", ["/v1/kv/watched", "/v1/kv/watched?recurse", "/v1/health/service/consul", "/v1/catalog/nodes"])
def test_a_waiting_query_ends_with_403_when_its_token_is_deleted(fleet: Guarded, path: str) -> None:
    fleet.up[0].api.put("/v1/kv/watched", "x")
    for node in (fleet.followers()[0], fleet.nodes["extend-cache"]):
        token = fleet.create(f"{READ} {FIND}")
        with waiting(node, token.secret, path) as response:
            fleet.delete(token)
            found = response.result(SOON_S)
        assert (found.status_code, found.text) == (REFUSED, "ACL not found")


def test_a_waiting_query_wakes_when_its_permissions_change(fleet: Guarded) -> None:
    token = fleet.create('node_prefix "" { policy = "read" }')
    (link,) = fleet.up[0].api.get(f"/v1/acl/token/{token.accessor}").json()["Policies"]
    for node, rules in ((fleet.followers()[0], FIND), (fleet.nodes["extend-cache"], 'node_prefix "" { policy = "read" }')):
        before = set(ask(node, token.secret, "/v1/catalog/services").json())
        with waiting(node, token.secret, "/v1/catalog/services") as response:
            changed = fleet.up[0].api.put(f"/v1/acl/policy/{link['ID']}", {**link, "Rules": rules})
            assert changed.status_code == 200, changed.text
            assert set(response.result(SOON_S).json()) == {"consul"} - before
    fleet.delete(token)


def test_services_are_synced_with_their_tokens_and_removed_without_them(fleet: Guarded) -> None:
    agent, server = fleet.nodes["extend-cache"], fleet.followers()[0]
    token = fleet.create('service "web" { policy = "write" }')
    other = fleet.create('service "other" { policy = "write" }')
    web = {"Name": "web", "Port": 80, "Check": {"CheckID": "ttl", "TTL": "1h"}}
    assert ask(agent, other.secret, "/v1/agent/service/register", web, method="PUT").status_code == REFUSED
    assert ask(agent, token.secret, "/v1/agent/service/register", web, method="PUT").status_code == 200

    def checks() -> dict[str, str]:
        return {check["CheckID"]: check["Status"] for check in server.api.get("/v1/health/checks/web").json()}

    eventually(lambda: checks() == {"ttl": "critical"}, SOON_S, "the service is in the catalog")
    assert ask(agent, token.secret, "/v1/agent/check/pass/ttl", method="PUT").status_code == 200
    eventually(lambda: checks() == {"ttl": "passing"}, SOON_S, "its check passes")
    fleet.delete(token)
    assert ask(agent, ROOT, "/v1/agent/service/deregister/web", method="PUT").status_code == 200
    eventually(
        lambda: not checks() and "web" not in server.api.get("/v1/catalog/services").json(), SOON_S, "removed with the agent's token"
    )
    fleet.delete(other)


def test_dns_answers_with_its_token(fleet: Guarded) -> None:
    for node in (fleet.followers()[0], fleet.nodes["extend-cache"]):
        addresses = sorted(server.address for server in fleet.servers)
        assert node.dns.addresses("consul.service.consul") == addresses
        for secret, code in (("", "NXDOMAIN"), (UNKNOWN, "SERVFAIL"), (DNS, "NOERROR")):
            assert node.api.put("/v1/agent/token/dns", {"Token": secret}).status_code == 200
            eventually(lambda node=node, code=code: node.dns.code("consul.service.consul") == code, AT_ONCE_S, f"{secret!r}: {code}")
        assert node.dns.addresses("consul.service.consul") == addresses


def test_dns_is_explained_to_callers_who_may_read_the_service(fleet: Guarded) -> None:
    node = fleet.nodes["extend-cache"]

    def explain(secret: str) -> dns_pb2.ExplainResponse:
        with grpc.insecure_channel(node.grpc_address) as channel:
            request = dns_pb2.ExplainRequest(service="consul")
            return dns_pb2_grpc.DnsServiceStub(channel).Explain(request, metadata=[("x-consul-token", secret)], timeout=10)

    for secret, reason in (("", "hidden"), (DNS, "")):
        assert node.api.put("/v1/agent/token/dns", {"Token": secret}).status_code == 200
        eventually(lambda reason=reason: {each.reason for each in explain(ROOT).explanations} == {reason}, SOON_S, f"{reason!r}")
    assert explain(ROOT).answered == len(fleet.servers)
    assert explain(fleet.create(FIND).secret).answered == len(fleet.servers)
    assert explain(fleet.create('node_prefix "" { policy = "read" }').secret) == explain("") == dns_pb2.ExplainResponse()


@pytest.mark.interop("consul")
def test_the_commands_of_either_program_use_tokens(fleet: Guarded) -> None:
    node = fleet.nodes["extend-cache"]
    token = fleet.create(f'{FIND} key_prefix "app/" {{ policy = "write" }}')

    def run(program: Program, *arguments: str, secret: str) -> subprocess.CompletedProcess[str]:
        return program.run(node.directory, *arguments, env={"CONSUL_HTTP_ADDR": node.http_address, "CONSUL_HTTP_TOKEN": secret})

    for program in (Program(["consul"]), node.program):
        assert {line.split()[0] for line in run(program, "members", secret=token.secret).stdout.split("\n")[1:-1]} == set(fleet.nodes)
        assert run(program, "members", secret="").returncode == 2
        assert run(program, "catalog", "services", secret=token.secret).stdout == "consul\n"
        assert run(program, "kv", "put", "app/size", "7", secret=token.secret).returncode == 0
        assert run(program, "kv", "get", "app/size", secret=token.secret).stdout == "7\n"
        refused = run(program, "kv", "put", "other", "7", secret=token.secret)
        assert (refused.returncode, "Permission denied" in refused.stderr) == (1, True)
        assert run(program, "acl", "token", "list", secret=token.secret).returncode == 1
        made = json.loads(run(program, "acl", "token", "create", "-policy-name=global-management", "-format=json", secret=ROOT).stdout)
        fleet.secrets.add(made["SecretID"])
        assert token.accessor in run(program, "acl", "token", "list", secret=made["SecretID"]).stdout
        assert run(program, "acl", "token", "delete", f"-id={made['AccessorID']}", secret=ROOT).returncode == 0
    fleet.delete(token)


def test_tokens_survive_the_leader(fleet: Guarded) -> None:
    token, deleted = fleet.create(READ), fleet.create(READ)
    fleet.delete(deleted)
    old = fleet.leader()
    old.kill()
    leader = eventually(lambda: next(node for node in fleet.up if fleet.leader() is node), SOON_S, "another leader")
    assert leader is not old
    for node in fleet.nodes.values():
        if node.is_up:
            eventually(lambda node=node: status(node, token.secret, KEYS) in (200, 404), SOON_S, f"{node.node} takes the token")
            assert (status(node, token.secret, OWN), status(node, deleted.secret, OWN)) == (200, REFUSED)
    fleet.delete(token)


def test_without_servers_the_policy_of_the_agent_decides(fleet: Guarded) -> None:
    known, expired = fleet.create(READ), fleet.create(READ)
    assert {status(node, known.secret, OWN) for node in fleet.clients} == {200}
    fleet.delete(expired)
    for server in fleet.servers:
        server.kill()
    expected = {"extend-cache": (200, UNCHECKED, 200), "deny": (UNCHECKED, UNCHECKED, 200), "allow": (200, 200, 200)}

    def decided() -> bool:
        found = {node.node: tuple(status(node, secret, OWN) for secret in (known.secret, UNKNOWN, RECOVERY)) for node in fleet.clients}
        assert found == expected
        return True

    eventually(decided, SOON_S, "each client follows its policy")
    assert decided()
    fleet.start()
    for node in fleet.nodes.values():
        eventually(lambda node=node: status(node, known.secret, KEYS) in (200, 404), SOON_S, f"{node.node} takes the token")
        assert {status(node, secret, OWN) for secret in (UNKNOWN, expired.secret)} == {REFUSED}
    fleet.delete(known)


def test_no_secret_is_in_any_log(fleet: Guarded) -> None:
    """The last test: it searches what all processes said since their start."""
    token = fleet.create(READ)
    for node in fleet.nodes.values():
        assert node.api.ask("GET", f"{KEYS}?token={token.secret}", headers={"X-Consul-Token": ""}).status_code in (200, 404)
    fleet.delete(token)
    assert len(fleet.secrets) > 5
    output = fleet.output
    assert f"{KEYS}?token=<hidden>" in output
    lines = [line for line in output.split("\n") for secret in fleet.secrets if secret in line]
    assert not lines, "\n".join(lines[:20])
