"""The same requests for keys, sessions and transactions to a real Consul 1.8.7 and to a rostra agent: status, headers and bytes.

Indexes and IDs differ by nature and are masked. Requests whose responses differ on purpose are not here.
"""

import json
from collections.abc import Iterator

import pytest

from ...process.harness.deployment import dev_agent
from .conftest import Server
from .responses import masked

pytestmark = [pytest.mark.interop("consul"), pytest.mark.timeout(120)]

ID = "11111111-1111-1111-1111-111111111111"

KEYS = [
    "GET /v1/kv/?keys", "GET /v1/kv/?recurse", "PUT /v1/kv/a hello", "GET /v1/kv/a", "GET /v1/kv/a?raw", "GET /v1/kv/none",
    "GET /v1/kv/none?raw", "GET /v1/kv/?keys", "GET /v1/kv/x?keys", "GET /v1/kv/", "GET /v1/kv", "PUT /v1/kv", "PUT /v1/kv/ x",
    "DELETE /v1/kv/", "DELETE /v1/kv", "POST /v1/kv/a x", "HEAD /v1/kv/a", "OPTIONS /v1/kv/a",
    *(f"PUT /v1/kv/b?{query} x" for query in (
        "flags=abc", "flags=%22a%0a", "flags=%C3%A9", "flags=18446744073709551616", "flags", "flags=+5", "flags=1_0", "flags=0000007",
        "cas=0&acquire=abc&x=a%20b~*()&x=c", "cas=abc", "cas=", "cas=&release=", "acquire=", "acquire=abc", f"acquire={ID}",
        "acquire=zzzzzzzz-1111-1111-1111-111111111111", "release=", "release=abc", "acquire=abc&flags=zz", "cas=zz&flags=zz",
        "stale&consistent", "ns=x", "dc=nope", "dc=nope&cas=x", "index=abc",
    )),
    *(f"DELETE /v1/kv/{query}" for query in (
        "b?cas=abc", "b?cas", "b?cas=1&recurse", "b?cas=0", "a?cas=0", "a?cas=1", "a?dc=nope",
    )),
    *(f"GET /v1/kv/a?{query}" for query in (
        "stale&consistent", "index=abc", "wait=3", "max_stale=3", "dc=nope", "dc=nope&recurse", "ns=x", "cached", "cached&consistent",
        "stale", "recurse&raw", "keys&raw", "index=1", "index=99999&wait=10ms", "keys&index=1", "recurse&index=1", "raw&index=1",
    )),
    "GET /v1/kv/none?index=99999&wait=10ms",
    *(f"{request} /v1/kv/{name}" for name in ("%FF%FE", "%E2%82x", "%C3%A9", "a&b<c>", "~!*()", "k=eq", "k%3Fq", "a%2Fb")
      for request in ("PUT", "GET")),
    *(f"PUT /v1/kv/{name} x" for name in ("p/a", "p/b", "p/c/1", "p/c/2", "p/c/", "pl+us")),
    *(f"GET /v1/kv/{query}" for query in (
        "p/?keys", "p/?keys&separator=", "p/?keys&separator=/", "p?keys&separator=/", "p/?keys&separator=c", "p/?keys&separator=c/",
        "p/?recurse=false", "p?recurse&separator=/", "p/?keys&separator=/&index=1", "p%2Fa", "p/b",
    )),
    "DELETE /v1/kv/p?recurse", "GET /v1/kv/p?recurse", "GET /v1/kv/p?keys", "DELETE /v1/kv/?recurse", "GET /v1/kv/?recurse",
]  # fmt: skip

SESSIONS = [
    'PUT /v1/agent/check/register {"Name":"c","TTL":"1h","Status":"passing"}',
    'PUT /v1/agent/check/register {"Name":"bad","TTL":"1h","Status":"critical"}',
    *(f"PUT /v1/session/create {body}" for body in (
        "", "null", "{", '{"Node":""}', '{"Node":"none"}', '{"Behavior":"x"}', '{"Behavior":"Release"}', '{"TTL":"abc"}', '{"TTL":"0s"}',
        '{"TTL":" 15s"}', '{"TTL":"15.5s"}', '{"LockDelay":"abc"}', '{"LockDelay":"5"}', '{"LockDelay":""}', '{"LockDelay":[]}',
        '{"LockDelay":5}', '{"LockDelay":1000}', '{"lockdelay":"30s"}', '{"NodeChecks":["x"]}', '{"NodeChecks":["bad"]}',
        '{"ServiceChecks":[{"ID":"x"}]}', '{"ServiceChecks":[{"ID":"c"}]}', '{"Checks":["c"]}', '{"Checks":["c","serfHealth"]}',
        '{"NodeChecks":["c"],"Checks":["c"]}', '{"NodeChecks":["c"]}', '{"NodeChecks":[]}', '{"Checks":null}', '{"Odd":1}',
        '{"Node":"N1","Name":"ü<b>","Behavior":"delete"}', '{"NodeChecks":["serfHealth"],"Checks":["c"]}',
        '{"NodeChecks":["serfHealth"],"Checks":["bad"]}', '{"NodeChecks":["c"],"Checks":["x"]}',
    )),
    "GET /v1/session/create", "PUT /v1/session/create?ns=x", "PUT /v1/session/create?dc=x", "GET /v1/session/list?dc=x",
    "GET /v1/session/list?ns=x", "GET /v1/session/info/", "GET /v1/session/info/abc", f"GET /v1/session/info/{ID}",
    "GET /v1/session/info/zzzzzzzz-1111-1111-1111-111111111111", f"GET /v1/session/info/{'1' * 36}", "GET /v1/session/node/",
    "GET /v1/session/node/none", "GET /v1/session/info", "GET /v1/session/node", "PUT /v1/session/destroy/", "PUT /v1/session/destroy/abc",
    f"PUT /v1/session/destroy/{ID}", "PUT /v1/session/destroy", "PUT /v1/session/renew/", "PUT /v1/session/renew/abc",
    f"PUT /v1/session/renew/{ID}", "DELETE /v1/session/destroy/abc", "OPTIONS /v1/session/destroy/abc",
]  # fmt: skip


