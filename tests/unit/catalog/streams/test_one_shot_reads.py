"""Reads of one service or node by a hub, with a real catalog behind it: one-shot reads, direct calls and kept responses."""

import asyncio
import contextlib
import random
from collections.abc import AsyncIterator
from pathlib import Path

import dns.message
import dns.rcode
import pytest
from msgspec.structs import replace

from rostra.catalog.selection.small import MAX_LISTED
from rostra.common.model.access import ANONYMOUS_TOKEN, MANAGEMENT_POLICY, AccessKind, Link, Policy, RemoveAccess, SetAccess, Token, digest
from rostra.common.model.catalog import Deregistration, Node, Registration, Service
from rostra.common.model.changes import CommandGroup
from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import NODES, Topic, TopicKind, keys_topic
from rostra.common.role_clients.catalog_stream import WatchStream
from rostra.dns.core.core import Core
from rostra.dns.core.settings import DnsSettings
from rostra.dns.core.wire import Transport
from rostra.dns.recursion import make_recursion
from rostra.dns.responder import Responder
from rostra.errors import NotReady, PermissionDenied
from rostra.views.access.callers import DownPolicy
from rostra.views.access.limited_reader import LimitedReader
from rostra.views.access.token_watch import TokenWatch
from rostra.views.failover.upstreams import FixedUpstreams, Upstream
from rostra.views.hub import Hub
from rostra.views.reader import Reading
from tests.support.virtual_time import stopped_clock
from tests.support.waiting import until

from ..conftest import World, stop
from ..fake_consensus_servicer import IDENTITY
from ..guarded import MANAGEMENT, settings, start, token

DEFAULT, STALE = Consistency.DEFAULT, Consistency.STALE
READS_ALL = " ".join(f'{kind}_prefix "" {{ policy = "read" }}' for kind in ("service", "node", "key"))
NODE_ID = "5a1c0d52-91d4-4c0f-9d0e-0d9b1a4a2f12"


class Bench:
    """A catalog, and a hub that asks it over the stream, or with ``is_in_process`` directly."""

    def __init__(self, world: World, *, is_in_process: bool) -> None:
        self.world = world
        self.is_in_process = is_in_process
        self.upstreams = [Upstream("here", world.channel)]
        upstreams = FixedUpstreams(self.upstreams)
        upstreams.candidates = lambda: self.upstreams
        in_process = world.role.stream_servicer.one_shot_reads if is_in_process else None
        self.hub = Hub(upstreams, IDENTITY, hold_s=60.0, down_policy=DownPolicy.KEEP, in_process_topics=in_process)

    def reader(self, secret: str = MANAGEMENT) -> LimitedReader:
        return LimitedReader(self.hub, self.hub.callers, lambda: secret)

    async def register(self, node: str, service: str) -> None:
        await self.world.role.writes.write(Registration(Node(node, "10.0.0.1"), service=Service(service, service)))

    async def read(self, service: str, consistency: Consistency = DEFAULT, secret: str = MANAGEMENT) -> list[str]:
        return nodes_in(await self.reader(secret).read((Topic(TopicKind.SERVICE, service),), consistency))

    @property
    def published(self) -> set[str]:
        """The topics of discovery whose changes the catalog sends."""
        topics = self.hub._subscriptions._topics
        return {topic.name or topic.kind.name for topic in topics if topic.kind is not TopicKind.ACCESS}

    async def cut(self) -> None:
        """Takes the server away, some time ago."""
        self.upstreams = []
        self.world.role.stream_servicer.close_watches(NotReady("gone"))
        await until(lambda: not self.hub.stream.upstream)
        self.hub.failover.lost_at -= 10


def nodes_in(reading: Reading) -> list[str]:
    return [entry.key.partition("\0")[0] for entry in reading.views[0].entries()]


@pytest.fixture(params=["stream", "near"])
async def bench(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Bench]:
    bench = Bench(await start(settings(tmp_path)), is_in_process=request.param == "near")
    task = asyncio.create_task(bench.hub.run())
    await bench.register("n1", "Web")
    await bench.hub.callers.permissions(MANAGEMENT)
    yield bench
    task.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await task
    await stop(bench.world.task)


@pytest.mark.ci
@pytest.mark.parametrize("consistency", [DEFAULT, STALE])
async def test_a_name_is_subscribed_only_at_its_third_read_and_never_beside_the_catalog(bench: Bench, consistency: Consistency) -> None:
    publishers = len(bench.world.role.driver.publications)
    assert await bench.read("WEB", consistency) == ["n1"]
    await bench.register("n2", "Web")
    assert await bench.read("web", consistency) == ["n1", "n2"]
    assert (bench.published, len(bench.world.role.driver.publications)) == (set(), publishers)
    await bench.world.role.writes.write(Deregistration("n1"))
    assert await bench.read("Web", consistency) == ["n2"]
    assert bench.published == (set() if bench.is_in_process else {"web"})


