"""A real Prometheus, set up by the guide, scrapes real agents: the queries of the dashboard and of the rules fit their metrics.

One node runs as six processes with -init and HTTPS. Another one, in a job of its own, keeps its log on etcd.
"""

import math
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx
import pytest
import yaml

from tests.process.harness.deployment import HOST, Deployment, durable_agent, six_processes
from tests.process.harness.etcd import Etcd, started
from tests.process.harness.http import PLAIN
from tests.process.harness.program import Program
from tests.process.harness.running import Running
from tests.support.ports import free_port
from tests.support.waiting import eventually

from .shipped import ALERTS, DASHBOARD, RULES, first_block

pytestmark = [pytest.mark.process, pytest.mark.interop("prometheus", "etcd", "etcdctl", "curl")]

TOKEN = "5d1b7f0e-6a52-4c0b-9d55-0f6f3c2a7e11"
JOB, ON_ETCD = "rostra-dc1", "rostra-etcd"
SOON_S = 60.0


@dataclass
class Scraped:
    node: Deployment
    address: str

    def get(self, path: str, **parameters: str) -> Any:
        return httpx.get(f"http://{self.address}/api/v1/{path}", params=parameters, **PLAIN).raise_for_status().json()["data"]

    def values(self, query: str) -> list[float]:
        """The results that are numbers."""
        found = (float(each["value"][1]) for each in self.get("query", query=query)["result"])
        return [value for value in found if not math.isnan(value)]

    def alerts(self) -> set[str]:
        """The alerts of the six processes whose condition holds now."""
        results = {alert: self.get("query", query=rule["expr"])["result"] for alert, rule in RULES.items()}
        return {alert for alert, found in results.items() if any(each["metric"].get("job") != ON_ETCD for each in found)}


def secure_node(directory: Path, port: int) -> Deployment:
    """Begins a secure cluster, with the guide's settings."""
    https = first_block("hcl").replace("0.0.0.0", HOST).replace("8501", str(port))
    acl = f'acl {{ tokens {{ initial_management = "{TOKEN}" }} }}'
    shared = ("-server", "-init", f"-admission-port={free_port(HOST)}", f"-hcl={https}", f"-hcl={acl}", f"-backup-to={directory}/backups")
    return six_processes(directory / "six", *shared, token=TOKEN)


def configuration(port: int, on_etcd: Deployment) -> str:
    """The guide's, with other targets and a shorter interval."""
    found = yaml.safe_load(first_block("yaml"))
    found["global"]["scrape_interval"] = "3s"
    found["scrape_configs"][0]["static_configs"] = [{"targets": [f"{HOST}:{port}"]}]
    found["scrape_configs"].append({"job_name": ON_ETCD, "static_configs": [{"targets": [f"{HOST}:{on_etcd.metrics_ports['agent']}"]}]})
    return yaml.safe_dump(found)


@pytest.fixture(scope="module")
def scraped(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Scraped]:
    directory, port, address = tmp_path_factory.mktemp("monitoring"), free_port(HOST), f"{HOST}:{free_port(HOST)}"
    with ExitStack() as stack:
        etcd = stack.enter_context(started(Etcd(directory, 1)))
        node = secure_node(directory, port)
        on_etcd = durable_agent(directory / "on-etcd", "-consensus-engine=etcd", f"-etcd-endpoint={etcd.endpoints[0]}")
        for each in (node, on_etcd):
            stack.callback(each.stop)
            each.start()
        path = os.pathsep.join([str(Path(sys.executable).parent), os.defpath])
        environment = {"PATH": path, "CONSUL_HTTP_ADDR": f"http://{node.http_address}", "CONSUL_HTTP_TOKEN": TOKEN}
        subprocess.run(
            ["bash", "-eo", "pipefail", "-c", first_block("sh")], cwd=directory, env=environment, capture_output=True, check=True
        )
        shutil.copy(ALERTS, directory)
        (directory / "prometheus.yml").write_text(configuration(port, on_etcd))
        flags = [f"--config.file={directory}/prometheus.yml", f"--storage.tsdb.path={directory}/series", f"--web.listen-address={address}"]
        prometheus = Running(Program(["prometheus"]), directory / "prometheus", flags)
        stack.callback(prometheus.kill)
        found = Scraped(node, address)
        try:
            eventually(lambda: found.values("up") == [1, 1], SOON_S, "both targets are up")
        except AssertionError as error:
            raise AssertionError(f"{error}\n{prometheus.output}\n{node.output}") from None
        yield found


