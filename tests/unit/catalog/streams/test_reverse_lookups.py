"""Reverse lookups find services in the server's address index."""

import asyncio

import pytest

from rostra.catalog.store.topic_walks import ENTRY_BATCH_SIZE
from rostra.common.model.catalog import Deregistration, Node, Registration, Service
from rostra.dns.core.answer import Answer
from rostra.dns.core.records import name_record
from rostra.dns.core.wire import Rcode, RRType, pack_name
from tests.support.virtual_time import in_virtual_time

from .dns_agent import hide
from .dns_client import dns_client

ADDRESS = "10.9.9.9"


def instance(name, address=ADDRESS, *, node="a", service_id=""):
    return Registration(Node(node, "10.0.0.1"), service=Service(service_id or name, name, address=address))


MANY = [instance(f"s{number}", f"10.8.{number // 100}.{number % 100}") for number in range(257)]


class Recursor:
    """Knows the addresses that end in 1."""

    def serves(self, client):
        return True

    async def complete(self, outside, shares):
        if outside.labels[0] != b"1":
            return Answer(Rcode.NXDOMAIN)
        return Answer(answer=(name_record(RRType.PTR, b"", pack_name((b"example",)), 0),))


@pytest.mark.ci
@pytest.mark.parametrize("location", ["server", "client"])
@in_virtual_time
async def test_a_lookup_is_one_request_with_any_number_of_services(location):
    async with dns_client(location) as client:
        await client.write(*MANY, instance("six", "[2001:DB8:0::04]:80"), instance("shadowed", "10.0.0.1"))
        responses = [await client.reverse(address) for address in ("10.8.2.56", "2001:db8::4", "10.0.0.1", ADDRESS)]
        assert responses == ["s256.service", "six.service", "a.node", "REFUSED"]
        assert client.requests() == ["NODES"] + ["ADDRESS"] * (3 if location == "client" else 0)


@pytest.mark.parametrize("location", [pytest.param("server", marks=pytest.mark.ci), "client"])
@in_virtual_time
async def test_answers_follow_changes_and_permissions(location):
    steps = (
        (instance("db", "10.9.9.8"), "REFUSED"),
        (instance("db"), "db.service"),
        (instance("mail", node="b"), "db.service mail.service"),
        (hide("db"), "mail.service"),
        (hide("B"), "db.service mail.service"),
        (Registration(Node("B", "10.0.0.2")), "db.service"),
        (instance("sql", service_id="db"), "sql.service"),
        (Deregistration("a"), "REFUSED"),
    )
    async with dns_client(location) as client:
        for command, expected in steps:
            await client.write(command)
            assert [await client.reverse(ADDRESS) for _ in range(3)] == [expected] * 3, command


@pytest.mark.ci
@in_virtual_time
async def test_an_address_may_have_very_many_instances():
    async with dns_client() as client:
        await client.write(*(instance(f"s{number % 2}", service_id=str(number)) for number in range(ENTRY_BATCH_SIZE + 1)))
        assert await client.reverse(ADDRESS) == "s0.service s1.service"


@pytest.mark.ci
@in_virtual_time
async def test_unknown_addresses_leave_nothing_at_the_server_and_a_repeated_one_is_answered_locally():
    async with dns_client() as client:
        assert set(await asyncio.gather(*(client.reverse(f"10.7.0.{number}") for number in range(200)))) == {"REFUSED"}
        assert (client.subscribed, len(client.role.driver.publications.kept_responses)) == ({"NODES"}, 0)
        client.requests()
        for number in range(10):
            assert await client.reverse(ADDRESS) == "REFUSED"
            await client.write(MANY[number])
        assert client.requests() == ["ADDRESS"] * 3


@pytest.mark.ci
@pytest.mark.parametrize("after_failover", [False, True])
@in_virtual_time
async def test_in_an_outage_unchanged_and_external_addresses_resolve_and_none_is_denied(after_failover):
    addresses = (ADDRESS, "192.0.2.1", "10.9.9.8", "192.0.2.2")
    async with dns_client(recursion=Recursor()) as client:
        await client.write(instance("db"), instance("mail", "10.9.9.8"))
        assert [await client.reverse(each) for each in addresses] == ["db.service", "example.", "mail.service", "NXDOMAIN"]
        await client.write(instance("mail", "10.9.9.7"))
        if after_failover:
            await client.reconnect()
        await client.cut()
        assert [await client.reverse(each) for each in addresses] == ["db.service", "example.", "SERVFAIL", "SERVFAIL"]
