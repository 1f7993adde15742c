"""The history of keys over HTTP: beside etcd's revisions, and on servers that die and are restored."""

import base64
import random
from pathlib import Path
from typing import Any

import httpx
import pytest

from tests.process.consensus.committed import log_of
from tests.support.sizes import sized
from tests.support.waiting import eventually

from ..harness import etcd
from ..harness.deployment import Deployment
from ..harness.http import Api, index_of
from ..harness.machines import Site, servers_in, started

pytestmark = [pytest.mark.process, pytest.mark.timeout(180)]

NETWORK = "127.47.2"
PREFIXES = "/v1/operator/kv-history"
SNAPSHOTS = '-hcl=raft_snapshot_threshold = 20 raft_snapshot_interval = "1s" raft_trailing_logs = 5'


def done(api: Api, method: str, path: str, body: Any = None) -> int:
    response = api.ask(method, path, body)
    assert response.status_code == 200, response.text
    return index_of(response)


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def test_answers_have_the_documented_form(shared_dev: Deployment) -> None:
    api, key = shared_dev.api, "/v1/kv-history/form//a"
    old = done(api, "PUT", "/v1/kv/form//a", 1)
    assert api.get(key).json() == {
        "Enabled": False, "Prefix": "", "Keep": 0, "CompleteFrom": 0, "CompleteFromTime": None, "Next": "", "Versions": [],
    }  # fmt: skip
    began = done(api, "PUT", f"{PREFIXES}/form//")
    done(api, "PUT", "/v1/kv/form//a?flags=3")
    deleted = done(api, "DELETE", "/v1/kv/form//a")
    found = api.get(key).json()
    gone, empty, first = found["Versions"]
    nobody = {"Kind": "unknown", "AccessorID": "", "Name": ""}
    assert first == {
        "Key": "form//a", "Index": old, "Time": None, "Deleted": False, "Value": "MQ==", "Size": 1, "Flags": 0, "Author": nobody,
        "Restored": False,
    }  # fmt: skip
    assert (empty["Value"], empty["Flags"], empty["Author"]["Kind"]) == ("", 3, "anonymous")
    assert (gone["Value"], gone["Deleted"], gone["Index"]) == (None, True, deleted)
    prefix = {"Prefix": "form//", "Keep": 20, "CompleteFrom": began, "CompleteFromTime": found["CompleteFromTime"]}
    assert prefix.items() <= found.items()
    assert prefix in api.get(PREFIXES).json()["Prefixes"]
    following = api.get(f"{key}?limit=2").json()["Next"]
    for query, expected in {
        f"at={began}": [first], f"at={empty['Time']}": [empty], f"at={deleted}": [], "deleted&recurse": [gone],
        f"page={following}": [first], f"version={old}&no-values": [{**first, "Value": None}], "at=9999-01-01T00:00:00Z": [],
    }.items():  # fmt: skip
        assert api.get(f"{key}?{query}").json()["Versions"] == expected, query
    assert [api.get(f"{key}?at={at}").status_code for at in (old, "2001-01-01T00:00:00Z", "0001-01-02T00:00:00Z")] == [409] * 3
    for query in ("at=", "at=soon", f"at={2**63}", f"at={2**64}", "at=1&deleted", "limit=0", "page=x", "version=-1"):
        response = api.get(f"{key}?{query}")
        assert (response.status_code, query.partition("=")[0] in response.text) == (400, True), query
    assert [api.put(f"{PREFIXES}/{rest}").status_code for rest in ("x?keep=0", "x?keep=1001", "x" * 1025, "form")] == [400, 400, 400, 409]
    assert [api.ask("DELETE", path).status_code for path in (f"{key}?recurse", "/v1/kv-history/", key)] == [400, 400, 200]
    assert api.get(key).json()["Versions"] == [gone]
    assert [api.ask("DELETE", f"{PREFIXES}/form//").status_code for _ in range(2)] == [200, 409]


