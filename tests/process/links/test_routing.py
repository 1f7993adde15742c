"""Reads, DNS and failover across a link: while it works, during a partition, and after its end."""

import signal
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import grpc
import httpx
import pytest

from rostra.v1 import catalog_pb2, queries_pb2
from rostra.v1.catalog_pb2_grpc import CatalogServiceStub
from rostra.v1.queries_pb2_grpc import QueryServiceStub
from tests.process.deploy.previous import LAST, NoHistory, commit_of, prepared_version
from tests.process.harness.defaults import SOON_S
from tests.process.harness.http import index_of
from tests.process.harness.machines import Machine
from tests.support.waiting import eventually

from .clusters import RULES, WEB_ADDRESS, Pair

pytestmark = pytest.mark.ci

NAME = "far"
"""Differs from the provider's datacenter, so that responses must be rewritten."""
WEB = f"/v1/health/service/web?dc={NAME}"
WEB_NAME = f"web.service.{NAME}.consul"
READ_NODES = 'node_prefix "" { policy = "read" }'
READ_ALL = f'{READ_NODES} service_prefix "" {{ policy = "read" }}'


@pytest.fixture(scope="module")
def agent(pair: Pair) -> Machine:
    pair.provider.put("/v1/acl/policy", {"Name": "only-in-west", "Rules": RULES, "Datacenters": ["west"]})
    return pair.reader.client("desk")


@pytest.fixture
def client(pair: Pair, agent: Machine) -> Machine:
    """A client agent with a working link."""
    pair.network.heal()
    if pair.reader.links("outbound").get(NAME, {}).get("State") != "up":
        pair.link(NAME, policies=["only-in-west"])
    eventually(lambda: agent.api.get(WEB).is_success and agent.dns.addresses(WEB_NAME), SOON_S)
    return agent


@pytest.fixture
def channel(pair: Pair, client: Machine) -> Iterator[grpc.Channel]:
    with grpc.insecure_channel(f"{client.host}:{pair.reader.site.ports.grpc}") as channel:
        yield channel


def as_admin(pair: Pair) -> dict[str, Any]:
    return {"metadata": [("x-consul-token", pair.reader.site.token)], "timeout": SOON_S}


def get(machine: Machine, path: str, secret: str = "") -> httpx.Response:
    return machine.api.get(path, within_s=SOON_S, headers={"X-Consul-Token": secret} if secret else None)


def watch(pair: Pair, channel: grpc.Channel, service: str = "web") -> Any:
    request = catalog_pb2.WatchServiceInstancesRequest(header={"datacenter": NAME}, service=service)
    return CatalogServiceStub(channel).WatchServiceInstances(request, **as_admin(pair))


def create_query(pair: Pair, name: str, failover: dict[str, Any], service: str = "web", token: str = "") -> str:
    pair.reader.first.api.ask(
        "POST", "/v1/query", {"Name": name, "Token": token, "Service": {"Service": service, "Failover": failover}}
    ).raise_for_status()
    return f"/v1/query/{name}/execute"


def set_rules(pair: Pair, policy: str, rules: str) -> None:
    found = get(pair.reader.first, f"/v1/acl/policy/name/{policy}").json()
    pair.reader.put(f"/v1/acl/policy/{found['ID']}", {"Name": policy, "Rules": rules})


def test_reads_show_what_the_provider_shares_under_the_name_of_the_link(pair: Pair, client: Machine) -> None:
    assert get(pair.provider.first, "/v1/catalog/datacenters").json() == ["west"]
    for machine in (client, pair.reader.first):
        assert get(machine, "/v1/catalog/datacenters").json() == ["east", NAME]
        assert "host-1" in get(machine, f'/v1/catalog/nodes?dc={NAME}&filter=Datacenter=="{NAME}"').text
        for option in ("", "&stale", "&consistent", "&cached", "&near=_agent", "&near=s1"):
            assert [each["Node"]["Datacenter"] for each in get(machine, WEB + option).json()] == [NAME]
        assert list(get(machine, f"/v1/catalog/node/host-1?dc={NAME}").json()["Services"]) == ["web"]
        assert get(machine, f"/v1/health/service/billing?dc={NAME}").json() == []
        assert get(machine, f"/v1/status/leader?dc={NAME}").json()
        assert list(get(machine, "/v1/operator/usage?global").json()["Usage"]) == ["east"]
    assert str(client.dns.ask(WEB_NAME, "SRV").answer[0][0].target) == f"host-1.node.{NAME}.consul."
    assert client.dns.addresses(f"host-1.node.{NAME}.consul") == [WEB_ADDRESS]
    assert client.dns.code(f"billing.service.{NAME}.consul") == "NXDOMAIN"
    assert not client.dns.ask("10.2.0.192.in-addr.arpa", "PTR").answer


