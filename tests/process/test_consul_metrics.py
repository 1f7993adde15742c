"""The metrics that alerts use, under Consul's names: at the HTTP API of a node whose roles run apart, and at statsd."""

import math
import signal
import socket
from pathlib import Path

import pytest
from prometheus_client.parser import text_string_to_metric_families

from tests.support.waiting import eventually

from .harness.deployment import HOST, Deployment, dev_agent, six_processes

pytestmark = pytest.mark.process


def series(node: Deployment) -> dict[tuple[str, str], float]:
    """The sums by name and process, or role. Quantiles are left out."""
    families = list(text_string_to_metric_families(node.api.get("/v1/agent/metrics?format=prometheus").text))
    assert len({family.name for family in families}) == len(families), "Prometheus refuses a family that comes twice"
    found: dict[tuple[str, str], float] = {}
    for sample in (sample for family in families for sample in family.samples if "quantile" not in sample.labels):
        key = sample.name, sample.labels.get("process") or sample.labels.get("role", "")
        found[key] = found.get(key, 0.0) + sample.value
    return found


def test_the_gateway_shows_the_metrics_of_all_processes_and_no_old_value(tmp_path: Path) -> None:
    node = six_processes(tmp_path)
    try:
        node.start()
        for number in range(3):
            node.api.put(f"/v1/kv/{number}", "a").raise_for_status()
        node.api.put("/v1/txn", [{"KV": {"Verb": "delete", "Key": "0"}}]).raise_for_status()
        for name in ("a", "b"):
            node.api.register(name, "10.0.0.1", Service={"Service": "web"})
        eventually(lambda: series(node)["consul_autopilot_healthy", "catalog"] == 1, 20.0, "the leader knows that it is healthy")
        before = series(node)
        of_catalog = {"kvs_apply_count": 3, "txn_apply_count": 1, "state_kv_entries": 2, "state_nodes": 3, "state_services": 2,
                      "state_service_instances": 3, "members_servers": 1, "members_clients": 0}  # fmt: skip
        assert {name: before[f"consul_{name}", "catalog"] for name in of_catalog} == of_catalog
        assert before["consul_server_isLeader", "consensus"] == before["consul_serf_member_join", "gossip"] / 2 == 1
        assert before["consul_client_rpc", ""] >= 6
        assert (
            0
            < before["consul_raft_thread_main_saturation_sum", "consensus"]
            < before["consul_raft_thread_main_saturation_count", "consensus"]
        )
        samples = node.api.get("/v1/agent/metrics").json()["Samples"]
        (timer,) = (each for each in samples if (each["Name"], each["Labels"]) == ("consul.kvs.apply", {"process": "catalog"}))
        assert 0 < timer["Min"] <= timer["Mean"] <= timer["Max"]
        assert 0 < timer["Stddev"] <= timer["Max"] - timer["Min"]
        by_name = {each["Name"]: each for each in samples if each["Labels"] == {"process": "catalog"}}
        assert by_name["rostra.catalog.apply_batch_seconds"]["Count"] >= 6
        assert by_name["rostra.catalog.apply_batch_seconds"]["Sum"] > 0
        lines = node.api.get("/v1/agent/metrics?format=prometheus").text.splitlines()
        assert any(line.startswith('rostra_catalog_apply_batch_seconds_bucket{le="+Inf",process="catalog"}') for line in lines)
        headings = [line for line in lines if line.startswith("# TYPE")]
        assert len(headings) == len(set(headings))

        node.running["consensus"].kill()
        eventually(lambda: math.isnan(series(node)["consul_autopilot_healthy", "catalog"]), 20.0, "the health is unknown")
        assert "consul.autopilot.healthy" not in {each["Name"] for each in node.api.get("/v1/agent/metrics").json()["Gauges"]}
        for request in (lambda: node.api.put("/v1/kv/a", "b"), lambda: node.api.get("/v1/kv/a"), lambda: node.api.get("/v1/catalog/nodes")):
            failed = series(node)["consul_client_rpc_failed", ""]
            eventually(lambda: request().status_code == 500, 20.0, "the request fails")  # noqa: B023
            assert series(node)["consul_client_rpc_failed", ""] > failed
        after = series(node)
        assert (after["consul_role_up", "consensus"], after["consul_role_up", "catalog"]) == (0, 1)
        assert ("consul_server_isLeader", "consensus") not in after
    finally:
        node.stop()


def test_an_agent_sends_to_both_servers_by_the_filter_of_its_last_reload(tmp_path: Path) -> None:
    with socket.socket(type=socket.SOCK_DGRAM) as statsd, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as dogstatsd:
        statsd.bind((HOST, 0))
        dogstatsd.bind(str(tmp_path / "d"))
        servers = f'statsd_address = "{HOST}:{statsd.getsockname()[1]}" dogstatsd_addr = "unix://{tmp_path}/d" dogstatsd_tags = ["a:b"]'
        (file := tmp_path / "a.hcl").write_text(f'telemetry {{ {servers} metrics_prefix = "shop" filter_default = false }}')
        agent = dev_agent(tmp_path, f"-config-file={file}")
        try:
            agent.start()
            rules = 'prefix_filter = ["+shop.client", "+shop.state.nodes"] }\nlimits { rpc_rate = 0.001 rpc_max_burst = 1 }'
            file.write_text(file.read_text().replace("}", rules))
            agent.cli("reload")
            assert [agent.api.put("/v1/kv/a", "b").status_code for _ in range(3)] == [200, 429, 429]
            assert series(agent)["shop_client_rpc_exceeded", ""] == series(agent)["consul_client_rpc_exceeded", ""] == 2
            agent.only.send(signal.SIGTERM)
            assert agent.only.wait() == 0
        finally:
            agent.stop()
        plain, tagged = (each.recv(2000, socket.MSG_DONTWAIT).decode().split() for each in (statsd, dogstatsd))
    assert f"shop.{socket.gethostname()}.state.nodes.dc1:1.000000|g" in plain
    assert "shop.state.nodes:1.000000|g|#a:b,datacenter:dc1" in tagged
    assert all(line.startswith(("shop.client.", "shop.state.nodes")) for line in tagged)
