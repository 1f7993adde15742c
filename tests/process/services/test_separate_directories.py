"""Servers whose gateway has its own data directory, and whose consensus has only a socket."""

import httpx
import pytest

from tests.support.ports import free_port
from tests.support.waiting import eventually

from ..harness.defaults import SOON_S
from ..harness.http import PLAIN
from ..harness.machines import site_in
from ..harness.running import Running

pytestmark = [pytest.mark.process, pytest.mark.timeout(600)]


def start_apart(machine, *flags, gateway_flags=()):
    """Returns the processes by role."""
    site, addresses = machine.site, {role: f"{machine.host}:{free_port()}" for role in ("gossip", "catalog")}
    processes = {}
    for role in ("gossip", "consensus", "catalog"):
        port = [f"-grpc-addr={addresses[role]}"] if role in addresses else []
        processes[role] = machine.start("-server", *flags, *port, roles=(role,)).process
    own = [f"-client={machine.host}", f"-data-dir={machine.data}-gateway", *(f"-{role}={each}" for role, each in addresses.items())]
    processes["gateway"] = Running(site.program, site.directory, ["gateway", *own, *site.flags, *gateway_flags])
    machine.processes.append(processes["gateway"])
    return processes


@pytest.mark.parametrize("gateway_flags", [(), ("-full-gateway",)])
def test_a_leave_removes_the_server_or_stops_nothing(tmp_path, gateway_flags):
    with site_in(tmp_path, "-bootstrap-expect=2", "-serf-wan-port=-1") as site:
        whole, split = site.agent("whole", "-server"), site.machine("split")
        processes = start_apart(split, f"-retry-join={whole.lan}", gateway_flags=gateway_flags)
        eventually(lambda: split.voters() == {"whole", "split"}, SOON_S)

        whole.kill()
        done = split.run("leave")
        assert (done.returncode, "failed to remove this server from the Raft configuration" in done.stderr) == (1, True), (
            done.stdout + done.stderr
        )
        assert all(each.is_running for each in processes.values())

        whole.start()
        eventually(lambda: split.api.put("/v1/kv/before").is_success, SOON_S)
        split.cli("leave")
        assert {each.wait(SOON_S) for each in processes.values()} == {0}
        eventually(lambda: whole.api.put("/v1/kv/after").is_success, SOON_S, "the other server has a quorum")
        assert whole.voters() == {"whole"}


def test_a_client_lists_the_datacenters_while_the_gossip_of_the_only_server_is_down(tmp_path):
    with site_in(tmp_path) as site:
        server = site.machine("server")
        processes = start_apart(server, "-bootstrap")
        client = site.agent("client", f"-retry-join={server.lan}", "-retry-interval=1s").serves()
        processes["gossip"].kill()
        client.sees(server="failed")
        client.serves()
        for _ in range(20):
            assert client.api.put("/v1/kv/written").is_success
            assert client.api.get("/v1/catalog/datacenters").text.strip() == '["dc1"]'


def test_a_shared_probe_reports_the_vote_of_a_consensus_in_another_process(tmp_path):
    with site_in(tmp_path) as site:
        first = site.server("first").serves()
        first.cli("operator", "autopilot", "set-config", "-server-stabilization-time=1h")
        second = site.machine("second")
        address = f"{second.host}:{free_port()}"

        def probe(query):
            return httpx.get(f"http://{address}/health/ready{query}", **PLAIN)

        second.start("-server", f"-retry-join={first.lan}", f"-metrics-addr={address}", roles=("gossip",))
        eventually(lambda: "starting" not in probe("").text, SOON_S, "gossip has the port")
        second.start(roles=("consensus", "catalog", "dns", "gateway")).responds()
        eventually(lambda: {each["State"] for each in second.api.get("/v1/agent/processes").json()} == {"running"}, SOON_S)
        eventually(lambda: probe("").is_success, SOON_S)
        assert (first.voters(), probe("?voter").text) == ({"first"}, "not ready: this server is not a voter\n")

        first.cli("operator", "autopilot", "set-config", "-server-stabilization-time=1s")
        eventually(lambda: probe("?voter").is_success, SOON_S)
