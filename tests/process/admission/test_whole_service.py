"""The example ``whole_service`` and its guide on a secure cluster, with the token of ``rostra grant -program service``."""

import signal
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import httpx
import pytest

from tests.support.ports import free_port
from tests.support.waiting import eventually

from ..harness.machines import Machine
from ..harness.program import Program, this_rostra
from ..harness.running import Running
from .granted import SecureCluster, secure_cluster

pytestmark = pytest.mark.process

ROOT = Path(__file__).parents[3]
EXAMPLE = ROOT / "examples" / "whole_service" / "orders.py"
SHOP = ROOT / "examples" / "two_services" / "shop.py"
GRANT = ("service", "-for", "orders")
SOON_S = 60.0
"""Longer than a lock delay."""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SecureCluster]:
    with secure_cluster(tmp_path_factory.mktemp("whole")) as started:
        yield started


def test_the_guide_shows_what_is_tested() -> None:
    guide = (ROOT / "docs" / "guides" / "use" / "python.md").read_text()
    assert f"rostra grant orders -program {' '.join(GRANT)}\n" in guide


def test_the_token_does_no_more_than_the_command_says(cluster: SecureCluster) -> None:
    api, server = cluster.client.api, cluster.servers[0]

    def status(token: str, method: str, path: str, body: object = None) -> int:
        return api.ask(method, f"/v1/{path}", body, headers={"X-Consul-Token": token}).status_code

    def destroy(token: str, node: Machine) -> int:
        session = api.put("/v1/session/create", {"Node": node.name, "Checks": []}).json()["ID"]
        return status(token, "PUT", f"session/destroy/{session}")

    token = cluster.grant(*GRANT, name="usual").token
    ask = partial(status, token)
    keys = {"orders/locks/a": [200, 200, 200], "orders/a": [200, 403, 403], "orders/locks2": [200, 403, 403]}
    for key, expected in (keys | dict.fromkeys(("orders", "orders2/a", "orders2/locks/a"), [403] * 3)).items():
        assert api.put(f"/v1/kv/{key}").is_success
        assert [ask(method, f"kv/{key}") for method in ("GET", "PUT", "DELETE")] == expected, key
    assert ask("DELETE", "kv/orders/?recurse") == 403

    assert api.put("/v1/agent/service/register", {"Name": "orders2", "Check": {"TTL": "1h"}}).is_success
    assert ask("PUT", "agent/service/register", {"Name": "orders2", "ID": "another"}) == 403
    assert ask("PUT", "agent/service/register", {"Name": "orders", "ID": "orders2"}) == 403
    for path in ("service/deregister/orders2", "service/maintenance/orders2?enable=true", "check/fail/service:orders2"):
        assert ask("PUT", f"agent/{path}") == 403, path
    assert ask("PUT", "catalog/deregister", {"Node": server.name}) == 403
    assert {ask("GET", path) for path in ("agent/self", "acl/tokens")} == {403}
    keyring = api.ask("GET", "/v1/operator/keyring", None, headers={"X-Consul-Token": token})
    assert keyring.is_error
    assert "denied" in keyring.text

    assert "destroy any session, which" in cluster.client.cli("grant", "-dry-run", "-program", *GRANT)
    assert destroy(token, server) == 200
    assert "any session of the nodes client-*," in cluster.client.cli("grant", "-dry-run", "-program", *GRANT, "-nodes=client-")
    narrow = cluster.grant(*GRANT, "-nodes=client-", name="narrow").token
    assert [destroy(narrow, node) for node in (cluster.client, server)] == [200, 403]
    assert [status(narrow, "PUT", "session/create", {"Node": node.name}) for node in (cluster.client, server)] == [200, 403]


def test_somebody_leads_again_after_both_agents_were_stopped(cluster: SecureCluster, tmp_path: Path) -> None:
    server, agents = cluster.servers[0], [cluster.client, cluster.add_client("client-2")]
    tokens = {"orders": cluster.grant(*GRANT, name="orders").token, "shop": cluster.grant("service", "-for=shop", name="shop").token}
    server.cli("kv", "put", "orders/currency", "CHF")
    ports = [free_port(), free_port()]

    def start(path: Path, agent: Machine, port: int) -> Running:
        variables = {"CONSUL_HTTP_ADDR": f"http://{agent.api.address}", "CONSUL_HTTP_TOKEN": tokens[path.stem]}
        uvicorn = Program([sys.executable, "-m", "uvicorn"], {**this_rostra().environment, **variables})
        process = Running(uvicorn, tmp_path, [f"{path.stem}:app", f"--app-dir={path.parent}", f"--host={agent.host}", f"--port={port}"])
        stack.callback(lambda: print(process.output))
        stack.callback(process.kill)
        return process

    def terms() -> list[int]:
        """How often each replica has begun to lead."""
        return [each.output.count("sends the invoices") for each in replicas]

    def quotes() -> set[str]:
        return {httpx.get(f"http://{agent.host}:{port}/quote", trust_env=False).text for agent, port in zip(agents, ports, strict=True)}

    def registered() -> int:
        return len(server.api.get("/v1/health/service/orders?passing").json())

    with ExitStack() as stack:
        start(SHOP, server, free_port())
        replicas = [start(EXAMPLE, agent, port) for agent, port in zip(agents, ports, strict=True)]
        eventually(lambda: registered() == 2 and sum(terms()) == 1, SOON_S, "both are registered, and one leads")
        eventually(lambda: quotes() == {'"tea for 3 CHF"'}, SOON_S, "both call the shop, and read the setting")

        first = terms().index(1)
        agents[first].stop(signal.SIGTERM)
        eventually(lambda: terms() == [1, 1], SOON_S, "the other one leads")
        agents[1 - first].stop(signal.SIGTERM)
        server.cli("kv", "put", "orders/currency", "NOK")
        for agent in agents:
            agent.start()
        eventually(lambda: sum(terms()) == 3 and registered() == 2, SOON_S, "somebody leads again")
        eventually(lambda: quotes() == {'"tea for 3 NOK"'}, SOON_S, "both have the new setting")
        eventually(lambda: all("the lock was lost" in each.output for each in replicas), SOON_S)

        leader = replicas[terms().index(2)]
        assert server.cli("kv", "get", "orders/locks/leader").strip().endswith(f"-{leader.pid}")
        leader.send(signal.SIGTERM)
        eventually(lambda: terms() == [2, 2], SOON_S, "the other one takes over")
        leader.wait(SOON_S)
        assert "Traceback" not in "".join(each.output for each in replicas)
