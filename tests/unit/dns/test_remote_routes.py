"""Repeated questions about another datacenter need no task, and never outlive its views."""

from types import SimpleNamespace

import dns.message
import dns.rcode

from rostra.dns.core.settings import DnsSettings
from rostra.dns.core.wire import Transport
from rostra.errors import NoPath

from .conftest import HOST, running
from .exchanges import small_catalog
from .support import make_instance

QUESTION = (dns.message.make_query("web.service.far.consul", "SRV").to_wire(), Transport.TCP, HOST)


async def test_a_repeated_question_is_answered_immediately_from_the_current_views():
    others = {"far": small_catalog()}

    def reach(name):
        if others.get(name) is None:
            raise NoPath
        return others[name]

    datacenters = SimpleNamespace(knows=others.__contains__, reach=reach)
    async with running(small_catalog(), DnsSettings(addresses=(HOST,), port=0), datacenters=datacenters) as agent:
        responder = agent.role._responder

        async def ask():
            return dns.message.from_wire(await responder.respond(*QUESTION))

        first = await responder.respond(*QUESTION)
        responder.freshness.update()
        assert responder.try_respond(*QUESTION) == first

        replaced = others["far"] = small_catalog()
        replaced.add(make_instance(replaced.nodes["n1"], "web", address="10.0.0.9"))
        assert "10.0.0.9" in str(await ask())
        others["far"] = None
        assert (await ask()).rcode() == dns.rcode.SERVFAIL
        del others["far"]
        assert (await ask()).rcode() == dns.rcode.NXDOMAIN
