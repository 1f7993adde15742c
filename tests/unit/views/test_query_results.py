"""How long, and how many, results of prepared queries are kept. ``tests/unit/agent/paths/test_query_results.py`` has a real catalog."""

import asyncio

from rostra.common.model.consistency import Consistency
from rostra.common.model.queries import MAX_REUSE_S
from rostra.common.role_clients.catalog import Result
from rostra.common.role_clients.queries import QueryResult
from rostra.views import query_results
from rostra.views.query_results import ENTRY_BYTES, IDLE_S, QueryKey, QueryResults
from tests.support.virtual_time import in_virtual_time

KEY = QueryKey("", "q", "token")


class Server:
    def __init__(self):
        self.requests, self.catalog_version = [], 1
        self.results = QueryResults(self, self._convert, lambda: self.catalog_version)

    async def _convert(self, found):
        return found.service

    def of(self, datacenter):
        return self

    async def execute(self, query, options, known_version):
        self.requests.append((options.consistency, known_version))
        found = QueryResult("" if known_version else "web", (), "", "dc1", 0, version=b"v", is_unchanged=bool(known_version))
        return Result(found, 1, True, 0, options.consistency)

    async def ask(self, key=KEY):
        """Returns the requests that an execution causes."""
        self.requests = []
        assert (await self.results.execute(key, Consistency.STALE)).value == "web"
        return self.requests


@in_virtual_time
async def test_a_result_is_confirmed_after_a_commit_after_some_time_and_always_without_a_leader_on_this_host():
    server, confirmation = Server(), [(Consistency.DEFAULT, b"v")]
    assert [await server.ask(), await server.ask()] == [[(Consistency.DEFAULT, b"")], []]
    server.catalog_version = 2
    assert [await server.ask(), await server.ask()] == [confirmation, []]
    await asyncio.sleep(MAX_REUSE_S + 0.01)
    assert [await server.ask(), await server.ask()] == [confirmation, []]
    server.catalog_version = None
    assert [await server.ask(), await server.ask()] == [[(Consistency.STALE, b"v")]] * 2


@in_virtual_time
async def test_the_commits_of_this_datacenter_say_nothing_about_another():
    server, remote = Server(), QueryKey("dc2", "q", "token")
    assert [await server.ask(remote), await server.ask(remote)] == [[(Consistency.STALE, b"")], [(Consistency.STALE, b"v")]]


@in_virtual_time
async def test_results_are_limited_and_dropped_when_idle(monkeypatch):
    monkeypatch.setattr(query_results, "MAX_BYTES", 4 * ENTRY_BYTES)
    server, keys = Server(), [QueryKey("", f"q{number}", "") for number in range(5)]
    for key in keys:
        await server.ask(key)
    assert [key in server.results for key in keys] == [False, False, True, True, True]
    for _ in range(4):
        await asyncio.sleep(IDLE_S * 0.6)
        await server.ask(keys[2])
    assert [key for key in keys if key in server.results] == [keys[2]]