def test_everything_but_discovery_is_refused(client: Machine) -> None:
    for path in ("kv/serves", "session/list", "status/peers", "acl/token/self", "coordinate/nodes", "operator/raft/configuration"):
        for option in ("", "&stale", "&index=1&wait=1s"):
            response = get(client, f"/v1/{path}?dc={NAME}{option}")
            assert response.status_code == 403, f"{path}{option}: {response.text}"
    for path, body in (("kv/new", "value"), ("catalog/register", {"Node": "new", "Address": "192.0.2.1"}), ("session/create", {})):
        response = client.api.put(f"/v1/{path}?dc={NAME}", body)
        assert response.status_code == 403, f"{path}: {response.text}"


def test_blocking_queries_watches_and_cached_names_follow_the_provider(pair: Pair, client: Machine, channel: grpc.Channel) -> None:
    pair.provider.register("web-live", "live-1", "192.0.2.21")
    path, name = f"/v1/health/service/web-live?dc={NAME}", f"web-live.service.{NAME}.consul"
    index, changes = index_of(get(client, path)), watch(pair, channel, "web-live")
    assert "live-1" in str(next(changes))
    assert [client.dns.addresses(name) for _ in range(3)] == [["192.0.2.21"]] * 3
    with ThreadPoolExecutor() as pool:
        blocked = pool.submit(get, client, f"{path}&index={index}")
        pair.provider.register("web-live", "live-2", "192.0.2.22")
        assert len(blocked.result().json()) == 2
    assert "live-2" in str(next(changes))
    eventually(lambda: len(client.dns.addresses(name)) == 2, SOON_S)


def test_a_token_needs_to_read_all_nodes_and_services_also_while_it_blocks(pair: Pair, client: Machine) -> None:
    assert get(client, WEB, pair.provider.site.token).status_code == 403
    assert "node:read" in get(client, WEB, "anonymous").text
    secret = pair.reader.token("changing", RULES)
    assert "service:read" in get(client, WEB, secret).text
    set_rules(pair, "changing", READ_ALL)
    index = eventually(lambda: index_of(get(client, WEB, secret).raise_for_status()), SOON_S)
    with ThreadPoolExecutor() as pool:
        blocked = pool.submit(get, client, f"{WEB}&index={index}", secret)
        set_rules(pair, "changing", READ_NODES)
        assert (blocked.result().status_code, "service:read" in blocked.result().text) == (403, True)
    assert get(client, WEB).is_success


def test_a_query_fails_over_only_to_a_link_that_it_names(pair: Pair, client: Machine) -> None:
    assert not get(client, create_query(pair, "nearest", {"NearestN": 3})).json()["Nodes"]
    named = create_query(pair, "named", {"NearestN": 1, "Datacenters": [NAME]})
    found = get(client, named).json()
    assert (found["Datacenter"], found["Failovers"], found["Nodes"][0]["Node"]["Datacenter"]) == (NAME, 1, NAME)
    assert eventually(lambda: str(client.dns.ask("named.query.consul", "SRV").answer[0][0].target), SOON_S) == f"host-1.node.{NAME}.consul."
    narrow, wide = pair.reader.token("narrow", RULES), pair.reader.token("wide", READ_ALL)
    assert get(client, named, narrow).status_code == 403
    assert get(client, create_query(pair, "with-token", {"Datacenters": [NAME]}, token=wide), narrow).json()["Nodes"]


@pytest.mark.parametrize("datacenter", ["", NAME], ids=["failover", "direct"])
def test_the_pages_of_a_query_continue_across_the_link(pair: Pair, channel: grpc.Channel, datacenter: str) -> None:
    for number in range(8):
        service = {"ID": f"large-{number}", "Service": "web-large", "Meta": {f"key-{key}": "x" * 500 for key in range(60)}}
        pair.provider.put("/v1/catalog/register", {"Node": "large", "Address": "192.0.2.30", "Service": service})
    if datacenter:
        pair.provider.first.api.ask("POST", "/v1/query", {"Name": "large", "Service": {"Service": "web-large"}}).raise_for_status()
    else:
        create_query(pair, "large", {"Datacenters": [NAME]}, "web-large")
    request = queries_pb2.ExecuteQueryRequest(header={"datacenter": datacenter}, query="large", paged=True)
    first = QueryServiceStub(channel).ExecuteQuery(request, **as_admin(pair))
    request.after = first.next
    second = QueryServiceStub(channel).ExecuteQuery(request, **as_admin(pair))
    assert [each.service.id for each in (*first.instances, *second.instances)] == [f"large-{number}" for number in range(8)]
    assert (first.datacenter, second.datacenter, second.next) == (NAME, NAME, "")


