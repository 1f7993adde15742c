"""Two datacenters with tokens of their own: a request for another one has the permissions that its token has there."""

import pytest

from rostra.client.http import NOT_APPLIED_ERRORS
from tests.support.waiting import eventually

from ..harness.deployment import TRUSTING, Deployment
from ..harness.program import prepared_rostra
from .guarded import REFUSED, ask, status

pytestmark = [pytest.mark.process, pytest.mark.timeout(120)]

ELSEWHERE = {"catalog/nodes": 200, "kv/there": 200, "session/list": 200, "operator/raft/configuration": 200, "acl/tokens": 200,
             "snapshot": 200}  # fmt: skip
HERE = ("agent/self", "agent/members", "agent/metrics", "event/list", "operator/keyring")
"""No endpoint of these asks another datacenter, so the parameter changes nothing."""


def test_the_datacenter_that_is_asked_decides(start_dev, tmp_path) -> None:
    def start(name: str) -> Deployment:
        tokens = f'initial_management = "{name}" dns = "{name}"'
        acl = f'-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ {tokens} }} }}'
        return start_dev(f"-datacenter={name}", acl, TRUSTING, node=f"node-{name}", token=name)

    one, two = start("dc1"), start("dc2")
    assert two.api.put("/v1/kv/there", "x").status_code == 200
    assert one.api.put(f"/v1/agent/join/{two.address}:{two.ports.serf_wan}?wan=1").status_code == 200
    eventually(lambda: one.api.get("/v1/catalog/datacenters").json() == ["dc1", "dc2"], 30, "both know each other")
    assert {path: status(one, "dc2", f"/v1/{path}?dc=dc2") for path in ELSEWHERE} == ELSEWHERE
    assert [node["Node"] for node in ask(one, "dc2", "/v1/catalog/nodes?dc=dc2").json()] == ["node-dc2"]
    assert ask(one, "dc2", "/v1/kv/there?dc=dc2", "y", method="PUT").status_code == 200
    assert ask(one, "dc2", "/v1/acl/policy?dc=dc2", {"Name": "there"}, method="PUT").status_code == 200
    assert [two.api.get("/v1/acl/policy/name/there").status_code, one.api.get("/v1/acl/policy/name/there").status_code] == [200, 404]
    for path in ELSEWHERE:
        assert (status(one, "dc1", f"/v1/{path}?dc=dc2"), status(one, "dc2", f"/v1/{path}")) == (REFUSED, REFUSED), path
    assert {path: status(one, "dc2", f"/v1/{path}?dc=dc2") for path in HERE} == dict.fromkeys(HERE, REFUSED)
    unused = one.api.put("/v1/acl/token", {}).json()["AccessorID"]
    done = prepared_rostra().run(tmp_path, "acl", "token", "delete", f"-id={unused}", f"-http-addr={one.api.address}", "-token=dc1")
    assert (done.returncode, done.stderr) == (0, ""), "dc2 has other tokens, so nothing is unknown there"
    two.kill()
    unchecked = ask(one, "not seen before", "/v1/kv/there?dc=dc2", within_s=30.0)
    assert (unchecked.status_code, any(text in unchecked.text for text in NOT_APPLIED_ERRORS)) == (500, True), unchecked.text