def key(verb: str, name: str = "a", **more: object) -> dict[str, object]:
    return {"KV": {"Verb": verb, "Key": name, **more}}


def node(verb: str, **more: object) -> dict[str, object]:
    return {"Node": {"Verb": verb, "Node": more}}


def service(verb: str, node: str = "t1", **more: object) -> dict[str, object]:
    return {"Service": {"Verb": verb, "Node": node, "Service": more}}


def check(verb: str, **more: object) -> dict[str, object]:
    return {"Check": {"Verb": verb, "Check": more}}


TRANSACTIONS = [
    *([], None, [{}], [{"KV": None}], [{"Bogus": 1}], [{"KV": {"Bogus": 1}}], [{"Intention": {"Verb": "set"}}]),
    [key("set", Value="eA==", Flags=7)], [{"kv": {"verb": "set", "key": "a", "value": "eA==", "flags": 7}}, key("get")],
    [key("get"), key("get-tree", "zz")], [key("get", "none"), key("check-index", "none", Index=1)], [key("set", "b"), key("get", "none")],
    [key("bogus")], [key("SET")], [{"KV": {"Key": "b"}}], [{"KV": {"Verb": "set"}}], [key("bogus"), key("set", "zz")],
    [key("cas", Index=0), key("cas", "new", Index=5)], [key("lock", Session="abc")], [key("lock")], [key("lock", Session=ID)],
    [key("unlock", Session=ID)], [key("check-session", Session="abc")], [key("check-session")], [key("check-session", "none")],
    [key("check-not-exists", "none")], [key("check-not-exists")], [key("delete-cas", Index=0)], [key("delete", "none")],
    [key("delete-tree", "b")], [key("get", Namespace="")],
    [node("set", Node="t1", Address="1.1.1.1", Meta={"a": "b"})], [node("get", Node="t1")], [node("set", Node="t1", Bogus=1)],
    [node("bogus", Node="t1")], [node("get", Node="none")], [node("cas", Node="t1", Address="1.1.1.1", ModifyIndex=3)],
    [node("set", Node="")], [{"Node": {"Verb": "set"}}],
    [service("set", ID="w1", Service="web", Port=80, Tags=["a"])], [service("get", ID="w1")], [service("get", ID="none")],
    [service("cas", ID="w1", Service="web", ModifyIndex=1)],
    [service("set", ID="w2", Service="web", Weights=None, Meta={"a": "b"}, Address="1.2.3.4", EnableTagOverride=True)],
    [service("set", ID="w2", Port=1)], [service("delete", ID="w2", Service="web")], [service("set", "", ID="w2", Service="x")],
    [service("set", "none", ID="w2", Service="x")], [service("bogus", ID="w2", Service="x")],
    [check("set", Node="t1", CheckID="c2", Status="critical")], [check("set", CheckID="c2", Status="passing")],
    [check("get", Node="t1", CheckID="none")], [check("bogus", Node="t1", CheckID="none")],
    [service("set", ID="w2", Service="x") | key("get")], [node("delete", Node="t1")],
]  # fmt: skip


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """A rostra agent in development mode, with the same name of its node."""
    agent = dev_agent(tmp_path_factory.mktemp("rostra"), node="n1")
    agent.start()
    try:
        host, _, port = agent.http_address.rpartition(":")
        yield Server(host, int(port))
    finally:
        agent.stop()


def compare(consul: Server, agent: Server, request: str) -> None:
    method, target, *body = request.split(" ", 2)
    theirs, ours = (server.ask(method, target, body[0] if body else None) for server in (consul, agent))
    assert masked(ours) == masked(theirs), request
    assert ("x-consul-index" in theirs.headers) <= ("x-consul-index" in ours.headers), request


def test_keys_are_answered_the_same(consul: Server, agent: Server) -> None:
    for request in KEYS:
        compare(consul, agent, request)


def test_sessions_are_answered_the_same(consul: Server, agent: Server) -> None:
    for request in SESSIONS:
        compare(consul, agent, request)
    theirs, ours = (
        sorted(json.dumps(each | dict.fromkeys(("ID", "CreateIndex", "ModifyIndex"))) for each in json.loads(found))
        for found in (server.ask("GET", "/v1/session/node/N1").body for server in (consul, agent))
    )
    assert ours == theirs


def test_transactions_are_answered_the_same(consul: Server, agent: Server) -> None:
    for transaction in TRANSACTIONS:
        for query in ("", "?stale"):
            compare(consul, agent, f"PUT /v1/txn{query} {json.dumps(transaction)}")
    compare(consul, agent, "PUT /v1/txn")
    compare(consul, agent, "PUT /v1/txn [")
    compare(consul, agent, "GET /v1/txn")


def test_a_value_that_is_too_large_is_refused_the_same(consul: Server, agent: Server) -> None:
    theirs, ours = (server.ask("PUT", "/v1/kv/big", b"x" * 524289) for server in (consul, agent))
    assert masked(ours) == masked(theirs)
    theirs, ours = (server.ask("PUT", "/v1/txn", b" " * 524289) for server in (consul, agent))
    assert masked(ours) == masked(theirs)
