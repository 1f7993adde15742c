"""The token of ``acl.tokens.initial_management`` never returns after a request that seemed to revoke it."""

from pathlib import Path

import pytest

from ..harness.machines import site_in
from ..replicas.tokens import ROOT, acl

pytestmark = [pytest.mark.process, pytest.mark.timeout(120)]

CONFIGURED = f'-hcl=acl {{ tokens {{ initial_management = "{ROOT}" }} }}'
MANAGEMENT = {"Policies": [{"Name": "global-management"}]}


def test_no_server_deletes_it_while_the_leader_has_the_setting(tmp_path: Path) -> None:
    with site_in(tmp_path, acl(agent=ROOT, dns=ROOT)) as site:
        site.token = ROOT
        leader = site.machine("leader", "-server", "-bootstrap", CONFIGURED).start().serves()
        follower = site.machine("follower", "-server", f"-retry-join={leader.lan}").start().serves()
        path = "/v1/acl/token/" + leader.api.get("/v1/acl/token/self").json()["AccessorID"]
        admin, spare = (leader.api.put("/v1/acl/token", MANAGEMENT).json() for _ in range(2))
        as_admin = {"X-Consul-Token": admin["SecretID"]}

        def assert_not_deleted() -> None:
            for server in (leader, follower):
                response = server.api.ask("DELETE", path, headers=as_admin)
                assert (response.status_code, "initial_management of the server leader" in response.text) == (500, True)

        assert_not_deleted()
        assert follower.api.ask("DELETE", f"/v1/acl/token/{spare['AccessorID']}", headers=as_admin).status_code == 200
        assert leader.api.get("/v1/acl/token/self", headers={"X-Consul-Token": spare["SecretID"]}).status_code == 403

        # An update that strips the token lasts. A deletion would now bring back all permissions.
        assert leader.api.ask("PUT", path, {"Description": "Master Token"}, headers=as_admin).status_code == 200
        assert_not_deleted()
        assert leader.api.put("/v1/kv/a", "1").status_code == 403
