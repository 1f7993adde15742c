"""The topic of a token, which Watch streams follow."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

from rostra.catalog.authorization.access_control import AccessSettings
from rostra.catalog.authorization.token_topics import TokenTopics
from rostra.common.model.access import Link, Policy, SetAccess, Token, TokenGrants, digest
from rostra.errors import NotReady
from tests.support.virtual_time import in_virtual_time

from ..acl.acl_catalog import check_rules, start
from ..conftest import stop
from ..helpers import ID_1, ID_2


async def test_the_topic_of_a_token_changes_when_it_expires_although_no_leader_removes_it():
    responses = [TokenGrants(Token("accessor", "secret", expiration_time_ns=1001)), None]
    access = SimpleNamespace(grants_now=lambda _: responses.pop(0), clock_ns=lambda: 1000, token_now=lambda _: None)
    publisher = TokenTopics(access, lambda: 7).open(digest("secret"))
    changed = asyncio.Event()
    publisher.listen(changed.set)
    await asyncio.wait_for(changed.wait(), 60)
    assert responses == []


async def test_the_topic_of_a_token_changes_when_the_copy_of_a_missing_policy_arrives():
    world = await start(AccessSettings(check_rules=check_rules))
    write = world.role.writes.write
    await write(SetAccess(Token(ID_1, "secret", policies=(Link(ID_2),), origin="dc9"), create=True))
    publisher = world.role._parts.tokens.open(digest("secret"))
    index = await write(SetAccess(Policy(ID_2, "p", rules='key "a" { policy = "deny" }', origin="dc9"), create=True))
    try:
        await world.until(lambda: publisher.index == index)
    finally:
        await stop(world.task)


@in_virtual_time
async def test_the_topic_of_a_token_changes_once_its_long_policy_is_read():
    grants_now = Mock(side_effect=[NotReady("a long policy"), TokenGrants(Token("accessor", "secret"))])
    access = SimpleNamespace(grants_now=grants_now, prepare=AsyncMock(), token_now=lambda _: None)
    changed = asyncio.Event()
    TokenTopics(access, lambda: 7).open(digest("secret")).listen(changed.set)
    await asyncio.wait_for(changed.wait(), 60)
