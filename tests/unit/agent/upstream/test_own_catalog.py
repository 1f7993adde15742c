"""A server's separate services fall back only to servers of their own cluster."""

import asyncio
from types import SimpleNamespace

import pytest

from rostra.agent.node import sole_roles
from rostra.agent.upstream.members import ServersByGossip
from rostra.agent.upstream.own_catalog import OwnCatalogFirst
from rostra.common.model.identity import Identity
from rostra.common.model.members import Member, MemberStatus
from rostra.common.telemetry import troubles
from rostra.errors import NotServed, Unavailable
from rostra.views.failover.core import Reason
from rostra.views.failover.home import Home
from rostra.views.failover.upstreams import Upstream
from tests.support.virtual_time import in_virtual_time


def server(number, cluster):
    tags = {"role": "rostra", "dc": "dc1", "port": "8300", "cluster": cluster}
    return Member(f"s{number}", f"10.0.0.{number}", 8301, tags, MemberStatus.ALIVE, incarnation=1)


def catalogs(own_tag, greeting):
    connector = SimpleNamespace(connect=lambda address: None)
    servers = ServersByGossip(None, Identity("s1", "id", "dc1"), connector, ())
    servers.recall([server(number, tag) for number, tag in enumerate((own_tag, "old", "new", ""), 1)])
    found = OwnCatalogFirst(Upstream("home", None), servers, "s1", connector)
    found.home.check_cluster(greeting)
    return found


@pytest.mark.parametrize(
    ("own_tag", "greeting", "others"), [("old", "old", [2]), ("new", "", [3]), ("", "new", [3]), ("", "", []), ("new", "old", [])]
)
def test_gossip_and_the_catalog_must_not_contradict_each_other(own_tag, greeting, others):
    assert [each.address for each in catalogs(own_tag, greeting).candidates()] == ["home", *(f"10.0.0.{each}:8300" for each in others)]


def test_a_fallback_ends_when_either_server_is_rebuilt():
    home, other = catalogs("", "old").candidates()
    home.check_cluster("")
    other.check_cluster("old")
    for said in ("new", ""):
        with pytest.raises(NotServed):
            other.check_cluster(said)
    home.check_cluster("new")
    with pytest.raises(NotServed):
        other.check_cluster("old")


async def test_a_fallback_is_reported_and_does_not_prove_the_configured_address():
    found = catalogs("old", "")
    found.follow(state := Home(found.home), "dns")
    state.use(found.candidates()[1], Reason.ENDED)
    assert "dns uses 10.0.0.2:8300 instead of home." in [each.details for each in troubles.active()]
    assert not found.ready
    state.has_responded = True
    assert found.ready
    state.use(found.home, Reason.CHOICE)
    assert "catalog_fallback" not in [each.kind for each in troubles.active()]


@pytest.mark.parametrize("is_away", [False, True])
@in_virtual_time
async def test_a_health_checker_without_gossip_repairs_only_through_its_own_catalog(monkeypatch, is_away):
    async def require_role(*_):
        raise Unavailable("gossip is down")

    monkeypatch.setattr(sole_roles, "require_role", require_role)
    waiting = asyncio.create_task(sole_roles.wait_while_replaced(None, None, {}, lambda: is_away))
    await asyncio.wait([waiting], timeout=60)
    assert waiting.cancel() is is_away
