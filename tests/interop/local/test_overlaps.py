"""Changes that overlap with a sync or a read, on a real Consul 1.8.7 and on rostra."""

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import httpx
import pytest

from tests.process.harness.deployment import durable_agent
from tests.support.consul import running_consul
from tests.support.ports import Ports
from tests.support.waiting import eventually

pytestmark = [pytest.mark.interop("consul"), pytest.mark.process]

TTL = {"ttl": "1h"}


@pytest.fixture(params=["consul", "rostra"])
def client(request, tmp_path):
    (tmp_path / "files").mkdir()
    files = f"-config-dir={tmp_path}/files"
    with ExitStack() as stack:
        if request.param == "consul":
            ports = Ports.free()
            flags = ("-server", "-bootstrap", f"-data-dir={tmp_path}/consul", "-hcl=performance { raft_multiplier = 1 }")
            stack.enter_context(running_consul(*flags, files, node="n1", ports=ports))
            address = f"127.0.0.1:{ports.http}"
        else:
            rostra = durable_agent(tmp_path, files, node="n1")
            stack.callback(rostra.stop)
            rostra.start()
            address = rostra.http_address
        yield stack.enter_context(httpx.Client(base_url=f"http://{address}", timeout=60))


def read_during(client, path, change):
    """Returns the results that a watch of ``path`` gets while ``change`` runs."""
    results, index = [], 0
    with ThreadPoolExecutor(1) as pool:
        changing = pool.submit(change)
        while not changing.done():
            response = client.get(f"{path}&index={index}&wait=100ms").raise_for_status()
            index = response.headers["X-Consul-Index"]
            results += [response.json(), client.get(path).json()]
        changing.result()
    return results


def checks_of_web(client):
    return [check["Status"] for check in client.get("/v1/health/checks/web").json()]


def test_registering_again_restores_a_removed_instance_with_its_check(client):
    for port in (80, 80, 81):
        client.put("/v1/agent/service/register", json={"Name": "web", "Port": port, "Check": TTL}).raise_for_status()
        assert checks_of_web(client) == ["critical"]
        client.put("/v1/catalog/deregister", json={"Node": "n1", "ServiceID": "web"}).raise_for_status()


def test_no_critical_instance_passes_during_reloads(client, tmp_path):
    def reload():
        for count, checks in ((50, [TTL]), (0, [])):
            services = [{"name": "web", "id": f"web-{number}", "checks": checks} for number in range(count)]
            (tmp_path / "files" / "web.json").write_text(json.dumps({"services": services}))
            client.put("/v1/agent/reload").raise_for_status()
            eventually(lambda count=count: len(client.get("/v1/catalog/service/web").json()) == count, 60.0, "the catalog has the file")

    assert not any(read_during(client, "/v1/health/service/web?passing", reload))


def test_a_filtered_list_has_no_service_that_is_added_on_another_node(client):
    def register(zone):
        for number in range(100):
            node = {"Node": zone, "Address": "127.0.0.1", "NodeMeta": {"zone": zone}}
            client.put("/v1/catalog/register", json={**node, "Service": {"Service": f"{zone}-{number}"}}).raise_for_status()

    register("dmz")
    lists = read_during(client, "/v1/catalog/services?node-meta=zone:dmz", lambda: register("lan"))
    assert {len(each) for each in lists} == {100}