def test_every_query_of_the_dashboard_gives_data(scraped: Scraped) -> None:
    queries = [target["expr"] for panel in DASHBOARD["panels"] for target in panel["targets"]]
    queries = [each.replace("$job", ON_ETCD if "etcd" in each else JOB).replace("$__rate_interval", "1m") for each in queries]

    def all_give_data() -> bool:
        scraped.node.api.put("/v1/kv/a", "b")
        scraped.node.api.register("other", "10.0.0.1")
        assert [query for query in queries if not scraped.values(query)] == []
        return True

    eventually(all_give_data, SOON_S, "every query gives data")


def test_every_metric_of_the_rules_exists(scraped: Scraped) -> None:
    """A counter with labels has no series before its first event, so its description counts too."""
    named = {name for rule in RULES.values() for name in re.findall(r"\b(?:rostra|consul)_\w+", rule["expr"])}

    def all_exist() -> bool:
        assert named - {*scraped.get("label/__name__/values"), *scraped.get("metadata")} == set()
        return True

    eventually(all_exist, SOON_S, "every metric exists")
    assert [rule["name"] for group in scraped.get("rules")["groups"] for rule in group["rules"]] == list(RULES)


@pytest.mark.parametrize("name", ["billing", 'a "b" \\n\n{c}\r\t#é'])
def test_the_rules_name_a_service_that_is_down_but_not_one_in_maintenance(scraped: Scraped, name: str) -> None:
    def shows(status: str, *alerts: str) -> None:
        def is_so() -> bool:
            found = scraped.get("query", query=f'rostra_service_instances{{status="{status}"}} == 1')["result"]
            assert (name in {each["metric"]["service"] for each in found}) == bool(status)
            assert scraped.alerts() & {"RostraServiceDown", "RostraChecksCritical", "RostraServicesUnknown"} == set(alerts)
            down = scraped.get("query", query=RULES["RostraServiceDown"]["expr"])["result"]
            return [each["metric"]["service"] for each in down] == [name] * bool(alerts)

        eventually(is_so, SOON_S, f"{status}: {alerts}")

    def register(status: str) -> None:
        api.register("host", "10.0.0.2", Service={"ID": "a", "Service": name}, Check={"Name": "a", "ServiceID": "a", "Status": status})

    api = scraped.node.api
    register("passing")
    shows("passing")
    api.deregister("host")
    shows("", "RostraServiceDown")
    register("critical")
    shows("critical", "RostraServiceDown", "RostraChecksCritical")
    api.register("host", "10.0.0.2", Check={"Name": "_node_maintenance", "Status": "critical"})
    shows("maintenance")
    api.deregister("host")
    shows("")


def test_the_rules_see_a_critical_check_and_a_dead_process(scraped: Scraped) -> None:
    of_the_machine = {
        "RostraDiskLow",
        "RostraWritesSlow",
        "RostraOverloaded",
        "RostraRequestsFail",
        "RostraDnsFails",
        "RostraLeaderChanges",
    }

    def are(*expected: str) -> bool:
        assert scraped.alerts() - of_the_machine == set(expected)
        return True

    eventually(lambda: are("RostraNoServerMayFail"), SOON_S, "one server is all that is wrong")
    scraped.node.api.put("/v1/agent/check/register", {"Name": "late", "TTL": "1h"}).raise_for_status()
    # The check is the node's, so it also fails the only instance of the service "consul".
    eventually(lambda: are("RostraNoServerMayFail", "RostraChecksCritical", "RostraServiceDown"), SOON_S, "the check is seen")
    scraped.node.running["consensus"].kill()
    eventually(lambda: scraped.alerts() >= {"RostraProcessDown", "RostraNoLeader"}, SOON_S, "the dead process is seen")
