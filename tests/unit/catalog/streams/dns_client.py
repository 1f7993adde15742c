"""A DNS responder on a real hub and catalog, which records what the hub requests from the server."""

import asyncio
import random
from contextlib import asynccontextmanager
from ipaddress import ip_address

import dns.message

from rostra.common.model.changes import CommandGroup
from rostra.dns.core.core import Core
from rostra.dns.core.settings import DnsSettings
from rostra.dns.core.wire import Transport
from rostra.dns.recursion import NoRecursion
from rostra.dns.responder import Responder
from rostra.errors import NotReady

from .dns_agent import agent_at, catalogs, result_of


class DnsClient:
    def __init__(self, role, agent, recursion, settings):
        self.role, self.agent, self.hub = role, agent, agent.hub
        self.responder = Responder(Core(DnsSettings(datacenter="east", **settings), random.Random(1)), agent.reader, recursion)
        self.responder.tasks = agent.tasks
        self.responder.freshness._clock = asyncio.get_running_loop().time
        self._requests = []
        outbox = self.hub._subscriptions._outbox
        subscribe = outbox._subscribe
        outbox._subscribe = lambda each: self._requests.append(each.topic.kind.name) or subscribe(each)

    def requests(self):
        """The kinds of the topics that were requested since the last call."""
        requests, self._requests = self._requests, []
        return requests

    @property
    def subscribed(self):
        return {topic.kind.name for topic in self.hub._subscriptions._topics}

    async def write(self, *commands):
        for first in range(0, len(commands), 32):
            await self.role.writes.write(CommandGroup(commands[first : first + 32]) if len(commands) > 1 else commands[0])
        await asyncio.sleep(0.1)

    async def ask(self, name, qtype):
        question = (dns.message.make_query(name, qtype).to_wire(), Transport.TCP, "127.0.0.1")
        self.responder.freshness.update()
        outcome = self.responder.try_respond(*question)
        if not isinstance(outcome, bytes):
            response = asyncio.get_running_loop().create_future()
            assert self.responder.defer(outcome, *question, response.set_result)
            outcome = await response
        code, *records = result_of(outcome)
        return " ".join(records).replace(".east.consul.", "") or code

    async def node(self, name):
        return await self.ask(f"{name}.node.consul", "A")

    async def reverse(self, address):
        return await self.ask(ip_address(address).reverse_pointer, "PTR")

    async def reconnect(self):
        self.role.stream_servicer.close_watches(NotReady("gone"))
        await asyncio.sleep(5)

    async def cut(self):
        self.agent.upstreams = []
        await self.reconnect()


@asynccontextmanager
async def dns_client(location="client", recursion=None, **settings):
    async with catalogs() as both, agent_at(both, location) as agent:
        yield DnsClient(both.east[0].role, agent, recursion or NoRecursion(), settings)
