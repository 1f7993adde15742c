"""A view read that must wait continues in a task. It repeats the request's steps only if its token's permissions change."""

import asyncio

import pytest

from rostra.common.model.access import AccessKind, Policy, RemoveAccess, SetAccess
from rostra.gateway.server.router import Router
from tests.support.virtual_time import in_virtual_time

from .expectations import NODES, SMALL, assert_waits_for_the_leader, at_follower
from .readers import http

pytestmark = pytest.mark.ci

POLICY, ACCESSOR = (f"{kind * 8}-0000-4000-8000-{1:012}" for kind in "de")
"""Of the token "narrow"."""


@in_virtual_time
async def test_a_first_read_is_prepared_once(tmp_path, monkeypatch):
    prepared, prepare = [], Router.prepare
    monkeypatch.setattr(Router, "prepare", lambda *arguments: prepared.append(arguments) or prepare(*arguments))
    async with at_follower(tmp_path, SMALL) as site, site.agent("client") as agent:
        await assert_waits_for_the_leader(site, NODES, "narrow", http(agent, NODES, "narrow"))
    assert len(prepared) == 1


@pytest.mark.parametrize(
    ("change", "status", "body"),
    [(RemoveAccess(AccessKind.TOKEN, ACCESSOR), 403, b"ACL not found"), (SetAccess(Policy(POLICY, "narrow", rules="")), 200, b"[]")],
    ids=["deleted", "restricted"],
)
@in_virtual_time
async def test_a_waiting_read_gets_the_new_permissions(tmp_path, change, status, body):
    async with at_follower(tmp_path, SMALL) as site, site.agent("client") as agent:
        site.log.ahead = 1
        reading = asyncio.create_task(agent.get(NODES.url(), "narrow"))
        await asyncio.sleep(0.3)
        assert not reading.done()
        site.log.ahead = 0
        site.log.do(change)
        response = await reading
        assert (response.status, body in response.body) == (status, True)
