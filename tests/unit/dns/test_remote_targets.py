"""The target of a CNAME or an SRV record resolves as a direct query to the same agent does."""

from types import SimpleNamespace

import dns.edns
import dns.message
import dns.rcode
import pytest

from rostra.common.model.consistency import Contact
from rostra.dns.core.settings import DnsSettings
from rostra.dns.core.wire import Transport
from rostra.errors import NoPath

from .conftest import HOST, running
from .support import Catalog, lines, make_instance

HERE = {"db": "10.0.0.1", "moved": "db.service.far.consul", "loop": "loop.service.far.consul", "gone": "no.service.far.consul"}
FAR = {"db": "10.0.0.2", "alias": "db.service.consul", "back": "moved.service.dc1.consul", "loop": "loop.service.consul"}


def catalog_of(addresses):
    catalog = Catalog(subscribed=False)
    node = catalog.node("n1")
    catalog.add(*(make_instance(node, name, address=address) for name, address in addresses.items()))
    return catalog


@pytest.fixture
def others():
    return {"far": catalog_of(FAR)}


@pytest.fixture
async def ask(others):
    def reach(name):
        if others.get(name) is None:
            raise NoPath
        return others[name]

    datacenters = SimpleNamespace(knows=others.__contains__, reach=reach)
    async with running(catalog_of(HERE), DnsSettings(addresses=(HOST,), port=0), datacenters=datacenters) as agent:

        async def ask(name, qtype="A"):
            """Returns the response code, and the data of the last record."""
            query = dns.message.make_query(f"{name}.consul", qtype).to_wire()
            response = dns.message.from_wire(await agent.role._responder.respond(query, Transport.TCP, HOST))
            return dns.rcode.to_text(response.rcode()), lines([*response.answer, *response.additional])[-1].split()[-1]

        yield ask


async def test_a_target_without_a_datacenter_belongs_to_the_agents_own(ask):
    for qtype in ("A", "SRV", "A"):
        assert await ask("moved.service", qtype) == ("NOERROR", "10.0.0.2")
        assert await ask("alias.service.far", qtype) == ("NOERROR", "10.0.0.1")
    assert await ask("back.service.far") == ("NOERROR", "10.0.0.2")
    assert await ask("gone.service") == ("NXDOMAIN", "no.service.far.consul.")


async def test_a_loop_across_datacenters_is_an_error(ask):
    assert await ask("loop.service") == ("SERVFAIL", "loop.service.consul.")


async def test_an_alias_follows_the_state_of_the_other_datacenter(ask, others):
    del others["far"]
    assert await ask("moved.service") == ("NXDOMAIN", "db.service.far.consul.")
    others["far"] = None
    assert await ask("moved.service") == ("SERVFAIL", "db.service.far.consul.")
    assert await ask("moved.service", "SRV") == ("NOERROR", "db.service.far.consul.")
    for address in ("10.0.0.3", "10.0.0.4"):
        others["far"] = catalog_of({"db": address})
        assert await ask("moved.service") == ("NOERROR", address)


@pytest.mark.parametrize("name", ["web.service.far.consul", "moved.service.consul"])
async def test_only_the_chosen_one_of_many_aliases_is_read(name):
    here, far = catalog_of({"moved": "web.service.far.consul"}), Catalog()
    far.add(*(make_instance(far.node(f"n{number}"), "web", address=f"n{number}.node.far.consul") for number in range(50)))
    datacenters = SimpleNamespace(knows="far".__eq__, reach=lambda _: far)
    query, chosen = dns.message.make_query(name, "A").to_wire(), set()
    async with running(here, DnsSettings(addresses=(HOST,), port=0, allow_stale=False), datacenters=datacenters) as agent:
        for _ in range(8):
            far.reads.clear()
            response = dns.message.from_wire(await agent.role._responder.respond(query, Transport.TCP, HOST))
            assert len(far.reads) == 2, "the service, and one node"
            assert lines(response.answer)[-1].endswith(" A 10.0.0.1")
            chosen.add(response.answer[-1].name)
    assert len(chosen) > 1


@pytest.mark.parametrize("has_leader", [True, False])
@pytest.mark.parametrize("name", ["db.service.far.consul", "moved.service.consul"])
async def test_an_answer_is_marked_as_stale_only_if_its_datacenter_has_no_leader(name, has_leader):
    far = catalog_of(FAR)
    far.contact = Contact(known_leader=has_leader, caught_up=True)
    datacenters = SimpleNamespace(knows="far".__eq__, reach=lambda _: far)
    query = dns.message.make_query(name, "A", use_edns=0).to_wire()
    async with running(catalog_of(HERE), DnsSettings(addresses=(HOST,), port=0), datacenters=datacenters) as agent:
        response = dns.message.from_wire(await agent.role._responder.respond(query, Transport.TCP, HOST))
    assert [option.code for option in response.options] == ([] if has_leader else [dns.edns.EDECode.STALE_ANSWER])
