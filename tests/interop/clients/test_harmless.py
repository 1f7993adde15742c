"""Real clients meet the differences from Consul that are meant to be harmless: py-consul, Consul's commands, dnspython and dig."""

import subprocess
from contextlib import contextmanager

import consul
import dns.nameserver
import dns.resolver
import pytest

from tests.support.waiting import eventually

from ...process.harness.deployment import core_and_edge, dev_agent, dev_consul

pytestmark = pytest.mark.process


@contextmanager
def started(deployment):
    try:
        deployment.start()
        yield deployment
    finally:
        deployment.kill()


@pytest.fixture(scope="module")
def agents(require, tmp_path_factory):
    require("consul", "dig")
    with started(dev_agent(tmp_path_factory.mktemp("rostra"))) as ours, dev_consul(tmp_path_factory.mktemp("consul")) as theirs:
        yield {"rostra": ours, "consul": theirs}


@pytest.fixture(params=["rostra", "consul"])
def agent(agents, request):
    return agents[request.param]


def client_of(agent):
    host, port = agent.http_address.split(":")
    return consul.Consul(host, int(port))


def command(agent, *words):
    return ["env", f"CONSUL_HTTP_ADDR={agent.http_address}", "consul", *words]


def run(*words):
    return subprocess.run(words, capture_output=True, text=True, timeout=60, check=False)


def dig(agent, *words):
    return run("dig", f"@{agent.dns.host}", "-p", str(agent.dns.port), *words).stdout


def follow(read, change, is_seen):
    """Makes the change, and then considers only answers with a higher index, as a watch does."""
    index, value = read()
    assert not is_seen(value)
    change()
    while not is_seen(value):
        before = int(index)
        index, value = read(index=index, wait="30s")
        assert int(index) > before


def test_a_mistake_is_an_error_for_the_client(agent, tmp_path):
    with pytest.raises(consul.ConsulException, match="Must provide service name"):
        client_of(agent).catalog.register("senseless", "127.0.0.9", service={"ID": "nameless"})
    corrupt = tmp_path / "damaged"
    corrupt.write_text("no snapshot")
    for words in (("catalog", "nodes", "-filter=Node =="), ("snapshot", "restore", str(corrupt))):
        done = run(*command(agent, *words))
        assert done.returncode == 1
        assert "Unexpected response code" in done.stderr


def test_a_request_that_was_not_done_can_be_repeated(require, tmp_path):
    require("consul")
    with started(core_and_edge(tmp_path)) as ours:
        client_of(ours).kv.put("colour", "red")
        ours.running["core"].kill()
        read = command(ours, "kv", "get", "colour")
        eventually(lambda: "code: 500" in run(*read).stderr, 60, "Go's client has the code on which it retries")
        ours.bring_back("core")
        eventually(lambda: run(*read).stdout == "red\n", 60, "the same request succeeds")


def test_narrow_watches_see_each_change_of_their_answer(agent):
    client = client_of(agent)

    def register(port, *tags):
        return lambda: client.agent.service.register("web", port=port, tags=list(tags), check=consul.Check.ttl("10m"))

    def catalog(**options):
        return client.catalog.service("web", **options)

    def health(**narrow):
        return lambda **options: client.health.service("web", **narrow, **options)

    follow(catalog, register(1), bool)
    follow(catalog, register(2), lambda found: found[0]["ServicePort"] == 2)
    follow(health(tag="blue"), register(2, "blue"), bool)
    follow(health(passing=True), lambda: client.agent.check.ttl_pass("service:web"), bool)
    follow(health(passing=True), lambda: client.agent.check.ttl_fail("service:web"), lambda found: not found)
    follow(catalog, lambda: client.agent.service.deregister("web"), lambda found: not found)


def test_the_list_of_all_checks_signals_a_moved_instance(agent):
    """Fabio reads in this way: ../stack/test_fabio.py."""
    client = client_of(agent)

    def register(port):
        client.agent.service.register("moved", port=port, check={"TTL": "10m", "Status": "passing"})

    def ports(**options):
        index, _ = client.health.state("any", **options)
        return index, [each["ServicePort"] for each in client.catalog.service("moved")[1]]

    follow(ports, lambda: register(1), lambda found: found == [1])
    follow(ports, lambda: register(2), lambda found: found == [2])


def test_a_check_of_an_ipv4_address_in_brackets_passes(agent):
    client = client_of(agent)
    host, port = agent.http_address.split(":")
    client.agent.service.register("brackets", check=consul.Check.http(f"http://[{host}]:{port}/v1/status/leader", "1s"))
    eventually(lambda: client.health.service("brackets", passing=True)[1], 30, "the check passes")


def test_a_watch_of_coordinates_sees_an_update(agent):
    client = client_of(agent)
    client.catalog.register("far", "127.0.0.9")
    update = {"Node": "far", "Coord": {"Vec": [0.1] * 8, "Error": 1, "Adjustment": 0, "Height": 0.1}}
    follow(
        client.coordinate.nodes,
        lambda: agent.api.put("/v1/coordinate/update", update).raise_for_status(),
        lambda found: any(each["Node"] == "far" for each in found),
    )


@pytest.mark.parametrize(("first", "second", "address"), [("rostra", "consul", "127.0.7.1"), ("consul", "rostra", "127.0.7.2")])
def test_a_resolver_asks_the_next_server_for_an_unknown_address(agents, first, second, address):
    client_of(agents[second]).catalog.register("known", address)
    resolver = dns.resolver.Resolver(configure=False)
    resolver.nameservers = [dns.nameserver.Do53Nameserver(agents[name].dns.host, agents[name].dns.port) for name in (first, second)]
    eventually(lambda: dig(agents[second], "+short", "-x", address), 30, "the second server knows the address")
    assert str(resolver.resolve_address(address, lifetime=30)[0]) == "known.node.dc1.consul."


def test_dig_falls_back_from_a_later_edns_version(agent):
    eventually(lambda: "127.0.0." in dig(agent, "+edns=1", "+short", "solo.node.consul").splitlines()[-1], 30, "dig has the address")


def test_no_secondary_can_use_the_serial(agent):
    assert "hostmaster" in dig(agent, "+short", "consul", "SOA")
    assert "Transfer failed" in dig(agent, "consul", "AXFR")
