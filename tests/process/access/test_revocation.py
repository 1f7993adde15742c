"""A deleted token cannot write through a server that has not yet applied the deletion."""

import signal
from concurrent.futures import ThreadPoolExecutor, wait

import pytest

from tests.process.cluster.acl_cluster import ACL, MANAGEMENT, put
from tests.process.harness.fleet import AGENTS, Fleet

pytestmark = [pytest.mark.process, pytest.mark.ci]

WRITES = {
    "/v1/kv/key": "value",
    "/v1/txn": [{"KV": {"Verb": "set", "Key": "key", "Value": ""}}],
    "/v1/catalog/register": {"Node": "node", "Address": "192.0.2.1"},
    "/v1/session/create": {},
    "/v1/event/fire/event": None,
    "/v1/agent/service/register": {"Name": "new"},
    "/v1/agent/service/deregister/web": None,
    "/v1/agent/check/fail/service:web": None,
    "/v1/agent/maintenance?enable=true": None,
    "/v1/agent/token/dns": {"Token": MANAGEMENT},
}


def test_a_follower_whose_consensus_is_frozen_applies_no_write(tmp_path):
    flags = [ACL, '-hcl=acl { down_policy = "deny" }']
    with Fleet(tmp_path, AGENTS, block=173, flags=flags, token=MANAGEMENT, apart=["dc1-s1"]).running() as fleet:
        follower = fleet.nodes["dc1-s1"]
        while (leader := fleet.leader()) is follower:
            leader.cli("operator", "raft", "transfer-leader")
        token = put(leader, "/v1/acl/token", {"Policies": [{"Name": "global-management"}]})
        follower.api.act_for(token["SecretID"])
        follower.api.put("/v1/agent/service/register", {"Name": "web", "Check": {"TTL": "1h", "Status": "passing"}}).raise_for_status()
        put(follower, "/v1/kv/first")
        follower.running["consensus"].send(signal.SIGSTOP)
        leader.api.ask("DELETE", f"/v1/acl/token/{token['AccessorID']}").raise_for_status()
        with ThreadPoolExecutor(len(WRITES)) as threads:
            writes = {path: threads.submit(follower.api.put, path, body) for path, body in WRITES.items()}
            wait(writes.values(), timeout=1.5)  # none must finish, but each gets time to reach the catalog
            follower.running["consensus"].send(signal.SIGCONT)
        assert [path for path, write in writes.items() if write.result().status_code not in (403, 500)] == []
        assert leader.api.get("/v1/kv/?keys").json() == ["first"]
        assert leader.api.get("/v1/health/service/web?passing").json()
