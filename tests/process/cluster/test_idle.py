"""What client agents send to their server when nobody asks them, with TLS and access control, and which requests keep them active."""

import asyncio
import importlib
import itertools
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.process.harness.fleet import AGENTS, Fleet
from tests.support.waiting import eventually

from ..deploy.previous import ROOT
from ..tls.pki import Pki
from .recorder import ACTIVE, IDLE, Recorder, recording

pytestmark = [pytest.mark.process, pytest.mark.timeout(240)]

SOON_S = 40.0
BLOCK = 186
QUIET_REPORTS = 2
"""An idle agent gets one at once, and the next after four seconds."""
MONITORED_EVERY = 8
"""Rounds of requests; about two seconds."""
BY_CHANCE = {ACTIVE, "Watch unsubscribe"}
"""These depend on the order of events at the start."""
SERVICE = '-hcl=service { name = "web" port = 8000 check { ttl = "24h" status = "passing" } }'
ALIAS = '-hcl=check { name = "server" alias_node = "dc1-s1" }'


class RecordedFleet(Fleet):
    """Its server advertises another address than it binds."""

    def _advertised(self, number: int) -> str:
        return f"127.0.{self.block + (number == 1)}.{number}"


@pytest.fixture
def simulator(monkeypatch: pytest.MonkeyPatch) -> Any:
    """The agents of the benchmark."""
    monkeypatch.syspath_prepend(ROOT / "benchmarks")
    return importlib.import_module("many_agents_clients")


@pytest.fixture
def recorded(tmp_path: Path, simulator: Any) -> Iterator[tuple[Fleet, Recorder, Path]]:
    """A server, its recorder, and the directory of the certificates. All have the token of the first simulated agent."""
    pki, token = Pki(tmp_path / "pki"), simulator.data.token(0)
    acl = f'-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ initial_management = "{token}" default = "{token}" }} }}'
    tls = pki.block("internal_rpc", more="verify_incoming = true verify_outgoing = true verify_server_hostname = true")
    pki.make("client")
    fleet = RecordedFleet(tmp_path, AGENTS, block=BLOCK, servers=1, flags=[acl, tls], token=token, apart=["apart"])
    server, ports = fleet.servers[0], fleet.ports
    fleet.network.add(server.address, server.bound, [ports.serf_lan], [ports.serf_lan])
    with recording(server.server_address, f"{server.bound}:{ports.server}", pki.work) as recorder:
        try:
            fleet.start()
            yield fleet, recorder, pki.work
        finally:
            print(fleet.output)
            fleet.stop()


async def test_real_and_simulated_agents_send_the_same_and_then_nothing_unless_they_have_requests(
    recorded: tuple[Fleet, Recorder, Path], simulator: Any
) -> None:
    fleet, recorder, certificates = recorded
    by_dns, by_http, by_status = (fleet.add_client(name) for name in ("by-dns", "by-http", "by-status"))
    whole, apart = fleet.add_client("whole", SERVICE), fleet.add_client("apart", SERVICE, ALIAS)
    simulated, turns = simulator.node_name(0), itertools.count()

    def is_quiet(node: str, processes: int) -> bool:
        found = recorder.of(node)
        return len(found) == processes and all(each.is_idle and each.quiet_reports >= QUIET_REPORTS for each in found)

    def query_and_check() -> bool:
        responses = by_dns.dns.addresses("web.service.consul"), by_http.api.get("/v1/health/service/web?stale").json(), by_status.leader()
        assert all(responses)
        if next(turns) % MONITORED_EVERY == 0:
            for node in (whole, apart):
                assert node.api.get("/v1/agent/metrics").is_success
                assert all(map(node.is_ready, node.commands))
        return is_quiet("whole", 1) and is_quiet("apart", 3) and is_quiet(simulated, 1)

    def run_real_agents() -> None:
        for node in (by_dns, by_http, by_status, whole, apart):
            for name in node.commands:
                node.start_one(name)
        by_dns.wait_until_live("agent")  # a query to a closed port would wait for its timeout
        eventually(query_and_check, SOON_S, "the agents without requests are idle, and send nothing")
        for node in (by_dns, by_http, by_status):
            eventually(lambda node=node: query_and_check() and not recorder.of(node.node)[-1].is_idle, 5.0, f"{node.node} is active")

    settings = simulator.client_settings(certificates)
    gossip = simulator.Gossip([fleet.servers[0].server_address])
    agent = simulator.SimulatedAgent(0, settings, simulator.ProcessCertificates(settings.tls), gossip)
    running = asyncio.create_task(agent.run())
    try:
        await asyncio.to_thread(run_real_agents)
    finally:
        print({node: recorder.of(node) for node in (*fleet.nodes, simulated)})
        running.cancel()
        await asyncio.wait([running])
    kinds = {node: {kind for each in recorder.of(node) for kind in each.sent} for node in ("whole", simulated)}
    assert kinds["whole"] >= {"Watch tokens", "Write batch", IDLE}
    assert kinds["whole"] - BY_CHANCE == kinds[simulated] - BY_CHANCE
