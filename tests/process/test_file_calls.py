"""The event loop waits for no file and no pipe."""

import base64
import contextlib
import os
import signal
import subprocess
import sys

import pytest

from tests.support.waiting import eventually

from .harness import file_calls
from .harness.deployment import durable_agent, six_processes
from .harness.machines import site_in
from .harness.program import Program, this_rostra
from .late_features import LATE_PATHS, endpoints_over_xds

OLD, NEW = (base64.b64encode(bytes([number]) * 32).decode() for number in (1, 2))


@pytest.fixture
def program(no_file_calls):
    """A rostra that is not forked, because a forked one has already loaded the modules that it would load at first use."""
    watch = f"import runpy; runpy.run_path({file_calls.__file__!r})['report_to']({os.environ[file_calls.VARIABLE]!r})"
    return Program([sys.executable, "-c", f"{watch}; import sys, rostra.cli.entry; sys.exit(rostra.cli.entry.main())"])


@pytest.mark.parametrize("layout", [durable_agent, six_processes])
def test_a_node_uses_all_its_files_from_threads(tmp_path, program, layout):
    log = tmp_path / "rostra.log"
    flags = [f"-encrypt={OLD}", f"-log-file={log}", "-log-level=debug", "-log-rotate-bytes=9000", "-ui", "-enable-script-checks"]
    access = 'acl { enabled = true, default_policy = "allow", tokens { initial_management = "root" } }'
    node = layout(tmp_path, *flags, f"-hcl={access}", "-hcl=auto_reload_config = true")
    node.program = program
    node.api.act_for("root")
    try:
        node.start()
        checks = [
            {"CheckID": "beat", "TTL": "60s"},
            {"CheckID": "script", "Args": ["no-such-program"], "Interval": "1s"},
            {"CheckID": "tls", "HTTP": f"https://{node.http_address}", "Interval": "1s"},
        ]
        service = {"Name": "web", "Tags": ["a"], "EnableTagOverride": True, "Checks": checks}
        node.api.put("/v1/agent/service/register", service).raise_for_status()
        node.api.put("/v1/agent/check/pass/beat?note=well").raise_for_status()
        node.api.put("/v1/agent/token/agent", {"Token": "root"}).raise_for_status()
        eventually(lambda: all(each["Output"] for each in node.api.get("/v1/agent/checks").json().values()), 20.0)
        for path in ("/v1/agent/self", "/v1/agent/host", *LATE_PATHS):
            assert node.api.get(path).status_code < 400 or path == "/v1/operator/secrets"
        assert "service" in node.api.put("/v1/acl/policy", {"Name": "typo", "Rules": 'servcie "" { policy = "read" }'}).text
        node.cli("keyring", f"-install={NEW}")
        assert NEW in (node.data / "gossip" / "lan.keyring").read_text()
        for command in ("reload", "event -name=news", "services deregister -id=web", "snapshot save saved", "snapshot restore saved"):
            node.cli(*command.split())
        assert list(tmp_path.glob("rostra-*.log"))
    finally:
        node.stop()


def test_a_secure_cluster_admits_and_rotates_from_threads(tmp_path, program):
    with site_in(tmp_path, "-ui") as site:
        site.program = program
        server = site.first("server")
        client = site.machine("client").start(f"-invite={server.invite()}").serves()
        server.cli("rotate", "authority")
        server.cli("rotate", "gossip-key")
        client.api.get("/v1/agent/connect/ca/roots").raise_for_status()
        server.cli("reload")
        assert client.api.put("/v1/acl/policy", {"Name": "first", "Rules": "# " + "a" * 100_000}).is_success  # its body arrives in parts
        assert {path: client.api.get(path).status_code for path in LATE_PATHS} == dict.fromkeys(LATE_PATHS, 200)
        assert endpoints_over_xds(site, client).resources
        client.cli("status")
        client.cli("leave")


@pytest.fixture
def full_pipe():
    reading, writing = os.pipe()
    os.set_blocking(writing, False)
    with contextlib.suppress(BlockingIOError):
        while True:
            os.write(writing, bytes(4096))
    os.set_blocking(writing, True)
    yield writing
    os.close(reading)
    os.close(writing)


def test_an_agent_starts_and_exits_while_nobody_reads_its_output(tmp_path, full_pipe):
    program, log = this_rostra(), tmp_path / "rostra.log"
    command = [*program.command, *durable_agent(tmp_path, f"-log-file={log}").commands["agent"]]
    options = {"stdout": full_pipe, "stderr": full_pipe, "env": program.environment_in(tmp_path)}
    with subprocess.Popen(command, **options) as agent:
        try:
            eventually(lambda: log.exists() and "synced" in log.read_text(), 60.0)
            assert subprocess.run(command, timeout=60, check=False, **options).returncode == 1, "the data folder is in use"
            agent.send_signal(signal.SIGTERM)
            assert agent.wait(60) == 0
        finally:
            agent.kill()
    assert "agent: stopped" in log.read_text()
