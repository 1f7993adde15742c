"""Consul's Go libraries: ``api``, ``api/watch`` and ``sdk/testutil``, each in versions 1 and 2. The scenes are in ``client``."""

import os
import subprocess
from pathlib import Path

import pytest

from tests.interop.sdks.layouts import LAYOUTS, MANAGEMENT_TOKEN, NODE
from tests.interop.sdks.toolchains import built
from tests.process.harness.defaults import QUICK_PROMOTION, SOON_S
from tests.process.harness.machines import servers_in, started
from tests.process.harness.program import Program, this_rostra
from tests.support.pressure import stretched
from tests.unit.agent.tls.pki import Pki

CLIENT = Path(__file__).parent / "client"
MODULES = "github.com/hashicorp/consul"
PATHS_IN_V2 = {"api": "api/v2", "api/watch": "api/v2/watch", "sdk/testutil": "sdk/v2/testutil"}
GOSSIP_KEY = "cm9zdHJhLXRlc3RzLWNvbnN1bC1nby1nb3NzaXAtMzI="
KEEP_FAILED_SERVERS = "-hcl=autopilot { cleanup_dead_servers = false }"
LONG_HOLD = '-hcl=performance { rpc_hold_timeout = "25s" }'
"""On a loaded machine, an election can take longer than the default of 7 s."""


@pytest.fixture(scope="module", params=["v1", "v2"])
def go_tests(request):
    """Returns the executable with the Go tests. Version 2 is built from the same source, with other import paths."""
    paths = PATHS_IN_V2 if request.param == "v2" else {}
    rewrites = [["gofmt", "-w", "-r", f'"{MODULES}/{old}" -> "{MODULES}/{new}"', "."] for old, new in paths.items()]
    program = built(CLIENT, *rewrites, ["go", "test", "-c", "-mod=readonly", "-o", "program"]) / "program"
    assert (f"{MODULES}/api/v2.".encode() in program.read_bytes()) == (request.param == "v2")
    return program


def run(go_tests, directory, pattern, *flags):
    """Runs the Go tests that match. The command ``consul`` is looked up in ``directory`` first."""
    done = subprocess.run(
        [go_tests, "-test.v", f"-test.run={pattern}", f"-patience={stretched(SOON_S)}s", *flags],
        env={"PATH": f"{directory}{os.pathsep}{os.defpath}", "HOME": str(directory)},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=stretched(10 * SOON_S),
        check=False,
    )
    assert done.returncode == 0, done.stdout
    assert "--- PASS" in done.stdout, done.stdout


@pytest.mark.parametrize("layout", LAYOUTS)
def test_every_method_works_or_is_refused(go_tests, layout, tmp_path):
    with LAYOUTS[layout](tmp_path, f"-encrypt={GOSSIP_KEY}") as target:
        flags = [f"-layout={layout}", f"-address={target.http_address}", f"-token={MANAGEMENT_TOKEN}", f"-node={NODE}"]
        run(go_tests, tmp_path, "TestEveryMethod", *flags, f"-gossip-key={GOSSIP_KEY}")


@pytest.mark.parametrize("product", ["consul", "rostra"])
def test_locks_semaphores_and_watch_plans_survive_a_change_of_leader(go_tests, product, tmp_path):
    """Consul 1.8.7 cannot transfer its leadership."""
    program, tests = (Program(["consul"]), "TestLeaderKilled") if product == "consul" else (None, "TestLeader")
    flags = ["-hcl=disable_update_check = true", QUICK_PROMOTION, KEEP_FAILED_SERVERS, LONG_HOLD]
    with started(servers_in(tmp_path, flags=flags, program=program)) as site:
        site.wait_for_voters(3)
        for server in site.machines:
            server.serves()
        servers = ",".join(f"{server.name}={server.http}={server.process.pid}" for server in site.machines)
        run(go_tests, tmp_path, tests, f"-layout={product}", f"-servers={servers}")


def test_the_test_server_starts_rostra_under_the_name_consul(go_tests, tmp_path):
    consul = tmp_path / "consul"
    consul.symlink_to(*this_rostra().command)
    pki = Pki(tmp_path / "certificates")
    pki.make("server")
    run(go_tests, tmp_path, "TestServer", f"-certificates={pki.directory}")
