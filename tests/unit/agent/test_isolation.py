"""A client reports that it reaches no server only while the servers are sound."""

from types import SimpleNamespace

import pytest

from rostra.agent.node.isolation import Isolation
from rostra.common.model.members import Member, MemberStatus
from rostra.common.model.servers import ROLE_TAG, SERVER_ROLE

OUTAGE = {"trouble": "no_server"}


@pytest.mark.parametrize(
    ("node", "tags", "announced"),
    [
        ("client", [{}] * 3, [False, False, True]),
        ("server", [{}], [True]),
        ("client", [{}, OUTAGE, OUTAGE, {}, {}], [False] * 5),
        ("client", [{"down": "catalog"}] * 3, [False] * 3),
    ],
)
async def test_the_tags_of_the_servers_decide(node, tags, announced):
    responses = iter(tags)

    async def list_members(pool, status):
        own = {ROLE_TAG: SERVER_ROLE, "dc": "dc1", "port": "8300", **next(responses)}
        return [Member("server", "127.0.0.1", 8301, own, MemberStatus.ALIVE, incarnation=0)], True

    isolation = Isolation(SimpleNamespace(list_members=list_members), node, "dc1")
    for now in range(5 * len(announced)):
        await isolation.update(now, is_stale=True)
        assert isolation.is_announced == announced[now // 5]
    await isolation.update(100, is_stale=False)
    assert not isolation.is_announced
