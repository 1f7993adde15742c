"""When a catalog reports to a provider, and which state follows."""

import asyncio
from itertools import pairwise

from cryptography.exceptions import UnsupportedAlgorithm
from msgspec.structs import replace

from rostra.catalog.links.dialling import at_hosts
from rostra.catalog.links.outgoing import OutgoingLinks
from rostra.common.model.links import LinkState, RemoveLink, SetLink
from rostra.errors import NoLeader, PermissionDenied, Unavailable
from tests.support.virtual_time import in_virtual_time

from ..conftest import stop
from .linked_state import linked, record


class Scene:
    """A catalog with the link ``west``. The scene is also its dialler and session."""

    generation = 1

    def __init__(self, *, is_leader: bool = False) -> None:
        self.cluster = linked("one", "west")
        self.is_leader = is_leader
        self.error = self.write_error = None
        self.servers = ("a:8300",)
        self.times, self.quiet = [], []
        self.links = OutgoingLinks(lambda: self.cluster.access.links, lambda: self)
        self.links.refresh()
        self.link = self.links.get("west")

    async def __aenter__(self):
        self.task = asyncio.create_task(self.links.run(lambda: self.is_leader, self.write))
        return self

    async def __aexit__(self, *_):
        await stop(self.task)

    def session(self, on_failure):
        return self

    async def report(self, link, *, is_quiet):
        self.times.append(asyncio.get_running_loop().time())
        self.quiet.append(is_quiet)
        if self.error:
            raise self.error
        return replace(link, servers=self.servers)

    async def write(self, command):
        if self.write_error:
            raise self.write_error
        self.cluster.ok(command)
        self.links.refresh()

    def pauses(self):
        return [round(later - earlier, 1) for earlier, later in pairwise(self.times)]


@in_virtual_time
async def test_an_idle_link_reports_each_minute_and_writes_nothing() -> None:
    async with Scene(is_leader=True) as scene:
        index = scene.cluster.state.applied_index
        await asyncio.sleep(130)
        assert (scene.pauses(), scene.quiet, scene.cluster.state.applied_index) == ([60, 60], [False] * 3, index)


@in_virtual_time
async def test_failures_are_retried_and_only_a_success_ends_a_refusal() -> None:
    async with Scene() as scene:
        states = []
        scene.links.listen(lambda: states.append(scene.link.state))
        for scene.error in (Unavailable("cut"), PermissionDenied("revoked"), Unavailable("cut"), None):
            await asyncio.sleep(20)
        assert states == [LinkState.DOWN, LinkState.REFUSED, LinkState.UP]
        assert max(scene.pauses()) == 5


@in_virtual_time
async def test_failing_calls_cause_an_immediate_report_but_no_flood() -> None:
    async with Scene() as scene:
        await asyncio.sleep(10)
        for _ in range(150):
            scene.link.report_soon()
            await asyncio.sleep(0.1)
        assert scene.pauses() == [10, 0.5, 1, 2, 4, 5]


@in_virtual_time
async def test_every_server_uses_new_addresses_and_the_leader_stores_them() -> None:
    async with Scene() as scene:
        scene.servers = ("b:8300",)
        await asyncio.sleep(1)
        assert (scene.link.servers, scene.cluster.access.links.get("west").servers, scene.quiet) == (("b:8300",), ("a:8300",), [True])
        scene.is_leader, scene.write_error = True, NoLeader()
        await asyncio.sleep(60)
        scene.write_error = None
        await asyncio.sleep(6)
        assert (scene.cluster.access.links.get("west").servers, scene.links.all()) == (("b:8300",), [scene.link])


@in_virtual_time
async def test_replaced_and_removed_links_stop_reporting() -> None:
    async with Scene() as scene:
        await asyncio.sleep(1)
        await scene.write(SetLink(record("west", "new"), scene.link.current.modify_index))
        await asyncio.sleep(1)
        assert scene.links.get("WEST").id == "new"
        await scene.write(RemoveLink("west"))
        await asyncio.sleep(200)
        assert (len(scene.times), scene.links.all()) == (2, [])


def test_given_hosts_replace_the_announced_ones_and_keep_their_ports() -> None:
    assert at_hosts(["10.0.0.1:1", "10.0.0.2:1", "[fd00::3]:2"], ["a", "::1"]) == ("a:1", "a:2", "[::1]:1", "[::1]:2")


@in_virtual_time
async def test_a_certificate_that_cannot_be_parsed_fails_only_the_report() -> None:
    async with Scene() as scene:
        scene.error = UnsupportedAlgorithm("unknown curve")
        await asyncio.sleep(1)
        assert (scene.task.done(), scene.link.state) == (False, LinkState.DOWN)
        scene.error = None
        await asyncio.sleep(10)
        assert scene.link.state is LinkState.UP
