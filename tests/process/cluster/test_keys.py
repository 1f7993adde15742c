"""Keys, locks and transactions through every agent of a fleet: servers, and a client that has no catalog of its own."""

import threading
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest

from ..harness.fleet import Fleet, Node
from ..harness.http import PLAIN, index_of

pytestmark = [pytest.mark.ci, pytest.mark.process, pytest.mark.timeout(240)]

ELECTION_LIMIT_S = 30.0


def value(node: Node, key: str) -> str:
    """The value, read as fresh as a client gets it without asking for more."""
    response = node.api.get(f"/v1/kv/{key}?raw", within_s=ELECTION_LIMIT_S)
    assert response.status_code == 200, response.text
    return response.text


def put(node: Node, key: str, value: object) -> httpx.Response:
    """The value is JSON."""
    response = node.api.put(f"/v1/kv/{key}", value, within_s=ELECTION_LIMIT_S)
    assert response.status_code == 200, response.text
    return response


def test_what_is_written_at_one_agent_is_read_at_every_other_at_once(fleet: Fleet) -> None:
    nodes = list(fleet.nodes.values())
    for number in range(3 * len(nodes)):
        assert put(nodes[number % len(nodes)], "a//b", number).json() is True
        assert [value(node, "a//b") for node in nodes] == [str(number)] * len(nodes)
    for node in nodes:
        (record,) = node.api.get("/v1/kv/a?recurse").json()
        assert record["Key"] == "a//b"


def test_a_query_at_every_agent_wakes_for_a_change_at_another(fleet: Fleet) -> None:
    nodes = list(fleet.nodes.values())
    put(nodes[0], "watched/a", 0)
    targets = ("/v1/kv/watched/a?raw", "/v1/kv/watched/?recurse")
    with ThreadPoolExecutor() as pool:
        waiting = []
        for node in nodes:
            for target in targets:
                index = index_of(node.api.get(target))
                waiting.append(pool.submit(httpx.get, f"http://{node.http_address}{target}&index={index}&wait=60s", timeout=90, **PLAIN))
        threading.Timer(0.5, put, (nodes[-1], "watched/a", 1)).start()
        responses = [each.result() for each in waiting]
    assert {response.text for response in responses[::2]} == {"1"}
    assert len({response.text for response in responses[1::2]}) == 1
    assert len({index_of(response) for response in responses}) == 1


def test_only_one_holds_a_lock(fleet: Fleet) -> None:
    nodes = list(fleet.nodes.values())
    sessions = [node.api.put("/v1/session/create", {"LockDelay": 0, "TTL": "60s"}).json()["ID"] for node in nodes]
    taken = [put(node, f"lock?acquire={session}", "taken").json() for node, session in zip(nodes, sessions, strict=True)]
    assert taken == [True, *[False] * (len(nodes) - 1)]
    operations = [{"KV": {"Verb": "check-session", "Key": "lock", "Session": sessions[0]}}, {"KV": {"Verb": "set", "Key": "guarded"}}]
    assert {node.api.put("/v1/txn", operations).status_code for node in nodes} == {200}
    assert nodes[-1].api.put(f"/v1/session/destroy/{sessions[0]}").json() is True
    assert put(nodes[1], f"lock?acquire={sessions[1]}", "taken").json() is True
    refused = nodes[2].api.put("/v1/txn", operations)
    assert (refused.status_code, refused.json()["Errors"][0]["OpIndex"]) == (409, 0)


def test_keys_survive_the_leader(fleet: Fleet) -> None:
    put(fleet.nodes["c1"], "kept", "x")
    leader = fleet.leader()
    leader.kill()
    others = [node for node in fleet.nodes.values() if node is not leader]
    assert [value(node, "kept") for node in others] == ['"x"'] * len(others)
    put(others[-1], "kept", "y")
    assert [value(node, "kept") for node in others] == ['"y"'] * len(others)


def test_the_largest_value_passes_through_every_agent(fleet: Fleet) -> None:
    largest = bytes(range(256)) * 2048
    name = "k" * 4000
    for node in fleet.nodes.values():
        url = f"http://{node.http_address}/v1/kv/{name}"
        written = httpx.put(url, content=largest, timeout=ELECTION_LIMIT_S, **PLAIN)
        assert (written.status_code, written.text) == (200, "true")
        assert httpx.get(f"{url}?raw", timeout=ELECTION_LIMIT_S, **PLAIN).content == largest
        assert httpx.put(url, content=largest + b"x", timeout=ELECTION_LIMIT_S, **PLAIN).status_code == 413
