"""``QUERY.query``: the instances that a prepared query found, as records."""

import asyncio
import random
from functools import partial
from types import SimpleNamespace
from typing import Any

import dns.edns
import dns.message
import dns.rcode
import pytest

from rostra.common.model.catalog import Node, ServiceInstance, Weights
from rostra.common.model.consistency import Consistency, Contact
from rostra.common.role_clients.catalog import Result
from rostra.common.role_clients.queries import QueryResult, QuerySource
from rostra.common.rpc.caller import TOKEN
from rostra.dns.core.core import Core
from rostra.dns.core.settings import DnsSettings
from rostra.dns.core.wire import Transport
from rostra.dns.query_runner import QueryRunner
from rostra.dns.recursion import make_recursion
from rostra.dns.responder import Responder
from rostra.errors import BadRequest, NoPath, NotFound

from .support import CRITICAL, Catalog, lines, make_instance

FAR, NEARBY = Node("far", "10.0.0.1"), Node("near", "10.0.0.2")


class Queries:
    """``QueryService`` with queries that each find the same instances. While ``answers`` is not set, it hangs."""

    def __init__(self) -> None:
        self.found: dict[str, QueryResult] = {}
        self.asked: list[tuple[str, str, str, QuerySource]] = []
        self.levels: list[Consistency] = []
        self.answers = asyncio.Event()
        self.answers.set()

    def put(self, name: str, *instances: ServiceInstance, ttl: str = "", datacenter: str = "dc1", is_sorted: bool = False) -> None:
        self.found[name] = QueryResult("web", instances, ttl, datacenter, int(datacenter != "dc1"), is_sorted)

    def of(self, datacenter: str) -> Any:
        return SimpleNamespace(execute=partial(self._execute, datacenter))

    async def _execute(
        self, datacenter: str, query: str, options: Any, *, source: QuerySource, without_outputs: bool, **_: object
    ) -> Result[QueryResult]:
        assert without_outputs, "error pages as outputs would make the answer too large"
        await self.answers.wait()
        if query == "unreachable":
            raise NoPath
        self.asked.append((query, datacenter, TOKEN.get(), source))
        self.levels.append(options.consistency)
        if query == "template":
            raise BadRequest("prepared query templates can only be resolved up by name, not by ID")
        if query not in self.found:
            raise NotFound("Query not found")
        return Result(self.found[query], 1, known_leader=True, last_contact_ms=0, consistency=Consistency.STALE)


class World:
    def __init__(self, *, ready: bool = True, **settings: Any) -> None:
        self.catalog, self.queries = Catalog(ready=ready), Queries()
        chosen, chance = DnsSettings(**settings), random.Random(1)
        runner = QueryRunner(self.queries, "agent", lambda: "of dns")
        self.responder = Responder(Core(chosen, chance), self.catalog, make_recursion(chosen, chance), queries=runner)

    async def ask(self, name: str, qtype: str = "A", *, edns: bool = True) -> dns.message.Message:
        query = dns.message.make_query(name, qtype, use_edns=0 if edns else False)
        answer = await self.responder.respond(query.to_wire(), Transport.UDP, "10.9.9.9")
        assert answer is not None
        return dns.message.from_wire(answer)


async def test_a_query_gives_addresses_with_its_ttl() -> None:
    world = World(service_ttl_s={"web": 3})
    world.queries.put("q", make_instance(FAR, "web", port=80), make_instance(FAR, "web", port=81, service_id="w2"), ttl="17s")
    world.queries.put("plain", make_instance(FAR, "web"))
    answer = await world.ask("Q.query.consul")
    assert lines(answer.answer) == ["Q.query.consul. A 10.0.0.1"]
    assert answer.answer[0].ttl == 17
    assert (await world.ask("plain.query.consul")).answer[0].ttl == 3
    assert world.queries.asked[0] == ("q", "", "of dns", QuerySource("agent", "10.9.9.9"))


async def test_srv_records_name_the_datacenter_that_answered() -> None:
    world = World()
    world.queries.put("q", make_instance(FAR, "web", port=80), datacenter="dc2", ttl="5s")
    answer = await world.ask("q.query.consul", "SRV")
    assert lines(answer.answer) == ["q.query.consul. SRV 1 1 80 far.node.dc2.consul."]
    assert lines(answer.additional) == ["far.node.dc2.consul. A 10.0.0.1"]
    assert {rrset.ttl for rrset in (*answer.answer, *answer.additional)} == {5}


@pytest.mark.parametrize("edns", [True, False])
async def test_the_nearest_instances_come_first_if_the_query_sorts(edns: bool) -> None:
    """Consul shuffles it (hashicorp/consul#9802)."""
    world = World()
    nodes = [Node(f"n{number}", f"10.0.0.{number}") for number in range(1, 9)]
    world.queries.put("q", *(make_instance(node, "web") for node in nodes), is_sorted=True)
    for _ in range(5):
        found = [line.rpartition(" ")[2] for line in lines((await world.ask("q.query.consul", edns=edns)).answer)]
        assert found == [node.address for node in nodes][: len(found)]
        assert len(found) == (8 if edns else 3)


async def test_an_instance_whose_failed_check_the_query_ignores_is_there() -> None:
    world = World(only_passing=True)
    world.queries.put("q", make_instance(NEARBY, "web", status=CRITICAL))
    assert lines((await world.ask("q.query.consul")).answer) == ["q.query.consul. A 10.0.0.2"]


