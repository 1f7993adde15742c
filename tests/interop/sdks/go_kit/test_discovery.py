"""go-kit's registrar and instancer against Consul and each layout of rostra."""

import subprocess
from pathlib import Path

import pytest

from tests.interop.sdks.layouts import CHECK_RUNNER, LAYOUTS, token_with
from tests.interop.sdks.toolchains import go_program
from tests.support.pressure import stretched

RULES = 'service "kit" { policy = "write" } node_prefix "" { policy = "read" }'


@pytest.mark.parametrize("layout", LAYOUTS)
def test_the_instancer_follows_registrations_and_checks(layout, tmp_path):
    program = go_program(Path(__file__).with_name("program"))
    flags = [CHECK_RUNNER] if layout == "replica" else []
    with LAYOUTS[layout](tmp_path, *flags) as deployment:
        variables = {"CONSUL_HTTP_ADDR": deployment.http_address, "CONSUL_HTTP_TOKEN": token_with(deployment.api, "kit", RULES)}
        done = subprocess.run([program], env=variables, capture_output=True, text=True, timeout=stretched(60), check=False)

    assert done.returncode == 0, done.stderr
    assert done.stdout.splitlines() == ["HTTP check passes", "heartbeat", "deregistration", "failure"]
