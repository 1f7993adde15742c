"""How a process learns of other datacenters: from its Watch stream."""

import asyncio
from collections.abc import AsyncGenerator, Sequence
from contextlib import asynccontextmanager
from typing import Any, cast

from rostra.agent.upstream.datacenters import DatacenterViews
from rostra.common.model.servers import Datacenter
from tests.support.virtual_time import in_virtual_time

OWN, FAR, NEW = Datacenter("dc1"), Datacenter("Far", ("10.0.0.2:8300",)), Datacenter("new", ("10.0.0.3:8300",))


class Catalogs:
    """Counts its calls."""

    def __init__(self) -> None:
        self.known: Sequence[Datacenter] = ()
        self.calls = 0

    async def list_datacenters(self) -> Sequence[Datacenter]:
        self.calls += 1
        return self.known


@asynccontextmanager
async def running() -> AsyncGenerator[tuple[DatacenterViews, Catalogs]]:
    catalogs = Catalogs()
    views = DatacenterViews("dc1", cast("Any", catalogs), cast("Any", None))
    task = asyncio.create_task(views.run())
    yield views, catalogs
    assert task.cancel()


@in_virtual_time
async def test_lists_of_the_stream_need_no_call_and_an_unknown_list_changes_nothing() -> None:
    async with running() as (views, catalogs):
        await asyncio.sleep(60)
        views.update([OWN, FAR])
        views.update([])
        await asyncio.sleep(60)
        assert (views.servers("far"), views.knows("dc1"), catalogs.calls) == (FAR.servers, False, 0)
        views.update([OWN])
        assert not views.knows("far")


@in_virtual_time
async def test_a_listed_datacenter_can_be_used_at_once_and_an_outdated_answer_hides_none() -> None:
    async with running() as (views, catalogs):
        views.update([OWN, FAR])
        catalogs.known = [OWN, NEW]
        assert await views.list() == ["dc1", "new"]
        assert (views.knows("far"), views.knows("new")) == (True, True)


@in_virtual_time
async def test_the_list_has_a_version_only_while_the_stream_determines_it() -> None:
    async with running() as (views, _):
        versions = []
        for listed in ([OWN], [OWN, FAR], [OWN, FAR, Datacenter("linked", link_id="1")]):
            views.update(listed)
            versions.append(views.version())
            views.update(listed)
            assert views.version() == versions[-1]
        assert len(set(filter(None, versions))) == 3
        for unknown in ([], [OWN, FAR, NEW]):  # the order of two others depends on their distances
            views.update(unknown)
            assert views.version() is None
