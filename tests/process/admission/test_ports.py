"""The ports of real agents obey the records of the members."""

import base64
import json
from pathlib import Path

from rostra.common.model.admission import node_accessor
from tests.process.harness.defaults import SOON_S
from tests.process.harness.deployment import ROLES
from tests.process.harness.machines import Machine, site_in
from tests.support.waiting import eventually

IMPATIENT = '-hcl=performance { rpc_hold_timeout = "2s" }'
KEY, OTHER = (base64.b64encode(bytes([number]) * 32).decode() for number in (1, 2))


def keyring(machine: Machine) -> list[str]:
    return list(json.loads((machine.data / "gossip" / "lan.keyring").read_text()))


def has_epoch(machine: Machine) -> bool:
    return bool(json.loads((machine.data / "admission" / "node.json").read_text()).get("epoch"))


def test_a_removed_client_is_not_served_with_any_token_and_gets_no_key(tmp_path: Path) -> None:
    """Consensus, which has the server port, is in another process than the catalog."""
    with site_in(tmp_path) as site:
        server = site.first("server", roles=ROLES)
        eventually(lambda: has_epoch(server), SOON_S)
        invitation = f"-invite={server.invite()}"
        stolen, honest = site.machine("stolen").start(invitation, IMPATIENT), site.machine("honest").start(invitation)
        stolen.serves(), honest.serves()

        assert server.api.ask("DELETE", f"/v1/acl/token/{node_accessor('stolen')}").is_success
        eventually(lambda: "this node was removed from the cluster" in stolen.output, SOON_S)
        assert honest.api.put("/v1/kv/serves", "secret").is_success
        assert not stolen.api.put("/v1/kv/stolen", "x").is_success
        assert base64.b64encode(b"secret").decode() not in stolen.api.get("/v1/kv/serves?stale").text
        assert server.api.get("/v1/kv/stolen").status_code == 404

        honest.cli("keyring", f"-install={KEY}")
        assert [KEY in keyring(each) for each in (server, honest, stolen)] == [True, True, False]
        wan, lan = server.cli("keyring", "-list").split("dc1 (LAN)")
        assert (f"{KEY} [1/1]" in wan, f"{KEY} [2/2]" in lan) == (True, True)
        assert stolen.run("keyring", f"-install={OTHER}").returncode == 1
        assert OTHER not in keyring(server)
