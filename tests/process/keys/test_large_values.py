"""Values of 8 MiB on every path."""

import random
from base64 import b64decode, b64encode
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
import httpx
import pytest

from rostra.client import Client
from rostra.v1 import keys_pb2, keys_pb2_grpc
from tests.support.waiting import eventually

from ..harness.deployment import Deployment
from ..harness.fleet import AGENTS, ROLES_APART, Fleet
from ..harness.http import index_of

pytestmark = [pytest.mark.process, pytest.mark.timeout(400)]

LARGEST = 8 << 20
RAISED = f"-hcl=limits {{ kv_max_value_size = {LARGEST} }}"
OFTEN = '-hcl=raft_snapshot_threshold = 16 raft_snapshot_interval = "200ms" raft_trailing_logs = 1'
PATIENT = '-hcl=performance { raft_multiplier = 5 rpc_hold_timeout = "30s" }'
"""Elections with the default timing: no large value may cause one."""
FULL = random.Random(1).randbytes(LARGEST)
A, B = FULL[:4_300_000], FULL[-4_300_000:]
"""Above gRPC's default limit of 4 MiB, and half as costly."""


def put(node: Deployment, key: str, value: bytes | Iterator[bytes]) -> httpx.Response:
    return httpx.put(f"http://{node.http_address}/v1/kv/{key}", content=value, timeout=90, trust_env=False)


def has(node: Deployment, key: str, value: bytes, query: str = "") -> bool:
    """Compares here, because a failed assertion would print both values."""
    return node.api.get(f"/v1/kv/{key}?raw{query}", within_s=60).content == value


def transact(node: Deployment, *operations: dict[str, str]) -> httpx.Response:
    return node.api.put("/v1/txn", [{"KV": each} for each in operations], within_s=60)


def set_key(key: str, value: bytes) -> dict[str, str]:
    return {"Verb": "set", "Key": key, "Value": b64encode(value).decode()}


def stats(node: Deployment) -> dict[str, str]:
    return dict(node.api.get("/v1/agent/self").json()["Stats"]["raft"])


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    """Two servers and a client with raised limits, and the server ``plain`` with those of its file."""
    fleet = Fleet(tmp_path_factory.mktemp("large"), AGENTS, block=171, servers=2, flags=[OFTEN, PATIENT])
    fleet.add_client("client")
    for node in fleet.nodes.values():
        node.commands["agent"].append(RAISED)
    (fleet.directory / "plain.hcl").write_text("")
    fleet.add_server("plain", f"-config-file={fleet.directory / 'plain.hcl'}")
    with fleet.running():
        yield fleet


def test_a_server_proposes_only_what_its_setting_allows_but_applies_everything(fleet: Fleet) -> None:
    plain, term = fleet.nodes["plain"], stats(fleet.leader())["term"]
    follower = next(server for server in fleet.followers() if server is not plain)
    assert put(follower, "a", FULL).text == "true"
    assert has(plain, "a", FULL)
    assert put(follower, "a", FULL + b"x").status_code == 413
    assert put(plain, "a", B[:600_000]).status_code == 413
    with grpc.insecure_channel(plain.grpc_address) as channel, pytest.raises(grpc.RpcError, match="kv_max_value_size on server plain"):
        keys_pb2_grpc.KeyValueServiceStub(channel).PutKey(keys_pb2.PutKeyRequest(key=b"a", value=B), timeout=60)
    (fleet.directory / "plain.hcl").write_text(RAISED.removeprefix("-hcl="))
    assert plain.api.put("/v1/agent/reload").status_code == 200
    assert put(plain, "a", B[:600_000]).text == "true"
    assert stats(fleet.leader())["term"] == term


async def test_a_client_agent_takes_large_values_through_every_listener(fleet: Fleet, tmp_path: Path) -> None:
    client, term = fleet.nodes["client"], stats(fleet.leader())["term"]
    index = index_of(put(client, "big/a", b"small"))
    with ThreadPoolExecutor() as pool:
        watches = [pool.submit(client.api.get, f"/v1/kv/{path}index={index}", within_s=90) for path in ("big/a?", "big/?recurse&")]
        assert put(client, "big/a", iter([B[:100], B[100:]])).text == "true"
        assert [b64decode(watch.result().json()[0]["Value"]) == B for watch in watches] == [True, True]
    response = transact(client, set_key("big/t", A[:1_100_000]), {"Verb": "get", "Key": "big/a"})
    assert (response.status_code, b64decode(response.json()["Results"][1]["KV"]["Value"]) == B) == (200, True)
    with grpc.insecure_channel(client.grpc_address, [("grpc.max_receive_message_length", 12 << 20)]) as channel:
        stub = keys_pb2_grpc.KeyValueServiceStub(channel)
        assert stub.PutKey(keys_pb2.PutKeyRequest(key=b"big/a", value=A), timeout=60).applied
        found = stub.GetKeys(keys_pb2.GetKeysRequest(keys=[b"big/a", b"big/t"]), timeout=60).results
        assert [each.record.value == A for each in found] == [True]
        with pytest.raises(grpc.RpcError, match="exceeds the limit of 1048576"):
            stub.GetKeys(keys_pb2.GetKeysRequest(keys=[A]), timeout=60)
    (tmp_path / "export").write_text(client.cli("kv", "export", "big/"))
    client.api.ask("DELETE", "/v1/kv/big/?recurse")
    client.cli("kv", "import", f"@{tmp_path / 'export'}")
    async with Client(f"http://{client.http_address}") as library:
        await library.keys.put("big/t", B[:600_000])
        assert [each.value for each in await library.keys.list("big/")].count(A) == 1
    client.api.ask("DELETE", "/v1/kv/big/?recurse")
    assert stats(fleet.leader())["term"] == term


def test_large_values_survive_catching_up_a_restart_and_a_restore(fleet: Fleet, tmp_path: Path) -> None:
    leader, behind = fleet.leader(), fleet.followers()[0]
    behind.kill()
    index = index_of(put(leader, "a", FULL))
    eventually(lambda: put(leader, "small", b"x") and int(stats(leader)["last_snapshot_index"]) > index + 4, 60, "the log is trimmed")
    fleet.start()
    eventually(lambda: has(behind, "a", FULL, "&stale"), 60, "the follower has the snapshot")
    leader.cli("snapshot", "save", str(tmp_path / "backup"))
    assert put(leader, "a", b"small").text == "true"
    leader.cli("snapshot", "restore", str(tmp_path / "backup"))
    behind.kill()
    fleet.start()
    assert has(behind, "a", FULL)


def test_a_large_value_reaches_another_datacenter_with_a_process_for_each_role(fleet: Fleet, tmp_path: Path) -> None:
    with Fleet(tmp_path, ROLES_APART, block=172, servers=1, datacenter="dc2", flags=[RAISED]).running() as other:
        (there,), here = other.servers, fleet.nodes["client"]
        assert put(there, "near", FULL).text == "true"
        assert there.api.put(f"/v1/agent/join/{fleet.leader().address}:{fleet.ports.serf_wan}?wan=1").status_code == 200
        eventually(lambda: has(here, "near", FULL, "&dc=dc2"), 60, "the datacenters know each other")
        eventually(lambda: put(here, "far?dc=dc2", b"").is_success, 60, "the server for writes knows it too")
        assert put(here, "far?dc=dc2", A).text == "true"
        assert has(there, "far", A, "&index=1")
