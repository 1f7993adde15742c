"""A first read needs no view and no task, and gets the response that a view gives. The catalogs, hubs and DNS responders are real."""

import asyncio
import struct

import dns.message
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rostra.common.model.access import SetAccess
from rostra.common.model.catalog import Check, Deregistration, HealthStatus, Node, Registration, Service, Weights
from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import Topic, TopicKind
from rostra.common.role_clients.catalog_stream import WatchStream
from rostra.errors import NotReady
from tests.support.sizes import sized
from tests.support.virtual_time import in_virtual_time, run
from tests.support.waiting import until

from .dns_agent import LOCATIONS, WEB, agent_at, catalogs, hide, result_of
from .dns_client import dns_client

NODES, SERVICES = ("a", "B", "c"), ("web", "Db")
TOPICS = [*(Topic(TopicKind.SERVICE, name) for name in SERVICES), *(Topic(TopicKind.NODE, name) for name in NODES)]


@st.composite
def registrations(draw: st.DrawFn) -> Registration:
    node, name = draw(st.sampled_from(NODES)), draw(st.sampled_from(SERVICES))
    service = Service(
        draw(st.sampled_from((name, name + "-2"))),
        name,
        tags=tuple(draw(st.lists(st.sampled_from(("v1", "V2")), unique=True))),
        address=draw(st.sampled_from(("", "10.1.0.1", "2001:db8::1", "c.node.consul"))),
        port=draw(st.integers(1, 3)),
        weights=Weights(draw(st.integers(1, 9)), draw(st.integers(0, 2))),
    )
    check = Check(node, service.id, "alive", draw(st.sampled_from(HealthStatus)), service_id=draw(st.sampled_from((service.id, ""))))
    return Registration(Node(node, f"10.0.0.{NODES.index(node) + 1}", meta={"rack": node}), service=service, checks=(check,))


CHANGES = registrations() | st.sampled_from(NODES).map(Deregistration) | st.sampled_from((*NODES, *SERVICES)).map(hide)
QUESTIONS = st.tuples(
    st.sampled_from(("web.service", "v1.web.service", "DB.service.east", "_db._v2.service", "_web._tcp", "b.node")),
    st.sampled_from(("SRV", "A", "AAAA", "ANY")),
)
READS = st.tuples(st.sampled_from(("web", "DB")), st.sampled_from(((), ("v2",))), st.booleans(), st.sampled_from(Consistency))


def without_serial(response: bytes) -> bytes:
    """The SOA serial is the index of a view. A new view can have a higher one than an old view with the same visible records."""
    for records in dns.message.from_wire(response).authority:
        soa = records[0]
        response = response.replace(struct.pack("!III", soa.serial, soa.refresh, soa.retry), b"")
    return response


@pytest.mark.small_tables
@pytest.mark.parametrize("location", LOCATIONS)
@pytest.mark.ci
@settings(max_examples=sized(20, full=500))
@given(st.lists(registrations(), min_size=3, max_size=8), st.lists(st.tuples(CHANGES, QUESTIONS, READS), min_size=3, max_size=6))
def test_answers_with_and_without_a_view_are_the_same(location: str, stored: list[Registration], steps: list[tuple]) -> None:
    """After each change, new agents ask for the first time. One that stays goes from first answers to views."""

    async def compare() -> None:
        async with catalogs() as both, agent_at(both, "client") as watching, agent_at(both, location) as staying:
            write = both.east[0].role.writes.write
            for command in stored:
                await write(command)
            for change, question, read in steps:
                async with agent_at(both, location) as for_dns, agent_at(both, location) as for_health:
                    await write(change)
                    if isinstance(change, SetAccess) or read[-1] is Consistency.STALE:
                        await asyncio.gather(for_dns.catch_up(), for_health.catch_up(), staying.catch_up())
                    replies = [await for_health.health(*read), await staying.health(*read)]
                    responses = [await for_dns.dns(*question), await staying.dns(*question)]
                await watching.catch_up()
                assert all(view.is_full_view for view in (await watching.reader.read(TOPICS, Consistency.DEFAULT)).views)
                assert replies == [await watching.health(*read)] * 2
                assert [*map(without_serial, responses)] == [without_serial(await watching.dns(*question))] * 2

    run(compare())


