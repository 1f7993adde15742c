"""``rostra move diff`` between a running Consul and a running rostra."""

from contextlib import closing
from pathlib import Path

import pytest

from tests.support.consul import agent_command, knows_token, running_consul
from tests.support.ports import Ports
from tests.support.waiting import eventually

from ...process.harness.http import Api
from ...process.harness.program import prepared_rostra
from ...process.harness.running import Running

pytestmark = [pytest.mark.interop("consul"), pytest.mark.process]

HOST = "127.48.1.2"
MANAGEMENT = "5e0c7a1e-6d0b-4c58-9d53-0f6f1c2b7a10"
FLAGS = ("-dev", f'-hcl=acl {{ enabled = true, default_policy = "deny", tokens {{ master = "{MANAGEMENT}" }} }}')
RULES = {"usual": 'key_prefix "a/" { policy = "write" }\nservice "web" { policy = "read" }', "odd": 'operator = "READ"'}
"""Upper case grants nothing here in Consul."""


def test_equal_records_with_other_permissions_differ_and_a_narrow_token_is_refused(tmp_path: Path) -> None:
    rostra, ports = prepared_rostra(), Ports.free(HOST)
    addresses = [f"{HOST}:{ports.http}"]
    with running_consul(*FLAGS, host=HOST, token=MANAGEMENT, ready=knows_token) as consul, closing(Api(consul.http_address)) as api:
        addresses.insert(0, consul.http_address)
        api.act_for(MANAGEMENT)
        for name, rules in RULES.items():
            api.put("/v1/acl/policy", {"Name": name, "Rules": rules}).raise_for_status()
            narrow = api.put("/v1/acl/token", {"Description": name, "Policies": [{"Name": name}]}).json()["SecretID"]
        file = tmp_path / "consul.snap"
        file.write_bytes(api.get("/v1/snapshot").raise_for_status().content)
        agent = Running(rostra, tmp_path, agent_command(*FLAGS, node="n1", host=HOST, ports=ports, program=()))
        try:
            restore = ("snapshot", "restore", f"-http-addr={addresses[1]}", f"-token={MANAGEMENT}", str(file))
            eventually(lambda: rostra.run(tmp_path, *restore).returncode == 0, 60, "the snapshot is restored")
            done = rostra.run(tmp_path, "move", "diff", *addresses, env={"CONSUL_HTTP_TOKEN": MANAGEMENT})
            refused = rostra.run(tmp_path, "move", "diff", f"-first-token={narrow}", f"-second-token={MANAGEMENT}", *addresses)
        finally:
            agent.kill()
    (permissions,) = (line for line in done.stdout.splitlines() if "token" in line or "policy" in line)
    assert (done.returncode, permissions.endswith("(odd): differs (operator '' read)")) == (2, True), done.stdout
    assert (refused.returncode, refused.stdout, "only a management token" in refused.stderr) == (1, "", True)
