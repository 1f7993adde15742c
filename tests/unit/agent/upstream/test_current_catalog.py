"""Single requests to the catalog of the views, when it stops answering."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest

from rostra.agent.upstream.current_catalog import CurrentCatalog
from rostra.common.views.upstreams import FixedUpstreams, Upstream
from rostra.errors import NoLeader, NotConnected, RostraError, Unavailable, UnknownOutcome

CATALOGS = FixedUpstreams([Upstream("first", "to the first"), Upstream("second", "to the second")])


async def test_a_call_to_a_paused_server_is_repeated_where_the_views_have_moved() -> None:
    views = SimpleNamespace(upstream="first", silent="")

    async def call(channel: str) -> str:
        if channel == "to the first":
            views.upstream, views.silent = "second", "first"
            await asyncio.Event().wait()
        return channel

    assert await CurrentCatalog(CATALOGS, views, hold_s=60.0).ask(call) == "to the second"


@pytest.mark.parametrize(
    ("first", "only_once", "expected"),
    [(Unavailable("lost"), True, UnknownOutcome), (Unavailable("lost"), False, NoLeader), (NotConnected("a", "refused"), True, NoLeader)],
)
async def test_a_client_is_not_told_to_repeat_what_may_have_been_done(first: RostraError, only_once: bool, expected: type) -> None:
    errors = [first, NoLeader()]

    async def call(channel: str) -> None:
        raise errors.pop(0)

    with pytest.raises(expected):
        await CurrentCatalog(CATALOGS, SimpleNamespace(upstream="first", silent=""), hold_s=60.0).ask(call, only_once=only_once)