@pytest.mark.ci
@pytest.mark.parametrize("location", LOCATIONS)
@in_virtual_time
async def test_a_name_gets_a_view_only_when_it_comes_again(location: str) -> None:
    async with catalogs() as both, agent_at(both, location) as agent:
        first = (await agent.read(WEB)).views[0]
        for qtype in ("A", "SRV"):
            await agent.dns("web.service", qtype)
        later = (await agent.read(WEB)).views[0]
        assert (first.is_full_view, later.is_full_view) == (False, True)
        assert (first.index, list(first.entries())) == (later.index, later.entries())


@pytest.mark.ci
@in_virtual_time
async def test_the_one_shot_reads_of_a_turn_share_a_message_and_have_no_task(monkeypatch: pytest.MonkeyPatch) -> None:
    async with catalogs() as both, agent_at(both, "client") as agent:
        sent, write, tasks = [], WatchStream.write, asyncio.all_tasks()
        monkeypatch.setattr(WatchStream, "write", lambda stream, message: sent.append(message) or write(stream, message))
        responses = [agent.dns(f"{name}.service") for name in ("web", *range(15))]
        assert asyncio.all_tasks() == tasks
        assert [result_of(await each) for each in responses] == [("NOERROR", "10.0.0.1"), *[("NXDOMAIN",)] * 15]
        assert [len(message.batch.requests) for message in sent] == [16]


@pytest.mark.parametrize(
    ("location", "fault"), [("server", "gone"), ("client", "gone"), ("client", "hangs"), ("other datacenter", "hangs")]
)
@in_virtual_time
async def test_in_an_outage_a_name_that_was_asked_once_is_answered_for_every_type(location: str, fault: str) -> None:
    async with catalogs() as both, agent_at(both, location) as agent:
        await agent.dns("web.service")
        await asyncio.sleep(2.0)
        if fault == "hangs":
            both.east[0].hang()
        else:
            agent.upstreams = []
            agent.server.role.stream_servicer.close_watches(NotReady("gone"))
            await until(lambda: not agent.hub.stream.upstream)
        asked = [agent.dns("web.service", "SRV"), agent.dns("web.service", max_stale_s=0.4), agent.dns("db.service")]
        async with asyncio.timeout(2.6):
            assert [result_of(await each) for each in asked] == [("NOERROR", "1 1 0 a.node.east.consul."), ("SERVFAIL",), ("SERVFAIL",)]
        assert result_of(await agent.dns("web.service")) == ("NOERROR", "10.0.0.1")
        reading = await agent.read(WEB, Consistency.STALE)
        assert (len(reading.views[0]), reading.contact.known_leader) == (1, False)


@in_virtual_time
async def test_a_one_shot_read_on_its_way_is_served_with_the_permissions_that_the_token_has_by_then() -> None:
    async with catalogs() as both, agent_at(both, "client") as agent:
        agent.server.hang()
        await agent.server.role.writes.write(hide("web"))
        response = agent.dns("web.service")
        agent.server.runs.set()
        assert result_of(await response) == ("NXDOMAIN",)


@pytest.mark.ci
@pytest.mark.parametrize("layout", [0, 2**31], ids=["0.4", "later"])
@in_virtual_time
async def test_a_client_of_another_version_gets_protobuf(layout: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("rostra.common.role_clients.catalog_stream.LAYOUT", layout)
    monkeypatch.delattr("rostra.common.role_clients.catalog_stream.unpack")
    async with catalogs() as both, agent_at(both, "client") as agent:
        assert result_of(await agent.dns("web.service")) == ("NOERROR", "10.0.0.1")


@in_virtual_time
async def test_a_consistent_one_shot_read_is_served_as_consistent() -> None:
    async with catalogs() as both, agent_at(both, "client") as agent:
        assert (await agent.reader.read((WEB,), Consistency.CONSISTENT)).consistency is Consistency.CONSISTENT


@in_virtual_time
async def test_an_answer_that_the_next_stream_has_confirmed_serves_in_an_outage() -> None:
    async with dns_client() as client:
        assert await client.node("a") == "10.0.0.1"
        await client.reconnect()
        await client.cut()
        assert await client.node("a") == "10.0.0.1"
