"""Services that are defined twice, on a real Consul 1.8.7 and on rostra."""

import subprocess
import sys

import pytest

from tests.support.consul import CONSUL, running_consul

pytestmark = [pytest.mark.interop("consul"), pytest.mark.process]

FIRST = """
service { id = "in-one-file" name = "new" }
services { id = "in-one-file" name = "old" }
services { id = "a" name = "old" checks = [{ ttl = "1h" notes = "old" }, { ttl = "1h" notes = "old" }, { id = "c" ttl = "1h" }] }
services { id = "b" name = "old" check { ttl = "1h" notes = "old" } }
"""
SECOND = """
services { id = "a" name = "new" checks = [{ ttl = "1h" notes = "new" }, { id = "c" ttl = "1h" notes = "new" }] }
service { id = "b" name = "new" }
"""
OF_FIRST = (
    {"in-one-file": "new", "a": "old", "b": "old"},
    {"service:a:1": "old", "service:a:2": "old", "c": "", "service:b": "old"},
)
OF_BOTH = (
    {"in-one-file": "new", "a": "new", "b": "new"},
    {"service:a:1": "new", "service:a:2": "old", "c": "new", "service:b": "old"},
)


def registered(agent):
    services = {name: service["Service"] for name, service in agent.get("/v1/agent/services").items()}
    checks = {name: check["Notes"] for name, check in agent.get("/v1/agent/checks").items()}
    return services, checks


@pytest.mark.parametrize("program", [CONSUL, (sys.executable, "-m", "rostra.cli")], ids=["consul", "rostra"])
def test_the_last_definition_wins_at_start_and_on_reload(program, tmp_path):
    (tmp_path / "1.hcl").write_text(FIRST)
    (tmp_path / "2.hcl").write_text(SECOND)
    subprocess.run([*program, "validate", "-quiet", tmp_path, write_node(tmp_path / "node")], check=True)
    with running_consul("-dev", f"-config-dir={tmp_path}", program=program) as agent:
        assert registered(agent) == OF_BOTH
        for second, expected in (("", OF_FIRST), (SECOND, OF_BOTH)):
            (tmp_path / "2.hcl").write_text(second)
            subprocess.run([*program, "reload", f"-http-addr={agent.http_address}"], check=True)
            assert registered(agent) == expected


def write_node(directory):
    """Writes the settings that ``validate`` needs besides the services."""
    directory.mkdir()
    (directory / "node.hcl").write_text('data_dir = "data"\nbind_addr = "127.0.0.1"')
    return directory
