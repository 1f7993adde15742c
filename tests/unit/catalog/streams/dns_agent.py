"""An agent that answers DNS queries from real catalogs."""

import asyncio
import random
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager

import dns.message
import dns.rcode

from rostra.common.model.access import Link, Policy, SetAccess, Token
from rostra.common.model.catalog import Node, Registration, Service
from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import Topic, TopicKind
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.dns.core.core import Core
from rostra.dns.core.settings import DnsSettings
from rostra.dns.core.wire import Transport
from rostra.dns.recursion import make_recursion
from rostra.dns.responder import Responder
from rostra.gateway.api.discovery import lookups
from rostra.gateway.api.discovery.fragments import Fragments
from rostra.views.access.callers import DownPolicy
from rostra.views.access.limited_reader import LimitedReader
from rostra.views.failover.upstreams import FixedUpstreams, Upstream
from rostra.views.hub import Hub
from rostra.views.reader import Reading

from ..two_datacenters import Datacenters, two_datacenters

POLICY, ACCESSOR, SECRET = (f"cccccccc-0000-4000-8000-00000000000{number}" for number in range(3))
WEB = Topic(TopicKind.SERVICE, "web")
LOCATIONS = ("server", "client", "other datacenter")


class Agent:
    """Reads the catalog of east with the token ``SECRET``."""

    def __init__(self, both: Datacenters, location: str) -> None:
        self.server = both.west[0] if location == "other datacenter" else both.east[0]
        self.upstreams = [Upstream(self.server.address, InProcessChannel(self.server.listener))]
        upstreams = FixedUpstreams(self.upstreams)
        upstreams.candidates = lambda: self.upstreams
        self.hub = Hub(
            upstreams,
            self.server.identity,
            datacenter="east" if location == "other datacenter" else "",
            down_policy=DownPolicy.KEEP,
            in_process_topics=self.server.role.stream_servicer.one_shot_reads if location == "server" else None,
            rng=random.Random(1),
        )
        self.reader = LimitedReader(self.hub, self.hub.callers, lambda: SECRET)
        self.tasks = asyncio.TaskGroup()

    async def catch_up(self) -> None:
        await self.hub.read((), Consistency.DEFAULT)
        await self.hub.callers.permissions(SECRET)

    def dns(self, name: str, qtype: str = "A", **changed: float) -> asyncio.Future[bytes]:
        """Asks as a socket does. The same records and weights always give the same order."""
        chosen, rng = DnsSettings(datacenter="east", **changed), random.Random(1)
        responder = Responder(Core(chosen, rng), self.reader, make_recursion(chosen, rng))
        responder.core.new_seed = random.Random(2).random  # only a query that waits draws a seed, which must not change its order
        responder.tasks = self.tasks
        responder.freshness.update()
        question = (dns.message.make_query(f"{name}.consul", qtype, use_edns=0, id=1).to_wire(), Transport.UDP, "127.0.0.1")
        outcome, response = responder.try_respond(*question), asyncio.get_running_loop().create_future()
        if isinstance(outcome, bytes):
            response.set_result(outcome)
        else:
            assert responder.defer(outcome, *question, response.set_result)
        return response

    async def read(self, topic: Topic, consistency: Consistency = Consistency.DEFAULT) -> Reading:
        """Reads as the gateway does."""
        barrier = None if consistency is Consistency.STALE else await self.hub.barrier(consistency)
        topics, result = (await self.hub.callers.permissions(SECRET)).scope_topics((topic,)), asyncio.get_running_loop().create_future()
        if reading := self.hub.peek(topics, barrier):
            return reading
        return await (result if self.hub.read_once(topics[0], result.set_result, consistency) else self.hub.read(topics, consistency))

    async def health(self, service: str, tags: tuple[str, ...], passing: bool, consistency: Consistency) -> tuple[object, ...]:
        lookup = lookups.health_service(Fragments("east"), service, tags, (), passing=passing)
        reading = await self.read(lookup.topics[0], consistency)
        return lookup.render(reading.views), reading.views[0].hides, reading.contact.known_leader, reading.consistency


@asynccontextmanager
async def agent_at(both: Datacenters, location: str) -> AsyncGenerator[Agent]:
    agent = Agent(both, location)
    async with agent.tasks:
        task = agent.tasks.create_task(agent.hub.run())
        await agent.catch_up()
        yield agent
        task.cancel()


def hide(name: str, *, create: bool = False) -> SetAccess:
    """Lets the token see all but the node or service of this name."""
    rules = " ".join(f'{kind}_prefix "" {{ policy = "read" }} {kind} "{name}" {{ policy = "deny" }}' for kind in ("node", "service"))
    return SetAccess(Policy(POLICY, "reader", rules=rules), create=create)


@asynccontextmanager
async def catalogs() -> AsyncGenerator[Datacenters]:
    async with two_datacenters(east=1) as both:
        for command in (
            hide("nothing", create=True),
            SetAccess(Token(ACCESSOR, SECRET, policies=(Link(POLICY),)), create=True),
            Registration(Node("a", "10.0.0.1"), service=Service("web", "web")),
        ):
            await both.east[0].role.writes.write(command)
        yield both


def result_of(response: bytes) -> tuple[str, ...]:
    message = dns.message.from_wire(response)
    return dns.rcode.to_text(message.rcode()), *sorted(str(record) for records in message.answer for record in records)
