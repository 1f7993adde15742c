"""The topic of a token, which Watch streams follow."""

import asyncio
from types import SimpleNamespace

from rostra.catalog.serving.token_topics import TokenTopics
from rostra.common.model.access import Token, TokenGrants, digest


async def test_the_topic_of_a_token_changes_when_it_expires_although_no_leader_removes_it():
    answers = [TokenGrants(Token("accessor", "secret", expiration_time_ns=1001)), None]
    access = SimpleNamespace(grants_now=lambda _: answers.pop(0), clock_ns=lambda: 1000)
    publisher = TokenTopics(access, lambda: 7).open(digest("secret"))
    changed = asyncio.Event()
    publisher.listen(changed.set)
    await asyncio.wait_for(changed.wait(), 60)
    assert answers == []
