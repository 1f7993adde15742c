"""DNS denies a new unknown name of a prepared query without a request, but only if its list is complete and current."""

import asyncio
from types import SimpleNamespace

import pytest

from rostra.common.rpc.caller import TOKEN
from rostra.dns.absent_queries import TIMEOUT_S
from rostra.dns.query_runner import QueryRunner
from rostra.errors import NotFound
from rostra.views.access.callers import EVERYBODY
from tests.support.virtual_time import in_virtual_time


class Site:
    """A catalog that executes no query, and the runner of a DNS service on its host."""

    def __init__(self, *names, templates=()):
        self.queries = [SimpleNamespace(name=name, is_template=name in templates) for name in (*names, *templates)]
        self.version, self.permissions, self.may_hide, self.delay_s, self.lists = 1, EVERYBODY, False, 0, 0
        self.runner = QueryRunner(self, "agent", lambda: "of dns", lambda: self.version, lambda: self.permissions)

    def of(self, _datacenter):
        return self

    async def execute(self, *_, **__):
        raise NotFound("Query not found")

    async def list(self):
        assert TOKEN.get() == "of dns"
        self.lists += 1
        await asyncio.sleep(self.delay_s)
        return SimpleNamespace(value=self.queries, may_hide=self.may_hide)

    async def miss(self, count=3, datacenter=""):
        for number in range(count):
            assert await self.runner.run(datacenter, f"missed-{number}", "10.0.0.1", may_be_stale=True) is None

    def denies(self, name="new", datacenter=""):
        return self.runner.peek(datacenter, name) == {name: None}


async def test_only_names_that_can_select_nothing_are_denied():
    site = Site("Web", "a.b.c", "", templates=["Geo-"])
    await site.miss(2)
    assert not site.denies()
    await site.miss(1)
    assert all(map(site.denies, ["new", "we", "web2", "a.b", "x.c", "geo"]))
    assert not any(map(site.denies, ["web", "WEB", "a.b.c", "b.c", "c", "geo-", "GEO-db", "aaaaaaaa-0000-4000-8000-00000000000A"]))
    assert not site.denies(datacenter="dc2")


async def test_a_template_for_all_names_denies_none():
    site = Site(templates=[""])
    await site.miss()
    assert (site.lists, site.denies()) == (1, False)


@pytest.mark.parametrize("change", [{"version": 2}, {"version": None}, {"permissions": None}])
async def test_the_list_ends_with_a_commit_a_silent_catalog_and_the_token(change):
    site = Site()
    await site.miss()
    assert site.denies()
    vars(site).update(change)
    assert not site.denies()


@pytest.mark.parametrize(
    "change", [{"may_hide": True}, {"permissions": SimpleNamespace(caller=SimpleNamespace(hides_any=lambda _: True))}, {"version": None}]
)
async def test_a_list_that_may_lack_a_query_proves_nothing(change):
    site = Site()
    vars(site).update(change)
    await site.miss(10)
    assert (site.denies(), site.lists) == (False, "may_hide" in change)


@in_virtual_time
async def test_a_commit_during_the_request_ends_the_list():
    site = Site()
    site.delay_s = 0.1
    asyncio.get_running_loop().call_later(0.05, setattr, site, "version", 2)
    await site.miss()
    await site.miss(1)
    assert (site.lists, site.denies()) == (1, False)


@in_virtual_time
async def test_a_long_or_slow_list_takes_more_misses():
    long, slow = Site(*map(str, range(640))), Site()
    slow.delay_s = 2 * TIMEOUT_S
    for site, misses in ((long, 10), (slow, 6)):
        await site.miss()
        site.version += 1
        await site.miss(misses - 1)
        assert site.lists == 1
        await site.miss(1)
        assert site.lists == 2