def test_a_partition_keeps_cached_names_but_not_withdrawn_permissions_and_heals(pair: Pair, client: Machine) -> None:
    secret, query = pair.reader.token("during-cut", READ_ALL), create_query(pair, "cut", {"Datacenters": [NAME]})
    assert get(client, WEB, secret).is_success
    pair.network.cut()
    with ThreadPoolExecutor() as pool:
        for response in pool.map(lambda path: get(client, path), (WEB, f"/v1/internal/ui/services?dc={NAME}")):
            assert response.status_code == 500, response.text
    pair.wait_for_state("down", NAME)
    assert get(client, "/v1/catalog/datacenters").json() == ["east", NAME]
    assert client.dns.addresses(WEB_NAME) == [WEB_ADDRESS]
    assert client.dns.code(f"web-new.service.{NAME}.consul") == "SERVFAIL"
    assert not get(client, query).json()["Nodes"]
    stale = get(client, f"{WEB}&stale", secret)
    assert (len(stale.json()), stale.headers["X-Consul-KnownLeader"]) == (1, "false")

    set_rules(pair, "during-cut", READ_NODES)
    eventually(lambda: "service:read" in get(client, f"{WEB}&stale", secret).text, SOON_S)

    restarted = pair.reader.splits[0].catalog if pair.reader.splits else pair.reader.first
    restarted.stop(signal.SIGTERM).start(roles=("catalog",) if pair.reader.splits else ("agent",))
    pair.reader.serves()
    listed = eventually(lambda: get(client, "/v1/catalog/datacenters").json(), SOON_S, "the client has found its server again")
    assert listed == ["east", NAME]
    assert client.dns.addresses(WEB_NAME) == [WEB_ADDRESS]
    assert pair.reader.first.dns.code(f"web-new.service.{NAME}.consul") == "SERVFAIL"

    pair.provider.register("web-new", "new-1", "192.0.2.40")
    pair.network.heal()
    eventually(lambda: client.dns.addresses(f"web-new.service.{NAME}.consul") == ["192.0.2.40"], SOON_S)
    eventually(lambda: get(client, query).json()["Nodes"], SOON_S)
    pair.wait_for_state("up", NAME)


def test_a_revocation_ends_watches_stale_reads_and_cached_names(pair: Pair, client: Machine, channel: grpc.Channel) -> None:
    next(changes := watch(pair, channel))
    pair.provider.first.api.ask("DELETE", "/v1/links/inbound/east").raise_for_status()
    with pytest.raises(grpc.RpcError) as ended:
        list(changes)
    assert ended.value.code() is not grpc.StatusCode.DEADLINE_EXCEEDED
    eventually(lambda: "refused by its provider" in get(client, f"{WEB}&stale").text, SOON_S)
    assert client.dns.code(WEB_NAME) == "SERVFAIL"
    assert get(client, "/v1/catalog/datacenters").json() == ["east", NAME]
    pair.wait_for_state("refused", NAME)


def test_a_removal_during_a_partition_ends_the_name_its_views_and_its_metrics(pair: Pair, client: Machine) -> None:
    def has_metrics() -> bool:
        return f'datacenter="{NAME}"' in get(pair.reader.first, "/v1/agent/metrics?format=prometheus").text

    eventually(has_metrics, SOON_S)
    with ThreadPoolExecutor() as pool:
        blocked = pool.submit(get, client, f"{WEB}&stale&index={index_of(get(client, WEB))}")
        pair.network.cut()
        client.api.ask("DELETE", f"/v1/links/outbound/{NAME}").raise_for_status()
        assert blocked.result().text.startswith("No path to datacenter")
    for machine in (client, *pair.reader.servers):
        eventually(lambda machine=machine: machine.dns.code(WEB_NAME) == "NXDOMAIN", SOON_S)
        assert get(machine, "/v1/catalog/datacenters").json() == ["east"]
        assert get(machine, f"{WEB}&stale").text == "No path to datacenter"
    eventually(lambda: not has_metrics(), SOON_S)


@pytest.mark.usefixtures("client")
def test_a_client_of_the_last_release_uses_the_link_as_a_datacenter(pair: Pair, monkeypatch: pytest.MonkeyPatch) -> None:
    try:
        monkeypatch.setattr(pair.reader.site, "program", prepared_version(commit_of(LAST)))
    except NoHistory as error:
        pytest.skip(str(error))
    old = pair.reader.client("old")
    eventually(lambda: old.dns.addresses(WEB_NAME) == [WEB_ADDRESS], SOON_S)
    assert [each["Node"]["Datacenter"] for each in get(old, WEB).json()] == [NAME]
    assert get(old, WEB, pair.reader.token("at-old-client", RULES)).status_code == 403
