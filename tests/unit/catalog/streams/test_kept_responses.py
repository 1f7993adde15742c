"""An outage shows the state at its beginning, or an error. The catalogs, hubs and DNS responders are real."""

import asyncio

import pytest

from rostra.catalog.topics import kept_responses
from rostra.common.model.catalog import Check, Deregistration, HealthStatus, Node, Registration, Service
from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import Topic, TopicKind
from rostra.common.role_clients.messages import KeptNotice
from rostra.errors import NotReady
from tests.support.virtual_time import in_virtual_time
from tests.support.waiting import until

from .dns_agent import SECRET, WEB, agent_at, catalogs, hide, result_of
from .watching import record_requests

ON_A, FAILS = ("NOERROR", "10.0.0.1"), ("SERVFAIL",)
DB = Topic(TopicKind.SERVICE, "db")


def primary(node, address):
    return Registration(Node(node, address), service=Service("db", "db", tags=("primary",)))


async def write(both, *commands):
    for command in commands:
        await both.east[0].role.writes.write(command)


async def cut(agent, server=None):
    """Returns the servers that the agent had."""
    upstreams, agent.upstreams = agent.upstreams, []
    (server or agent.server).role.stream_servicer.close_watches(NotReady("gone"))
    await until(lambda: not agent.hub.stream.upstream)
    return upstreams


async def answers(agent, *names):
    return [result_of(await agent.dns(f"{name}.service")) for name in names]


CHANGES = {
    "moved": (Deregistration("a", "db"), primary("b", "10.0.0.2")),
    "removed": (Deregistration("a", "db"),),
    "failed": (Registration(Node("a", "10.0.0.1"), checks=(Check("a", "db", "alive", HealthStatus.CRITICAL, service_id="db"),)),),
}


@pytest.mark.parametrize("change", [pytest.param(each, marks=() if each == "moved" else pytest.mark.ci) for each in CHANGES])
@pytest.mark.parametrize(
    "location", ["server", pytest.param("client", marks=pytest.mark.ci), pytest.param("other datacenter", marks=pytest.mark.ci)]
)
@in_virtual_time
async def test_an_outage_brings_back_no_former_primary_and_an_unchanged_name_still_answers(location, change):
    async with catalogs() as both, agent_at(both, location) as agent:
        await write(both, primary("a", "10.0.0.1"))
        assert await answers(agent, "primary.db", "web") == [ON_A, ON_A]
        await write(both, *CHANGES[change])
        await asyncio.sleep(20.0)
        await cut(agent, both.east[0])
        assert await answers(agent, "primary.db", "web") == [FAILS, ON_A]
        reading = await agent.read(WEB, Consistency.STALE)
        assert (len(reading.views[0]), reading.contact.last_contact_ms < 15_000) == (1, True)
        with pytest.raises(NotReady):
            await agent.read(DB, Consistency.STALE)


@pytest.mark.ci
@pytest.mark.parametrize("event", ["released", "moved", "state replaced"])
@in_virtual_time
async def test_a_server_confirms_the_answers_that_it_has_not_given(event):
    async with catalogs() as both, agent_at(both, "client") as agent:
        await write(both, primary("a", "10.0.0.1"))
        for _ in range(3 if event == "released" else 1):
            await answers(agent, "db", "web")
        upstreams, driver = agent.upstreams, agent.server.role.driver
        if event == "released":
            agent.hub._subscriptions.sweep(asyncio.get_running_loop().time() + 1000)
        elif event == "moved":
            await cut(agent)
        else:
            driver.publications.reload(driver.state)
        await write(both, *CHANGES["moved"])
        agent.upstreams = upstreams
        await agent.catch_up()
        await asyncio.sleep(1.0)
        assert len(driver.publications.kept_responses) == 1
        await cut(agent)
        assert await answers(agent, "db", "web") == [FAILS, ON_A]


@pytest.mark.ci
@in_virtual_time
async def test_after_a_move_an_answer_does_not_count_before_it_is_confirmed(monkeypatch):
    async with catalogs() as both, agent_at(both, "client") as agent:
        await answers(agent, "web")
        monkeypatch.setattr(agent.server.role.stream_servicer, "_handle_keep", lambda *_: None)
        agent.upstreams = await cut(agent)
        await agent.catch_up()
        await cut(agent)
        assert await answers(agent, "web") == [FAILS]


@pytest.mark.ci
@in_virtual_time
async def test_an_answer_does_not_outlast_the_permissions_that_it_was_given_for():
    async with catalogs() as both, agent_at(both, "client") as agent:
        await answers(agent, "web")
        await write(both, hide("web"))
        await agent.catch_up()
        await cut(agent)
        assert await answers(agent, "web") == [FAILS]


@pytest.mark.ci
@pytest.mark.parametrize("limit", ["MAX_PER_STREAM", "MAX_PER_SERVER"])
@in_virtual_time
async def test_a_server_says_what_it_forgets_and_random_names_displace_nothing(monkeypatch, limit):
    monkeypatch.setattr(kept_responses, limit, 1)
    async with catalogs() as both, agent_at(both, "client") as agent:
        await write(both, primary("a", "10.0.0.1"))
        await answers(agent, "db", "web", "random", "random")
        await cut(agent)
        assert await answers(agent, "db", "web") == [FAILS, ON_A]
        assert len(agent.server.role.driver.publications.kept_responses) == 0


@pytest.mark.ci
@in_virtual_time
async def test_kept_answers_make_an_idle_agent_send_nothing(monkeypatch):
    async with catalogs() as both, agent_at(both, "client") as agent:
        await answers(agent, "web")
        sent = record_requests(agent, monkeypatch)
        await write(both, Deregistration("a"))
        await asyncio.sleep(30.0)
        assert sent == []


@pytest.mark.ci
@in_virtual_time
async def test_a_name_that_is_subscribed_at_once_shows_its_last_state_in_an_outage():
    async with catalogs() as both, agent_at(both, "client") as agent:
        await write(both, primary("a", "10.0.0.1"))
        agent.hub.subscribe(agent.hub.callers.cached_permissions(SECRET).scope_topics((DB,)))
        await agent.read(DB, Consistency.STALE)
        await write(both, *CHANGES["moved"])
        await agent.catch_up()
        await cut(agent)
        assert await answers(agent, "primary.db") == [("NOERROR", "10.0.0.2")]


@pytest.mark.ci
@in_virtual_time
async def test_a_server_that_lags_confirms_a_name_that_it_lacks_and_reports_only_a_later_change():
    async with catalogs() as both:
        notices, role = [], both.east[0].role
        index = role.driver.state.applied_index + 1
        role.stream_servicer.one_shot_reads.confirm(kept_responses.ClientCache(notices.append), 7, DB, index)
        await write(both, primary("a", "10.0.0.1"), *CHANGES["moved"])
        assert notices == [KeptNotice(7, is_confirmed=True), KeptNotice(7, index + 1)]