@pytest.mark.interop("etcd", "etcdctl")
def test_keys_were_what_etcd_says_that_they_were(shared_dev: Deployment, tmp_path: Path) -> None:
    """etcd refuses a transaction that writes a key twice, so each operation of one has a directory of its own."""
    api, rng, moments = shared_dev.api, random.Random(1), []
    done(api, "PUT", f"{PREFIXES}/e/?keep=1000")
    with etcd.started(etcd.Etcd(tmp_path, 1)) as cluster, httpx.Client(base_url=cluster.members[0].url, trust_env=False) as theirs:
        for _ in range(sized(150, full=1500)):
            ours, success, fails = [], [], rng.random() < 0.1
            for directory in rng.sample("abc", rng.choice([1, 1, 2, 3])):
                verb, key, value = (
                    rng.choice(["set"] * 4 + ["delete", "delete-tree"]),
                    f"e/{directory}/{rng.randrange(4)}",
                    rng.choice("xyz"),
                )
                ours.append({"KV": {"Verb": verb, "Key": key[:-1] if verb == "delete-tree" else key, "Value": encoded(value)}})
                ends = (
                    {"key": encoded(key[:-1]), "range_end": encoded(f"e/{directory}0")} if verb == "delete-tree" else {"key": encoded(key)}
                )
                success.append({"requestPut": {**ends, "value": encoded(value)}} if verb == "set" else {"requestDeleteRange": ends})
            ours += [{"KV": {"Verb": "check-index", "Key": "e/none", "Index": 1}}] if fails else []
            compare = [{"key": encoded("e/none"), "target": "MOD", "mod_revision": 1}] if fails else []
            assert api.put("/v1/txn", ours).status_code == (409 if fails else 200)
            revision = theirs.post("/v3/kv/txn", json={"compare": compare, "success": success}).json()["header"]["revision"]
            moments.append((index_of(api.get(PREFIXES)), revision))
        for index, revision in moments:
            then = theirs.post("/v3/kv/range", json={"key": encoded("e/"), "range_end": encoded("e0"), "revision": revision}).json()
            found = api.get(f"/v1/kv-history/e/?recurse&at={index}").json()["Versions"]
            assert [(encoded(each["Key"]), each["Value"]) for each in found] == [(kv["key"], kv["value"]) for kv in then.get("kvs", [])]
    assert len({revision for _, revision in moments}) > len(moments) / 2


def agreed(servers: Site) -> Any:
    """The history, as soon as each server has the leader's."""
    paths = ("/v1/kv-history/c/?recurse&", f"{PREFIXES}?")
    expected = eventually(lambda: [servers.up[0].api.get(f"{path}consistent").json() for path in paths], 30, "the leader's history")
    for server in servers.up:
        eventually(lambda api=server.api: [api.get(f"{path}stale").json() for path in paths] == expected, 30, f"that of {server.name}")
    return expected[0]


def test_servers_agree_after_kills_a_snapshot_and_a_restore(tmp_path: Path) -> None:
    servers = servers_in(tmp_path, 3, [SNAPSHOTS], network=NETWORK)
    first, _, last = servers.machines

    def write(count: int) -> None:
        for number in range(count):
            method = "PUT" if number % 7 else "DELETE"
            eventually(lambda method=method, number=number: done(first.api, method, f"/v1/kv/c/{number % 5}", number), 30, "a write")

    with started(servers):
        servers.wait_for_voters(3)
        eventually(lambda: done(first.api, "PUT", f"{PREFIXES}/c/?keep=6"), 30, "history is enabled")
        write(10)
        last.kill()
        write(60)
        eventually(lambda: all(log_of(server).base > 40 for server in servers.up), 30, "the log is cut")
        servers.start()
        saved, file = agreed(servers), first.api.get("/v1/snapshot").content
        assert len(saved["Versions"]) >= 30
        write(10)
        assert httpx.put(f"http://{first.http}/v1/snapshot", content=file, trust_env=False, timeout=60).status_code == 200
        for server in servers.machines:
            server.kill()
        servers.start()
        restored = agreed(servers)
        assert restored["Versions"] == [{**each, "Restored": True} for each in saved["Versions"]]
        assert first.api.get(f"/v1/kv-history/c/1?at={restored['CompleteFrom'] - 1}").status_code == 409
        write(10)
        assert agreed(servers) != restored