async def test_names() -> None:
    world = World()
    world.queries.put("has.dot", make_instance(NEARBY, "web"))
    world.queries.put("web", make_instance(NEARBY, "web"))
    world.queries.put("none")
    rcodes = {
        name: dns.rcode.to_text((await world.ask(f"{name}.consul")).rcode())
        for name in (
            "has.dot.query",
            "web.query.dc1",
            "_web._tcp.query",
            "unknown.query",
            "template.query",
            "web.query.dc9",
            "query",
            "_tcp.query",
            "none.query",
        )
    }
    assert rcodes == {
        **dict.fromkeys(("has.dot.query", "web.query.dc1", "_web._tcp.query", "query", "_tcp.query"), "NOERROR"),
        **dict.fromkeys(("unknown.query", "template.query", "web.query.dc9", "none.query"), "NXDOMAIN"),
    }
    assert (await world.ask("unknown.query.consul")).authority


async def test_answers_are_not_cached() -> None:
    world = World()
    world.queries.put("q", make_instance(NEARBY, "web"))
    world.catalog.add(make_instance(world.catalog.node("n1"), "alias", address="q.query.consul"))
    assert lines((await world.ask("alias.service.consul")).answer)[1] == "q.query.consul. A 10.0.0.2"
    assert lines((await world.ask("alias.service.consul", "SRV")).additional) == ["q.query.consul. A 10.0.0.2"]
    world.queries.put("q", make_instance(FAR, "web"))
    assert lines((await world.ask("alias.service.consul")).answer)[1] == "q.query.consul. A 10.0.0.1"
    assert lines((await world.ask("alias.service.consul", "SRV")).additional) == ["q.query.consul. A 10.0.0.1"]


async def test_a_slow_catalog_holds_up_no_other_question() -> None:
    world = World(max_pending=4)
    world.queries.put("q", make_instance(NEARBY, "web"))
    world.queries.answers.clear()
    async with asyncio.TaskGroup() as tasks:
        waiting = [tasks.create_task(world.ask("q.query.consul")) for _ in range(2)]
        await asyncio.sleep(0)
        refused = await world.ask("q.query.consul")
        assert refused.rcode() == dns.rcode.SERVFAIL, "half of the slots stay free"
        world.catalog.node("n1")
        assert (await world.ask("n1.node.consul")).rcode() == dns.rcode.NOERROR
        world.queries.answers.set()
    assert all(task.result().rcode() == dns.rcode.NOERROR for task in waiting)


async def test_otherwise_the_order_is_random_by_weight() -> None:
    world = World()
    rare = make_instance(FAR, "web", weights=Weights(1, 1))
    world.queries.put("q", rare, make_instance(NEARBY, "web", weights=Weights(50, 50)))
    first = [lines((await world.ask("q.query.consul")).answer)[0].rpartition(" ")[2] for _ in range(60)]
    assert first.count("10.0.0.2") > 45


async def test_questions_of_a_client_that_wait_together_share_an_execution() -> None:
    world = World()
    world.queries.put("q", make_instance(NEARBY, "web"))
    world.queries.answers.clear()
    async with asyncio.TaskGroup() as tasks:
        waiting = [tasks.create_task(world.ask("q.query.consul", qtype)) for qtype in ("A", "SRV", "A")]
        await asyncio.sleep(0)
        world.queries.answers.set()
    assert [len(task.result().answer) for task in waiting] == [1, 1, 1]
    assert len(world.queries.asked) == 1
    assert (await world.ask("q.query.consul")).answer
    assert len(world.queries.asked) == 2, "nothing is kept for later"


async def test_a_failure_is_shared_too() -> None:
    world = World()
    async with asyncio.TaskGroup() as tasks:
        waiting = [tasks.create_task(world.ask("unreachable.query.consul")) for _ in range(3)]
    assert {task.result().rcode() for task in waiting} == {dns.rcode.SERVFAIL}


async def test_a_client_that_gives_up_takes_no_answer_from_others() -> None:
    world = World()
    world.queries.put("q", make_instance(NEARBY, "web"))
    world.queries.answers.clear()
    gone, patient = (asyncio.create_task(world.ask("q.query.consul")) for _ in range(2))
    await asyncio.sleep(0)
    gone.cancel()
    await asyncio.wait((gone,))
    world.queries.answers.set()
    assert (await patient).answer


async def test_a_query_is_as_fresh_as_the_leader_until_the_catalog_has_caught_up() -> None:
    """Otherwise an agent that starts from old data denies names that exist."""
    world = World(ready=False)
    world.queries.put("q", make_instance(NEARBY, "web"))
    assert (await world.ask("q.query.consul")).answer
    assert (await world.ask("none.query.consul")).rcode() == dns.rcode.SERVFAIL
    world.catalog.ready, world.catalog.contact = True, Contact(known_leader=True, caught_up=True)
    world.catalog.node("n1")
    assert (await world.ask("none.query.consul")).rcode() == dns.rcode.NXDOMAIN
    assert world.queries.levels == [Consistency.DEFAULT, Consistency.DEFAULT, Consistency.STALE]


@pytest.mark.parametrize(
    ("address", "bits", "client", "scope"),
    [("10.0.0.2", 32, "10.0.0.2", 32), ("fd00::2", 128, "fd00::2", 128), ("10.0.0.0", 24, "10.9.9.9", 0), ("fd00::", 32, "10.9.9.9", 0)],
)
async def test_a_forwarder_names_its_client_with_a_whole_address_as_subnet(address: str, bits: int, client: str, scope: int) -> None:
    world = World()
    world.queries.put("q", make_instance(NEARBY, "web"), is_sorted=True)
    for name, expected in (("q.query.consul", scope), ("web.service.consul", 0)):
        query = dns.message.make_query(name, "A", options=[dns.edns.ECSOption(address, bits)])
        response = dns.message.from_wire(await world.responder.respond(query.to_wire(), Transport.UDP, "10.9.9.9"))
        assert response.options[0] == dns.edns.ECSOption(address, bits, expected)
    assert [asked[3] for asked in world.queries.asked] == [QuerySource("agent", client)]
