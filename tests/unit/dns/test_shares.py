"""A third party that hangs takes only a share of the slots for waiting questions."""

import asyncio
from contextlib import ExitStack, asynccontextmanager, closing, suppress
from types import SimpleNamespace

import dns.rcode
import pytest

from rostra.dns.core.settings import DnsSettings
from rostra.dns.shares import Shares
from rostra.errors import Busy

from .conftest import HOST, running
from .exchanges import LIMIT_S, Gate, ask, frame, read_frame, small_catalog
from .support import lines, make_instance
from .upstream import resolver

SLOTS = 8


@asynccontextmanager
async def flooded(agent, name):
    """Asks for a name as often as there are slots, and yields the first response."""
    reader, writer = await asyncio.open_connection(HOST, agent.port)
    with closing(writer):
        writer.write(b"".join(frame(name, identity) for identity in range(SLOTS)))
        yield await asyncio.wait_for(read_frame(reader), LIMIT_S)


def warned_of(caplog):
    return [record.waiting_for for record in caplog.records if hasattr(record, "waiting_for")]


@pytest.mark.parametrize("name", ["www.example.org", "ext.service.consul"])
async def test_silent_recursors_leave_slots_for_the_names_of_the_cluster(start, caplog, name):
    catalog = small_catalog(subscribed=False)
    catalog.add(make_instance(catalog.nodes["n1"], "ext", address="www.example.org"))
    async with resolver(dead=True) as first, resolver(dead=True) as second:
        agent = await start(catalog, recursors=(first.address, second.address), recursor_timeout_s=600.0, max_pending=SLOTS)
        async with flooded(agent, name) as response:
            assert response.rcode() == dns.rcode.SERVFAIL
            assert lines((await ask(agent, "web.service.consul")).answer) == ["web.service.consul. A 10.0.0.1"]
    assert warned_of(caplog) == [f"recursor {first.address}", f"recursor {second.address}"]


async def test_beyond_the_share_of_a_silent_recursor_the_next_one_is_asked_at_once(start):
    async with resolver(dead=True) as silent, resolver() as sound:
        agent = await start(small_catalog(), recursors=(silent.address, sound.address), recursor_timeout_s=600.0, max_pending=2)
        asked = [asyncio.create_task(ask(agent, "www.example.org")) for _ in range(2)]
        (answered,), (waiting,) = await asyncio.wait(asked, return_when=asyncio.FIRST_COMPLETED)
        waiting.cancel()
        assert lines(answered.result().answer) == ["www.example.org. A 192.0.2.7"]


async def test_a_datacenter_that_hangs_leaves_slots_for_the_others(caplog):
    others = {name: small_catalog(subscribed=False) for name in ("dc2", "dc3")}
    Gate(others["dc2"])
    settings = DnsSettings(addresses=(HOST,), port=0, max_pending=SLOTS)
    datacenters = SimpleNamespace(knows=others.__contains__, reach=others.get)
    async with (
        running(small_catalog(subscribed=False), settings, datacenters=datacenters) as agent,
        flooded(agent, "web.service.dc2.consul") as response,
    ):
        assert response.rcode() == dns.rcode.SERVFAIL
        agent.role.prepare(settings)()
        assert (await ask(agent, "web.service.dc2.consul")).rcode() == dns.rcode.SERVFAIL, "a reload gives no second share"
        for name in ("web.service.consul", "web.service.dc3.consul"):
            assert lines((await ask(agent, name)).answer) == [f"{name}. A 10.0.0.1"]
    assert warned_of(caplog) == ["datacenter dc2"]


def test_parties_that_hang_leave_as_many_slots_as_each_holds_and_give_theirs_back():
    shares = Shares()
    for parties in ("a", "ab", "abcde", "a"):
        taken = 0
        with ExitStack() as waiting:
            for party in parties * 60:
                with suppress(Busy):
                    waiting.enter_context(shares.waiting_for(party, 60))
                    taken += 1
        assert 60 - taken == 60 // (len(parties) + 1)
