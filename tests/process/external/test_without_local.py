"""A server without the local role says that it runs no external checks, and its advice works."""

import socket

import pytest

from tests.support.ports import Ports
from tests.support.waiting import eventually

from ..harness.defaults import SOON_S
from ..harness.deployment import HOST, Deployment
from ..harness.http import Api

pytestmark = pytest.mark.process
WARNING = "external checks are enabled, but not run"
SERVER = ("gossip", "consensus", "catalog")


@pytest.mark.parametrize("remedy", [["local"], ["gateway", "-full-gateway"]], ids=" ".join)
def test_the_log_and_the_output_name_local(tmp_path, remedy):
    ports, replica_ports, data = Ports.free(), Ports.free(), tmp_path / "d"
    enabled = f'-hcl=external_checks {{ enabled = true allow = ["{HOST}/32"] }}'
    flags = ["-server", "-bootstrap", "-node=three", f"-bind={HOST}", f"-data-dir={data}", enabled, *ports.flags()]
    commands = {role: [role, *flags] for role in SERVER} | {
        "replica": ["gateway", f"-servers={HOST}:{ports.server}", enabled, *replica_ports.flags()],
        "remedy": [*remedy, *flags],
    }
    node, api = Deployment(tmp_path, "three", ports, commands, data), Api(f"{HOST}:{replica_ports.http}")
    with socket.create_server((HOST, 0)) as target:
        try:
            for name in (*SERVER, "replica"):
                node.start_one(name)
            for name in (*SERVER, "replica"):
                node.running[name].wait_for_line(WARNING, SOON_S)
            service = {"Name": "web", "Address": HOST, "Check": {"TCP": f"{HOST}:{target.getsockname()[1]}", "Interval": "1s"}}
            eventually(lambda: api.put("/v1/agent/service/register", service).status_code == 200, SOON_S)
            [check] = api.get("/v1/health/checks/web").json()
            assert check["Status"] == "critical"
            assert "A server runs no external checks unless it has the local role" in check["Output"]

            node.start_one("remedy")
            eventually(lambda: api.get("/v1/health/service/web?passing").json(), SOON_S, "the check passes")
        finally:
            api.close()
            node.stop()
