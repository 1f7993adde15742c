"""The table in docs/design/views.md#view-or-catalog matches ``rostra.views.read_rules``, and busy and idle agents follow it."""

import asyncio
import inspect
import re
from itertools import count
from pathlib import Path

import pytest

from rostra.catalog.streams import topic_lists
from rostra.common.hints import Hint, Publishers
from rostra.common.model.consistency import Consistency, Contact
from rostra.common.role_clients.catalog_stream import WatchStream
from rostra.errors import NoRoomForView, NotReady
from rostra.views import read_rules as rules
from tests.support.virtual_time import in_virtual_time

from .expectations import CHECKS, KEY, NAMES, NODES, SMALL, WEB, assert_right
from .expectations import slices_never_end as slices_never_end
from .model import Ask
from .readers import http
from .site import site_with

DEFAULT, STALE = Consistency.DEFAULT, Consistency.STALE
PAGE = Path(__file__).parents[4] / "docs/design/views.md"
FIGURES = {
    rule: [int(figure.replace(",", "")) for figure in re.findall(r"\d+(?:,\d{3})*", view)]
    for view, rule in re.findall(r"^\|.*?\|.*?\|(.*?)\|.*?\| `(\w+)` \|$", PAGE.read_text(), re.MULTILINE)
}
"""The figures in the column "a view serves", by rule."""


def first(holds):
    return next(number for number in count(1) if holds(number))


def last(holds):
    return first(lambda number: not holds(number)) - 1


def test_the_table_has_each_rule_with_its_figures():
    names = first(lambda number: rules.node_list_gets_view(number, 0))
    expected = {
        "name_gets_view": [first(rules.name_gets_view)],
        "name_is_read_directly": [first(lambda number: not rules.name_is_read_directly(DEFAULT, was_read=number > 1))],
        "lookup_must_be_fresh": [last(rules.lookup_must_be_fresh) + 1],
        "key_gets_view": [first(rules.key_gets_view)],
        "key_fits_view": [last(rules.key_fits_view)],
        "node_list_gets_view": [names, last(lambda number: rules.node_list_gets_view(names, number * names))],
        "misses_before_query_list": [rules.misses_before_query_list(0), 6400 // rules.misses_before_query_list(6400)],
        "list_gets_view": [
            first(lambda number: rules.list_gets_view(was_read=number > 1, is_very_large=False)),
            first(lambda number: rules.list_gets_view(was_read=True, is_very_large=True, waiting_reads=number)),
        ],
        "background_view_is_due": [first(lambda number: rules.background_view_is_due(number, is_repeated=True, is_remote=False))],
        "services_get_views": [
            last(lambda number: rules.services_get_views(number, 0, 0, DEFAULT)),
            last(lambda number: rules.services_get_views(0, number, 0, DEFAULT)),
            last(lambda number: rules.services_get_views(0, number, 0, STALE)),
            last(lambda number: rules.services_get_views(0, 0, number - 1, DEFAULT)),
            last(lambda number: rules.services_get_views(number, 0, 0, DEFAULT, polls_nodes=True)),
        ],
    }
    functions = [name for name, each in vars(rules).items() if inspect.isfunction(each) and each.__module__ == rules.__name__]
    assert {name: expected.get(name, []) for name in functions if not name.startswith("_")} == FIGURES


@pytest.mark.parametrize(
    ("contact", "is_serving"),
    [
        (Contact(known_leader=True), True),
        (Contact(known_leader=True, last_contact_ms=2500), False),
        (Contact(known_leader=True, last_contact_ms=9500, next_within_ms=10_000), True),
        (Contact(known_leader=True, last_contact_ms=6500, next_within_ms=4000), False),
        (Contact(known_leader=True, barrier_problem="the server's disk is full"), False),
        (Contact(next_within_ms=4000), False),
    ],
)
def test_a_late_view_is_blamed_on_its_size_only_if_the_server_is_healthy(contact, is_serving):
    assert rules.may_be_size_error(NotReady("late"), STALE, contact) is is_serving
    assert not rules.may_be_size_error(NotReady("late"), DEFAULT, contact)
    assert rules.may_be_size_error(NoRoomForView("full"), DEFAULT, contact)


@pytest.fixture(params=["busy", "idle"])
def pause(request, monkeypatch):
    """Returns what passes between two reads: for an idle agent, so much time that its last heartbeat is old."""
    monkeypatch.setattr(WatchStream, "is_forwarded", property(lambda _: True, lambda *_: None), raising=False)  # as over a network

    async def wait(agent):
        await asyncio.sleep(0.1)
        for _ in range(300):
            if request.param == "busy" or not agent.hub.contact.is_healthy:
                return
            await asyncio.sleep(0.1)
        pytest.fail("the agent has not become idle")

    return wait


async def read_that_subscribes(site, agent, ask, pause, **more):
    """Repeats a read, and returns the number of the one that creates a view."""
    for number in range(1, 12):
        await pause(agent)
        assert_right(site, ask, "narrow", await http(agent, ask, "narrow", **more))
        await asyncio.sleep(0.1)
        if "view" in agent.tap.seen:
            return number
    return None


@pytest.mark.ci
@in_virtual_time
async def test_names_and_keys_get_their_views_as_the_table_says(tmp_path, pause):
    async with site_with(tmp_path, 1, SMALL) as site:
        async with site.agent("client") as agent:
            assert [await read_that_subscribes(site, agent, WEB, pause)] == FIGURES["name_gets_view"]
        async with site.agent("client") as agent:
            assert await read_that_subscribes(site, agent, KEY, pause) is None, "there is no hint"
        async with site.agent("client") as agent:
            agent.hub.stream._hint = Hint("consensus", None, Publishers())
            assert [await read_that_subscribes(site, agent, KEY, pause)] == FIGURES["key_gets_view"]


@pytest.mark.ci
@pytest.mark.parametrize("ask", [NODES, CHECKS, NAMES, Ask("names", zone="z0")], ids=Ask.url)
@in_virtual_time
async def test_a_small_list_gets_its_view_without_another_call(tmp_path, pause, ask):
    async with site_with(tmp_path, 1, SMALL) as site, site.agent("client") as agent:
        assert await read_that_subscribes(site, agent, ask, pause) == 1
        assert "exchange" not in agent.tap.seen


@pytest.mark.ci
@pytest.mark.parametrize("ask", [NODES, CHECKS], ids=Ask.url)
@in_virtual_time
async def test_a_very_large_list_gets_its_view_as_the_table_says(tmp_path, pause, ask, monkeypatch):
    monkeypatch.setattr(topic_lists, "SMALL_TOPIC_ENTRIES", 2)
    async with site_with(tmp_path, 1, SMALL) as site:
        async with site.agent("client") as agent:
            assert await read_that_subscribes(site, agent, ask, pause) == 2, "the query is repeated"
        async with site.agent("client") as agent:
            assert await read_that_subscribes(site, agent, ask, pause, stale="1") == 1
