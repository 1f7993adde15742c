"""Names of others: forwarded for those who may, by resolvers that may fail."""

import asyncio
import logging
import os
import socket
import subprocess
import sys
from collections.abc import Awaitable, Callable

import dns.asyncquery
import dns.flags
import dns.message
import dns.rcode
import dns.rrset
import pytest

from rostra.dns.core.settings import DnsSettings
from rostra.dns.recursion import make_recursion
from rostra.errors import ConfigError

from .conftest import HOST, Running
from .exchanges import LIMIT_S, ask, frame, read_frame, small_catalog
from .support import Catalog, lines, make_instance
from .upstream import resolver

type Start = Callable[..., Awaitable[Running]]


def catalog_with_alias() -> Catalog:
    catalog = Catalog()
    catalog.add(make_instance(catalog.node("n1"), "ext", address="www.example.org"))
    return catalog


async def test_names_of_others_are_forwarded_and_denials_too(start: Start) -> None:
    async with resolver() as upstream:
        running = await start(Catalog(), recursors=(upstream.address,))
        response = await ask(running, "www.example.org")
        assert lines(response.answer) == ["www.example.org. A 192.0.2.7"]
        assert response.flags & dns.flags.RA
        assert not response.flags & dns.flags.AA
        assert (await ask(running, "nobody.example.org")).rcode() == dns.rcode.NXDOMAIN


async def test_an_alias_that_leads_outside_is_followed(start: Start) -> None:
    async with resolver() as upstream:
        running = await start(catalog_with_alias(), recursors=(upstream.address,))
        response = await ask(running, "ext.service.consul")
        assert lines(response.answer) == ["ext.service.consul. CNAME www.example.org.", "www.example.org. A 192.0.2.7"]


async def test_our_own_names_are_never_forwarded(start: Start) -> None:
    async with resolver() as upstream:
        running = await start(Catalog(), recursors=(upstream.address,))
        assert (await ask(running, "nobody.service.consul")).rcode() == dns.rcode.NXDOMAIN
        assert upstream.asked == 0


@pytest.mark.ci
async def test_a_recursor_that_is_silent_is_passed_over_and_all_silent_is_servfail(start: Start) -> None:
    async with resolver(dead=True) as dead, resolver() as alive:
        running = await start(Catalog(), recursors=(dead.address, alive.address), recursor_timeout_s=0.4)
        assert lines((await ask(running, "www.example.org")).answer) == ["www.example.org. A 192.0.2.7"]
        assert dead.asked == 2, "with EDNS and without"
        alone = await start(Catalog(), recursors=(dead.address,), recursor_timeout_s=0.4)
        response = await ask(alone, "www.example.org")
        assert response.rcode() == dns.rcode.SERVFAIL
        assert [option.to_text() for option in response.options] == ["EDE 22 (No Reachable Authority): no recursor responded"]


async def test_the_wait_for_a_silent_recursor_ends(start: Start) -> None:
    async with resolver(dead=True) as dead:
        running = await start(Catalog(), recursors=(dead.address,), recursor_timeout_s=0.02)
        assert (await ask(running, "www.example.org")).rcode() == dns.rcode.SERVFAIL


async def test_an_answer_that_breaks_us_is_that_questions_failure_only(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    async with resolver() as upstream:
        running = await start(catalog_with_alias(), recursors=(upstream.address,))

        def broken(*_: object) -> object:
            raise ZeroDivisionError

        monkeypatch.setattr("rostra.dns.recursor._merged", broken)
        assert (await ask(running, "www.example.org")).rcode() == dns.rcode.SERVFAIL
        assert not running.task.done()
        assert (await ask(running, "n1.node.consul")).answer


async def test_at_random_every_recursor_is_tried_first_at_times(start: Start) -> None:
    async with resolver() as one, resolver() as other:
        running = await start(Catalog(), recursors=(one.address, other.address), recursor_strategy="random")
        for _ in range(20):
            await ask(running, "www.example.org")
        assert one.asked
        assert other.asked


async def test_who_may_not_have_recursion_is_refused_and_not_offered_it(start: Start) -> None:
    async with resolver() as upstream:
        running = await start(Catalog(), recursors=(upstream.address,), allow_recursion=("127.9.0.0/16",))
        response = await ask(running, "www.example.org")
        assert response.rcode() == dns.rcode.REFUSED
        assert not response.flags & dns.flags.RA
        assert upstream.asked == 0


@pytest.mark.ci
def test_without_recursors_their_library_is_not_loaded() -> None:
    program = "import sys, rostra.dns.role; sys.exit('dns.message' in sys.modules)"
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(path for path in sys.path if path)}
    subprocess.run([sys.executable, "-c", program], check=True, env=environment, timeout=120)


