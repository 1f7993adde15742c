"""A leader whose processes keep their connections, but whose disk, catalog or gossip hangs."""

import signal
from pathlib import Path

import grpc
import httpx
import pytest

from rostra.v1.keys_pb2 import PutKeyRequest
from rostra.v1.keys_pb2_grpc import KeyValueServiceStub
from tests.support.waiting import eventually

from ..harness.defaults import QUICK_ELECTIONS
from ..harness.deployment import HOST
from ..harness.fleet import AGENTS, Fleet, Node
from ..harness.http import PLAIN
from . import hanging

pytestmark = [pytest.mark.process, pytest.mark.timeout(240)]

BLOCK = 151
LIMIT_S = 30.0


def is_troubled(node: Node) -> bool:
    metrics = httpx.get(f"http://{HOST}:{node.metrics_ports['consensus']}/metrics", timeout=10.0, **PLAIN).text
    return 'rostra_trouble{kind="not_applying"} 1.0' in metrics


def test_the_leader_hands_over_whatever_hangs_and_no_lock_is_lost(tmp_path: Path) -> None:
    fleet = Fleet(tmp_path, AGENTS, block=BLOCK, apart=["dc1-s1"], flags=[QUICK_ELECTIONS, '-hcl=session_ttl_min = "2s"'])
    odd, other, _ = fleet.servers
    odd.program = hanging.build()
    with fleet.running():
        session = other.api.put("/v1/session/create", {"TTL": "3s", "Checks": [], "NodeChecks": []}).json()["ID"]

        def renew() -> bool:
            response = other.api.put(f"/v1/session/renew/{session}", within_s=LIMIT_S)
            assert response.status_code != httpx.codes.NOT_FOUND, "the session has ended"
            return response.is_success

        def lead() -> bool:
            odd.api.ask("POST", f"/v1/operator/raft/transfer-leader?id={node_id}", within_s=LIMIT_S)
            return renew() and other.leader() == odd.server_address

        def has_handed_over() -> bool:
            return renew() and other.leader() not in ("", odd.server_address)

        node_id = odd.api.get("/v1/agent/self").json()["Config"]["NodeID"]
        eventually(lead, LIMIT_S, "the server with a process for each role leads")
        hang = odd.data / "consensus" / "hang"
        hang.touch()
        assert other.api.put("/v1/kv/stored-by-the-others", 1, within_s=LIMIT_S).is_success
        eventually(has_handed_over, LIMIT_S, "a leader whose disk hangs hands over")
        eventually(lambda: renew() and is_troubled(odd), LIMIT_S, "it reports its trouble")
        odd.running["consensus"].wait_for_line("trouble begins.*A write to the Raft log is stalled")
        assert odd.api.put(f"/v1/session/renew/{session}", within_s=LIMIT_S).is_success, "it still passes renewals on"
        assert odd.api.put("/v1/kv/written", 1, within_s=LIMIT_S).is_success, "its gateway uses another server"
        with grpc.insecure_channel(f"unix:{odd.data}/catalog.sock") as catalog:
            refusal = KeyValueServiceStub(catalog).PutKey.future(PutKeyRequest(key=b"refused"), timeout=LIMIT_S)
            assert "a write to the Raft log is stalled" in refusal.details()
        hang.unlink()
        eventually(lambda: renew() and not is_troubled(odd), LIMIT_S, "the trouble ends")

        for role in ("catalog", "gossip"):
            eventually(lead, LIMIT_S, "it leads again")
            odd.running[role].send(signal.SIGSTOP)
            eventually(has_handed_over, LIMIT_S, f"a leader whose {role} is stopped hands over")
            odd.running[role].send(signal.SIGCONT)
            odd.running["consensus"].wait_for_line(f"handing over leadership.*the server's {role} process is not responding")
        assert renew()
