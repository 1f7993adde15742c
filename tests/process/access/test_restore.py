"""A restore into a cluster with ACLs neither reopens the bootstrap nor locks the operator out."""

import pytest

from tests.support.waiting import eventually

from ..harness.defaults import SOON_S
from ..harness.machines import site_in

pytestmark = pytest.mark.process

ACLS = '-hcl=acl { enabled = true default_policy = "deny" }'


def bootstrapped(site, name):
    server = site.machine(name).start("-server", "-bootstrap", ACLS)
    site.token = eventually(lambda: server.api.put("/v1/acl/bootstrap").raise_for_status().json()["SecretID"], SOON_S)
    server.api.act_for(site.token)
    return server


def test_a_backup_without_tokens_keeps_the_bootstrap_closed_and_the_management_token_valid(tmp_path):
    with site_in(tmp_path) as site:
        plain = site.server("plain").serves()
        plain.cli("kv", "put", "saved", "value")
        plain.cli("snapshot", "save", file := str(tmp_path / "plain.snap"))
        server = bootstrapped(site, "server")
        ordinary = server.api.put("/v1/acl/token", {}).json()["AccessorID"]
        restored = server.run("snapshot", "restore", file)
        assert server.api.put("/v1/acl/bootstrap").status_code == 403
        assert server.api.get("/v1/kv/saved?raw").text == "value"
        assert ordinary not in server.api.get("/v1/acl/tokens").raise_for_status().text
        assert "the current ones were kept: 1" in restored.stderr
