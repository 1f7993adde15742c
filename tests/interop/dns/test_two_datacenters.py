"""Every form of name, with every form of address, across two datacenters: rostra with Consul's quirks answers as Consul does."""

import json
import sys
from contextlib import ExitStack
from itertools import product
from pathlib import Path

import dns.message
import dns.query
import dns.rcode
import dns.resolver
import pytest

from tests.support.consul import running_consul
from tests.support.waiting import eventually

from .conftest import ALL_QUIRKS, HOST, Agent

pytestmark = [pytest.mark.ci, pytest.mark.interop("consul")]

DATACENTER_SUFFIXES = ("", ".east", ".west", ".nowhere")
TARGETS = ("db.service", "blue.db.service", "db.node", "db.query", "missing.service", "hop.service", "c0000207.addr")
ADDRESSES = (
    "",
    "192.0.2.{}",
    "2001:db8::{}",
    "db{}.example.com",
    *(f"{name}{suffix}.consul" for name, suffix in product(TARGETS, DATACENTER_SUFFIXES)),
)
NAMES = ("s{}.service", "blue.s{}.service", "_s{}._tcp.service", "_s{}._blue", "s{}.query", "n{}.node", "on-n{}.service", "far{}.query")


def fill(agent, number, *, is_west):
    def register(node, node_address, service, address=""):
        instance = {"Service": service, "Address": address, "Port": 80, "Tags": ["blue"]}
        agent.register({"Node": node, "Address": node_address, "Service": instance})

    own = f"198.51.100.{number}"
    register("db", own, "db")
    register("db", own, "hop", "db.service.consul" if is_west else "db.service.west.consul")
    agent.create_query({"Name": "db", "Service": {"Service": "db"}})
    for index, pattern in enumerate(ADDRESSES):
        address = pattern.format(number)
        register("db", own, f"s{index}", address)
        register(f"n{index}", address or own, f"on-n{index}")
        if is_west:
            register("db", own, f"far{index}", address)
        for name in (f"s{index}", f"far{index}"):
            agent.create_query({"Name": name, "Service": {"Service": name, "Failover": {"Datacenters": ["west"]}}})


def federation(stack, program, *flags):
    """Returns the DNS port of the agent in east."""

    def start(name, *more):
        return stack.enter_context(running_consul("-dev", f"-datacenter={name}", *flags, *more, node=name, program=[program]))

    west = start("west")
    east = start("east", f"-retry-join-wan={HOST}:{west.ports.serf_wan}")
    for number, each in enumerate((east, west), 1):
        fill(Agent(each.ports.http, each.ports.dns), number, is_west=each is west)
    eventually(lambda: ask(east.ports.dns, "db.service.west.consul", "A")[1], 60, "east reaches west")
    return east.ports.dns


@pytest.fixture(scope="module")
def ports(require, tmp_path_factory):
    require("consul")
    file = tmp_path_factory.mktemp("agents") / "quirks.json"
    file.write_text(json.dumps({"dns_config": ALL_QUIRKS}))
    with ExitStack() as stack:
        yield federation(stack, "consul"), federation(stack, str(Path(sys.executable).with_name("rostra")), f"-config-file={file}")


def ask(port, name, qtype):
    response = dns.query.tcp(dns.message.make_query(name, qtype), HOST, port=port, timeout=60)
    return dns.rcode.to_text(response.rcode()), sorted(map(str, response.answer)), sorted(map(str, response.additional))


def types_for(pattern):
    """Consul knows the short form of RFC 2782 only for SRV, and looks up no node for that type."""
    return {"_s{}._blue": ["SRV"], "n{}.node": ["A", "AAAA"]}.get(pattern, ["A", "AAAA", "SRV"])


@pytest.mark.parametrize("address", ADDRESSES)
def test_answers_are_those_of_consul_except_for_the_documented_differences(ports, address):
    consul, rostra = ports
    for pattern, suffix in product(NAMES, DATACENTER_SUFFIXES):
        name = f"{pattern.format(ADDRESSES.index(address))}{suffix}.consul"
        for qtype in types_for(pattern):
            code, answer, additional = ask(consul, name, qtype)
            if answer and qtype != "SRV" and address.endswith(".consul"):
                code = ask(consul, address, qtype)[0]  # the code is that of the target
            if address.startswith("hop."):
                additional = [each for each in additional if each.startswith(address)]  # an alias as an SRV target is not followed
            assert ask(rostra, name, qtype) == (code, answer, additional), f"{name} {qtype}"


def test_a_resolver_finds_no_address_behind_a_dangling_alias(ports):
    for port in ports:
        resolver = dns.resolver.Resolver(configure=False)
        resolver.port, resolver.nameservers, resolver.lifetime = port, [HOST], 60
        assert resolver.resolve(f"s{ADDRESSES.index('db.service.consul')}.service.consul")[0].address == "198.51.100.1"
        with pytest.raises((dns.resolver.NoAnswer, dns.resolver.NXDOMAIN)):
            resolver.resolve(f"s{ADDRESSES.index('missing.service.consul')}.service.consul")
