"""DNS lookups of nodes and addresses match the model, whether a one-shot read, the node list or a subscription answers them."""

import asyncio
from base64 import urlsafe_b64encode

import dns.message
import pytest
from msgspec.structs import replace

from rostra.views.read_rules import MIN_NAMES
from tests.support.virtual_time import in_virtual_time

from .model import Ask, sees
from .site import site_with

pytestmark = pytest.mark.ci


async def resolve(agent, name, qtype):
    question = urlsafe_b64encode(dns.message.make_query(name, qtype).to_wire()).decode().rstrip("=")
    response = await agent.get(f"/dns-query?dns={question}", "anonymous")
    return sorted(str(record) for each in dns.message.from_wire(response.body).answer for record in each)


@pytest.mark.parametrize(("agent_kind", "first_way"), [("server", "local"), ("client", "asks")])
@in_virtual_time
async def test_node_names(tmp_path, agent_kind, first_way):
    async with site_with(tmp_path, 10, 2 * MIN_NAMES) as site, site.agent(agent_kind) as agent:
        visible, ways = dict(site.model.rows(Ask("nodes"), "anonymous")), []
        for name, zone in visible.items():
            assert await resolve(agent, f"{name.swapcase()}.node.consul", "TXT") == [f'"zone={zone}"']
            await asyncio.sleep(0.01)
            ways.append(agent.tap.way())
        for name, _ in site.model.rows(Ask("nodes"), "management"):
            assert await resolve(agent, f"{name}.node.consul", "A") == (["10.0.0.1"] if name in visible else [])
        assert (ways[0], ways[-1], agent.tap.way()) == (first_way, "local", "local")


@pytest.mark.parametrize("agent_kind", ["server", "client"])
@in_virtual_time
async def test_reverse_lookups(tmp_path, agent_kind):
    async with site_with(tmp_path, 11, 12) as site, site.agent(agent_kind) as agent:
        for count in (23, 17, 13, 19):  # each round moves the instances to other addresses
            expected = {number: set() for number in range(24)}
            for number, each in enumerate(site.model.instances):
                site.log.do(replace(each, service=replace(each.service, address=f"10.9.9.{number % count}")))
                if sees("anonymous", node=each.node.name, service=each.service.name):
                    expected[number % count].add(f"{each.service.name}.service.dc1.consul.")
            await asyncio.sleep(0.1)
            assert any(expected.values())
            for number, names in expected.items():
                assert await resolve(agent, f"{number}.9.9.10.in-addr.arpa", "PTR") == sorted(names)
