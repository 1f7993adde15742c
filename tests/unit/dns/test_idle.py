"""A DNS role that gets no questions leaves its views alone."""

import asyncio
import random
from collections.abc import Sequence

import dns.message

from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import Topic
from rostra.dns.core.settings import DnsSettings
from rostra.dns.core.wire import Transport
from rostra.dns.role import DnsRole
from rostra.errors import PermissionDenied
from rostra.views.reader import Reading
from rostra.views.streams.activity import IS_BACKGROUND
from tests.support.virtual_time import in_virtual_time

from .support import Catalog


class Guarded(Catalog):
    """``uses`` has, for each use of the views, whether it was in the background."""

    def __init__(self) -> None:
        super().__init__()
        self.knows_token = False
        self.uses: list[bool] = []

    def peek(self, topics: Sequence[Topic]) -> Reading | None:
        self.uses.append(IS_BACKGROUND.get())
        return super().peek(topics)

    async def read(self, topics: Sequence[Topic], consistency: Consistency, *, timeout_s: float | None = None) -> Reading:
        self.uses.append(IS_BACKGROUND.get())
        if not self.knows_token:
            raise PermissionDenied("ACL not found")
        return await super().read(topics, consistency)


@in_virtual_time
async def test_a_refused_token_is_tried_rarely_and_in_the_background_and_readiness_is_no_read() -> None:
    catalog = Guarded()
    role = DnsRole(catalog, DnsSettings(addresses=()), source=random.Random(1), knows_token=lambda: catalog.knows_token)
    await role.start()
    task = asyncio.create_task(role.run())
    await asyncio.sleep(600)
    catalog.uses.clear()
    await asyncio.sleep(60)
    assert not role.ready
    assert 4 <= len(catalog.uses) <= 8
    assert all(catalog.uses)
    catalog.knows_token = True
    await asyncio.sleep(15)
    catalog.uses.clear()
    await asyncio.sleep(60)
    assert role.ready
    assert catalog.uses == []
    task.cancel()
    await asyncio.wait([task])
    await role.stop()


class Forgetful(Guarded):
    """A read fetches the permissions of the token."""

    async def read(self, topics: Sequence[Topic], consistency: Consistency, *, timeout_s: float | None = None) -> Reading:
        self.knows_token = True
        return await super().read(topics, consistency)


@in_virtual_time
async def test_the_role_is_ready_again_without_a_question_after_its_permissions_were_dropped() -> None:
    catalog = Forgetful()
    role = DnsRole(catalog, DnsSettings(addresses=()), knows_token=lambda: catalog.knows_token)
    await role.start()
    task = asyncio.create_task(role.run())
    await asyncio.sleep(60)
    catalog.knows_token = False
    assert not role.ready
    await asyncio.sleep(10)
    assert role.ready
    task.cancel()
    await asyncio.wait([task])
    await role.stop()


@in_virtual_time
async def test_cached_answers_that_nobody_asks_for_are_dropped() -> None:
    catalog = Catalog()
    role = DnsRole(catalog, DnsSettings(addresses=()))
    await role.start()
    task = asyncio.create_task(role.run())
    core = role._responder.core
    popular, *others = (dns.message.make_query(f"s{number}.service.consul", "A").to_wire() for number in range(31))
    for message in others:
        for each in (popular, message):
            core.respond(each, Transport.UDP, catalog.get_view)
        await asyncio.sleep(61)
    assert [core._cache.get(message[2:]) is not None for message in (popular, *others[:20], *others[-5:])] == [1] + [0] * 20 + [1] * 5
    task.cancel()
    await asyncio.wait([task])
    await role.stop()