def test_recursion_is_for_private_networks_only_by_default() -> None:
    recursion = make_recursion(DnsSettings(recursors=("192.0.2.1", "[2001:db8::1]:5353", "2001:db8::2")), source=None)
    for client, may in (
        ("10.1.2.3", True),
        ("::1", True),
        ("fe80::1%eth0", True),
        ("::ffff:192.168.0.1", True),
        ("8.8.8.8", False),
        ("2001:db8::9", False),
    ):
        assert recursion.serves(client) is may
    assert not make_recursion(DnsSettings(), source=None).serves("127.0.0.1")


@pytest.mark.parametrize("server", ["resolver.example.org", "10.0.0.1:0", "10.0.0.1:x", "10.0.0.1:70000", ""])
def test_a_recursor_that_is_no_address_is_refused_by_name(server: str) -> None:
    with pytest.raises(ConfigError, match="recursors"):
        make_recursion(DnsSettings(recursors=(server,)), source=None)


@pytest.mark.parametrize("host", ["127.0.0.1", "0:0::0001"])
async def test_a_closed_port_costs_no_timeout(start, host):
    try:
        async with resolver(host=host):
            pass
    except OSError:
        pytest.skip("this machine has no IPv6")
    async with resolver(host=host) as alive:
        async with resolver(host=host) as stopped:
            recursors = tuple(f"[{host}]:{each.address.rpartition(':')[2]}" for each in (stopped, alive))
        running = await start(Catalog(), recursors=recursors, recursor_timeout_s=10 * LIMIT_S)
        assert lines((await ask(running, "www.example.org")).answer) == ["www.example.org. A 192.0.2.7"]
    assert (await ask(running, "www.example.org")).rcode() == dns.rcode.SERVFAIL


HOSTS = [f"h{number}.a-long-name-of-a-content-delivery-network.in-a-long-region.example.net." for number in range(40)]
CHAIN = [(owner, "CNAME", target) for owner, target in zip(["www.example.org.", *HOSTS], HOSTS, strict=False)]
FORWARDED = {
    "CNAME": [*CHAIN[:8], (HOSTS[7], "A", "192.0.2.7")],
    "MX": [("www.example.org.", "MX", *(f"10 {host}" for host in HOSTS[:8]), "0 .")],
    "NS": [("www.example.org.", "NS", *HOSTS[:8])],
    "PTR": [("www.example.org.", "PTR", *HOSTS[:8])],
    "SOA": [("example.org.", "SOA", f"{HOSTS[0]} {HOSTS[1]} 1 2 3 4 5")],
    "SRV": [("www.example.org.", "SRV", f"1 1 80 {HOSTS[0]}"), (HOSTS[0], "A", "192.0.2.7")],
}


async def forwarded(start, records):
    """Returns the recursor, and the response to a client without EDNS."""
    async with resolver() as upstream:
        upstream.records = [dns.rrset.from_text(owner, 60, "IN", *rest) for owner, *rest in records]
        running = await start(Catalog(), recursors=(upstream.address,))
        return upstream, await dns.asyncquery.udp(dns.message.make_query("www.example.org", "A"), HOST, LIMIT_S, running.port)


@pytest.mark.parametrize("rrtype", FORWARDED)
async def test_a_forwarded_response_does_not_grow(start, rrtype):
    upstream, response = await forwarded(start, FORWARDED[rrtype])
    assert response.answer == upstream.records
    assert len(response.wire) <= len(upstream.sent)


async def test_a_forwarded_response_that_does_not_fit_is_cut_between_records(start):
    upstream, response = await forwarded(start, CHAIN)
    assert response.flags & dns.flags.TC
    assert 490 < len(response.wire) <= 512
    assert response.answer == upstream.records[: len(response.answer)]


async def test_a_unix_client_with_a_path_of_its_own_is_local(start, tmp_path):
    await start(small_catalog(), addresses=(f"unix://{tmp_path}/s",), recursors=("127.0.0.1:1",))
    with socket.socket(socket.AF_UNIX) as client:
        client.bind(f"{tmp_path}/c")
        client.connect(f"{tmp_path}/s")
        reader, writer = await asyncio.open_unix_connection(sock=client)
        writer.write(frame("web.service.consul", 1))
        assert (await read_frame(reader)).answer
        writer.close()
        await writer.wait_closed()


async def test_a_record_with_binary_data_is_forwarded_and_logged_at_level_debug(start: Start, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.DEBUG, "rostra.dns")
    async with resolver() as upstream:
        upstream.records = [dns.rrset.from_text("example.org.", 60, "IN", "CAA", r'0 issue "\200"')]
        running = await start(Catalog(), recursors=(upstream.address,))
        assert (await ask(running, "example.org", "CAA")).answer == upstream.records
    (line,) = [record for record in caplog.records if record.message == "request served"]
    assert (line.question, line.type, line.answers) == ("example.org.", "CAA", 1)