@pytest.mark.ci
async def test_random_names_share_messages_and_leave_nothing_at_the_server(bench: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    publishers, messages, read = len(bench.world.role.driver.publications), [], WatchStream.read
    monkeypatch.setattr(WatchStream, "read", lambda stream: messages.append(stream) or read(stream))
    assert await asyncio.gather(*(bench.read(name) for name in ("", "\udcff", *map(str, range(200))))) == [[]] * 202
    assert (bench.published, len(bench.world.role.driver.publications)) == (set(), publishers)
    assert len(messages) < 50


@pytest.mark.ci
@pytest.mark.parametrize("service", ["web", "new"])
async def test_a_watch_goes_on_from_an_answer_and_misses_no_change(bench: Bench, service: str) -> None:
    topics, reader = (Topic(TopicKind.SERVICE, service),), bench.reader()
    before = await bench.read(service)
    async with asyncio.timeout(60):
        assert nodes_in(await reader.wait(topics, Consistency.STALE, lambda _: True, timeout_s=60)) == before
        waiter = asyncio.create_task(reader.wait(topics, Consistency.STALE, lambda reading: "n2" in nodes_in(reading), timeout_s=60))
        await bench.register("n2", service)
        assert nodes_in(await waiter) == [*before, "n2"]
    assert bench.published == {service}


@pytest.mark.ci
async def test_a_large_service_is_subscribed_at_once(bench: Bench) -> None:
    commands = [Registration(Node("n1", "10.0.0.1"), service=Service(f"{number}", "wide")) for number in range(MAX_LISTED + 1)]
    for first in range(0, len(commands), 32):
        await bench.world.role.writes.write(CommandGroup(tuple(commands[first : first + 32])))
    assert len(await bench.read("wide")) == MAX_LISTED + 1
    assert bench.published == {"wide"}


@pytest.mark.ci
async def test_a_node_is_found_in_any_case_and_only_its_id_needs_the_list(bench: Bench) -> None:
    await bench.world.role.writes.write(Registration(Node("Far", "10.0.0.2", NODE_ID)))
    for asked, published in (("FAR", set()), (NODE_ID, {"NODES", "Far"})):
        reading = await bench.reader().read((Topic(TopicKind.NODE, asked),), DEFAULT)
        assert ([node.name for node in reading.views[0].values()], bench.published) == (["Far"], published)


@pytest.mark.ci
async def test_each_token_gets_its_part(bench: Bench) -> None:
    await bench.register("n2", "Web")
    secret = await token(bench.world, 'node "n2" { policy = "read" } service "Web" { policy = "read" }')
    assert [await bench.read("web", secret=each) for each in (MANAGEMENT, secret, "")] == [["n1", "n2"], ["n2"], []]


@pytest.mark.ci
async def test_without_a_server_an_answered_name_is_answered_and_any_other_is_unknown(bench: Bench) -> None:
    await bench.register("n1", "db")
    assert [await bench.read(name, STALE) for name in ("web", "missing")] == [["n1"], []]
    await bench.cut()
    reading = await bench.reader().read((Topic(TopicKind.SERVICE, "web"),), STALE)
    assert (nodes_in(reading), reading.contact.known_leader) == (["n1"], False)
    for name in ("db", "missing"):
        with pytest.raises(NotReady):
            await bench.read(name, STALE)
    assert bench.published == set()


@pytest.mark.ci
async def test_a_released_topic_is_still_answered_without_a_server(bench: Bench) -> None:
    await bench.reader().wait((Topic(TopicKind.SERVICE, "web"),), Consistency.STALE, lambda _: True, timeout_s=20)
    bench.hub._subscriptions.sweep(asyncio.get_running_loop().time() + 1000)
    assert bench.published == set()
    await bench.cut()
    assert await bench.read("web", STALE) == ["n1"]


@pytest.mark.parametrize("is_cut", [pytest.param(False, marks=pytest.mark.ci), True])
async def test_what_the_anonymous_token_may_no_longer_see_is_not_shown_from_an_earlier_answer(bench: Bench, is_cut: bool) -> None:
    async def allow(*policies: Link) -> None:
        await bench.world.role.writes.write(SetAccess(Token(ANONYMOUS_TOKEN, "anonymous", policies=policies)))
        await bench.hub.read((), DEFAULT)
        await bench.hub.callers.permissions("")

    await allow(Link(MANAGEMENT_POLICY))
    assert await bench.read("web", secret="") == ["n1"]
    await allow()
    if is_cut:
        await bench.cut()
    with pytest.raises(NotReady) if is_cut else contextlib.nullcontext():
        assert await bench.read("web", STALE, secret="") == []


@pytest.mark.ci
async def test_dns_needs_no_list_and_without_a_server_denies_nothing(bench: Bench) -> None:
    async def codes(*names: str, qtype: str = "A", **changed: float) -> list[str]:
        limits, rng = DnsSettings(**changed), random.Random(1)
        responder = Responder(Core(limits, rng), bench.reader(""), make_recursion(limits, rng))
        questions = [dns.message.make_query(f"{name}.consul", qtype).to_wire() for name in names]
        with stopped_clock() if bench.upstreams else contextlib.nullcontext():  # a server that is there is never too late
            responses = [await responder.respond(question, Transport.UDP, "127.0.0.1") for question in questions]
        return [dns.rcode.to_text(dns.message.from_wire(response).rcode()) for response in responses]

    policy = Policy(NODE_ID, "dns", rules='node "n3" { policy = "read" } service_prefix "" { policy = "read" }')
    await bench.world.role.writes.write(SetAccess(policy, create=True))
    await bench.world.role.writes.write(SetAccess(Token(ANONYMOUS_TOKEN, "anonymous", policies=(Link(policy.id),))))
    for service in ("web", "db"):
        await bench.register("n3", service)
    assert await codes("web.service", "N3.node", "missing.service") == ["NOERROR", "NOERROR", "NXDOMAIN"]
    assert bench.published == set()
    await bench.cut()
    assert await codes("web.service", "n3.node", "missing.service", "db.service", "n2.node") == ["NOERROR"] * 2 + ["SERVFAIL"] * 3
    assert await codes("web.service", qtype="AAAA") == ["NOERROR"]
    for kept in bench.hub._subscriptions._cache:
        kept.cached_at -= 1200
    bench.hub._subscriptions.confirmations.heard_at -= 1200
    assert await codes("web.service", max_stale_s=600) == ["SERVFAIL"]
    assert await codes("web.service") == ["NOERROR"]


async def twin_of(bench: Bench, secret: str, number: int, expiration_time_ns: int = 0) -> Token:
    """Makes a token with the policies of another one, and lets the hub know it. So it is the newest that sees the same."""
    original = bench.world.role.driver.state.store.access.tokens.find(digest(secret))
    assert original is not None
    accessor_id, twin_secret = (f"{kind}-0000-4000-8000-{number:012}" for kind in ("11111111", "22222222"))
    twin = Token(accessor_id, twin_secret, policies=original.policies, expiration_time_ns=expiration_time_ns)
    await bench.world.role.writes.write(SetAccess(twin, create=True))
    await bench.hub.callers.permissions(twin_secret)
    return twin


async def spoil(bench: Bench, twin: Token, how: str, monkeypatch: pytest.MonkeyPatch) -> None:
    if how == "expired":  # by the clock of the server only
        monkeypatch.setattr(bench.world.role.stream_servicer._access, "clock_ns", lambda: twin.expiration_time_ns)
    elif how == "changed":
        await bench.world.role.writes.write(SetAccess(replace(twin, policies=())))
    else:
        await bench.world.role.writes.write(RemoveAccess(AccessKind.TOKEN, twin.accessor_id))


@pytest.mark.ci
@pytest.mark.parametrize("how", ["deleted", "changed", "expired"])
@pytest.mark.parametrize("consistency", [DEFAULT, STALE])
async def test_the_tokens_of_others_fail_no_read(bench: Bench, monkeypatch: pytest.MonkeyPatch, how: str, consistency: Consistency) -> None:
    own = await token(bench.world, READS_ALL)
    await bench.hub.callers.permissions(own)
    twins = [await twin_of(bench, own, number, 2**62) for number in range(3)]
    monkeypatch.setattr(TokenWatch, "on_states", lambda *_: None)  # the news about them are still on their way
    for twin in twins:
        await spoil(bench, twin, how, monkeypatch)
    for topic in (Topic(TopicKind.SERVICE, "web"), NODES, keys_topic(b"app/")):
        assert len((await bench.reader(own).read((topic,), consistency)).views[0]) == 1


@pytest.mark.ci
@pytest.mark.parametrize("how", ["deleted", "changed"])
async def test_a_view_goes_on_when_the_token_of_its_subscription_ends(bench: Bench, monkeypatch: pytest.MonkeyPatch, how: str) -> None:
    own = await token(bench.world, READS_ALL)
    await bench.hub.callers.permissions(own)
    twin, reader = await twin_of(bench, own, 0), bench.reader(own)
    view = (await reader.read((NODES,), DEFAULT)).views[0]
    sizes: list[int] = []
    view.listen(lambda: sizes.append(len(view)))
    waiter = asyncio.create_task(reader.wait((NODES,), Consistency.STALE, lambda reading: "n2" in nodes_in(reading), timeout_s=60))
    await spoil(bench, twin, how, monkeypatch)
    with pytest.raises(PermissionDenied) if how == "deleted" else contextlib.nullcontext():
        assert nodes_in(await bench.reader(twin.secret_id).read((NODES,), DEFAULT)) == []
    await bench.register("n2", "Web")
    assert (await waiter).views[0] is view
    assert 0 not in sizes, "a reader that has the view would answer that there are no nodes"
