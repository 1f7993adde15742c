"""Key names that clients resolve to other keys."""

import http.client
import json
from contextlib import closing

import grpc
import pytest

from rostra.client import Refused, sync
from rostra.v1.keys_pb2 import DeleteKeysRequest, PutKeyRequest
from rostra.v1.keys_pb2_grpc import KeyValueServiceStub

from ..harness.deployment import durable_agent

pytestmark = [pytest.mark.process, pytest.mark.ci]

OLD = "app/../old"


def send(agent, method, path, body=None):
    """Sends the path as it is."""
    with closing(http.client.HTTPConnection(agent.http_address, timeout=60)) as connection:
        connection.request(method, path, body)
        response = connection.getresponse()
        return response.status, response.read().decode()


@pytest.fixture(scope="module")
def agent(tmp_path_factory):
    """Validates names, and has one from before that."""
    agent = durable_agent(tmp_path_factory.mktemp("names"))
    try:
        agent.commands["agent"].append("-hcl=disable_kv_key_validation = true")
        agent.start()
        assert send(agent, "PUT", f"/v1/kv/{OLD}", "1") == send(agent, "PUT", "/v1/kv/secret/x", "1") == (200, "true")
        agent.kill()
        agent.commands["agent"][-1] = '-hcl=http_config { block_endpoints = ["/v1/kv/secret"] }'
        agent.start()
        yield agent
    finally:
        agent.stop()


@pytest.mark.parametrize("path", ["app/../db", "../db", "app/..", "app/%2e%2e/db", "app/../db?cas=0", "a/%252E./b", "a/..%3Frecurse"])
def test_http_refuses_a_new_name(agent, path):
    status, text = send(agent, "PUT", f"/v1/kv/{path}", "1")
    assert (status, "disable_kv_key_validation" in text) == (400, True)


def test_a_transaction_with_such_a_name_changes_nothing(agent):
    operations = [{"KV": {"Verb": "set", "Key": key}} for key in ("first", "app/../db")]
    status, text = send(agent, "PUT", "/v1/txn", json.dumps(operations))
    assert (status, "app/../db" in text) == (400, True)
    assert send(agent, "GET", "/v1/kv/first")[0] == 404


def test_grpc_refuses_a_new_name(agent):
    with grpc.insecure_channel(agent.grpc_address) as channel, pytest.raises(grpc.RpcError) as refused:
        KeyValueServiceStub(channel).PutKey(PutKeyRequest(key=b"app/../db"), timeout=60)
    assert refused.value.code() is grpc.StatusCode.INVALID_ARGUMENT


@pytest.mark.parametrize("key", [OLD, "a//b", "a..b", "a/.../b", "..a/b.."])
def test_existing_and_harmless_names_work(agent, key):
    assert send(agent, "PUT", f"/v1/kv/{key}", "2") == (200, "true")
    assert send(agent, "GET", f"/v1/kv/{key}?raw") == (200, "2")
    assert send(agent, "DELETE", f"/v1/kv/{key}") == (200, "true")


@pytest.mark.parametrize("query", ["", "?recurse", "?index=1&wait=1ms"])
@pytest.mark.parametrize("start", ["", "/", "./", "a/../", "%2F", "%ff/%2e%2e/", "../kv/"])
def test_each_spelling_of_a_blocked_key_is_blocked(agent, start, query):
    assert send(agent, "GET", f"/v1/kv/{start}secret/x{query}")[0] == 403


@pytest.mark.parametrize("alias", ["shop//color", "/shop/color", "shop/./color"])
def test_no_interface_acknowledges_a_write_that_misses_the_key_which_a_read_returns(agent, alias):
    assert send(agent, "PUT", "/v1/kv/shop/color", "blue") == (200, "true")
    session = json.loads(send(agent, "PUT", "/v1/session/create", '{"NodeChecks": []}')[1])["ID"]
    writes = [("PUT", query) for query in ("", "?cas=0", f"?acquire={session}", f"?release={session}")]
    for method, query in (*writes, ("DELETE", ""), ("DELETE", "?cas=1"), ("DELETE", "?recurse")):
        status, text = send(agent, method, f"/v1/kv/{alias}{query}", "red")
        assert (status, "'shop/color' does" in text) == (400, True), (method, query)
    for verb in ("set", "cas", "delete", "delete-cas", "delete-tree"):
        assert send(agent, "PUT", "/v1/txn", json.dumps([{"KV": {"Verb": verb, "Key": alias}}]))[0] == 400, verb
    with grpc.insecure_channel(agent.grpc_address) as channel, pytest.raises(grpc.RpcError, match="INVALID_ARGUMENT"):
        KeyValueServiceStub(channel).DeleteKeys(DeleteKeysRequest(key=alias.encode()), timeout=60)
    with sync.Client(agent.http_address) as client, pytest.raises(Refused, match="use that name"):
        client.keys.delete(alias)
    assert send(agent, "GET", f"/v1/kv/{alias}?raw") == (200, "blue")


def test_a_literal_name_that_exists_stays_writable_beside_its_normalized_name(agent):
    for method, key in (("PUT", "twin//a"), ("PUT", "twin/a"), ("PUT", "twin//a"), ("DELETE", "twin//?recurse"), ("DELETE", "none//a")):
        assert send(agent, method, f"/v1/kv/{key}", "1") == (200, "true")
    assert json.loads(send(agent, "GET", "/v1/kv/twin/?keys")[1]) == ["twin/a"]
