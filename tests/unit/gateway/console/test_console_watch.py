"""``/v1/console/watch``: the streams of one gateway, on a clock that does not wait."""

import asyncio
import contextlib
import gc
import zlib
from itertools import pairwise

import msgspec
import pytest
from prometheus_client import REGISTRY

from rostra.common.access.caller import unrestricted
from rostra.errors import Busy, Unavailable
from rostra.gateway.console.events import COMMENT, gzipped
from rostra.gateway.console.lists import NON_BLOCKING
from rostra.gateway.console.watch import MAX_STREAMS, Watches
from rostra.gateway.settings import GatewaySettings, Limits
from rostra.v1 import common_pb2
from rostra.v1 import console_pb2 as console
from rostra.views.access.callers import EVERYBODY, TokenPermissions
from tests.support.virtual_time import START_S, run, stopped_clock
from tests.support.waiting import until

from ..conftest import World


class Servers:
    """A list of services. A request with an index waits for a change."""

    def __init__(self, *names):
        self.index = 1
        self.rows = dict.fromkeys(names, 0)
        self.asked = 0
        self.failure = None
        self.changed = asyncio.Event()

    def set(self, name, since_ms=1):
        self.rows[name] = since_ms
        self.index += 1
        self.changed.set()
        self.changed = asyncio.Event()

    async def ask(self, options):
        self.asked += 1
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(options.wait_s):
                while options.wait_index >= self.index:
                    await self.changed.wait()
        if self.failure is not None:
            raise self.failure
        return {"index": self.index, "now_ms": self.index, "total": len(self.rows), "rows": [self.row(name) for name in self.rows]}

    def row(self, name):
        return {"name": name, "since_ms": self.rows[name]}


def decoded(event):
    name, data, *_ = (event if isinstance(event, bytes) else event.text).decode().split("\n")
    return name.removeprefix("event: "), msgspec.json.decode(data.removeprefix("data: "))


def clock():
    return asyncio.get_running_loop().time() - START_S


def streams():
    return REGISTRY.get_sample_value("rostra_gateway_console_streams")


def test_a_page_gets_the_whole_list_and_then_only_what_changed():
    async def main():
        servers = Servers("a", "b", "c")
        stream = await Watches().stream("services", "all", servers.ask, EVERYBODY)
        assert decoded(await anext(stream)) == ("all", {"index": 1, "now_ms": 1, "total": 3, "rows": [servers.row(name) for name in "abc"]})
        servers.set("b", 7)
        assert decoded(await anext(stream)) == ("change", {"top": {"index": 2, "now_ms": 2}, "set": {"b": servers.row("b")}, "gone": []})
        del servers.rows["a"]
        servers.set("d")
        found = {"top": {"index": 3, "now_ms": 3}, "set": {"d": servers.row("d")}, "gone": ["a"], "order": ["b", "c", "d"]}
        assert decoded(await anext(stream)) == ("change", found)
        await stream.aclose()

    run(main())


def test_lists_without_keys_are_sent_whole():
    async def main():
        servers = Servers("a")
        stream = await Watches().stream("changes", "all", servers.ask, EVERYBODY)
        await anext(stream)
        servers.set("b")
        assert decoded(await anext(stream)) == ("all", await servers.ask(NON_BLOCKING))
        await stream.aclose()

    run(main())


def test_time_that_passes_is_no_change():
    async def main():
        servers = Servers("a")
        stream = await Watches().stream("changes", "all", servers.ask, EVERYBODY)
        await anext(stream)
        servers.index += 1
        assert (await anext(stream), clock()) == (COMMENT, 15)
        servers.set("b")
        assert decoded(await anext(stream))[1]["index"] == servers.index
        await stream.aclose()

    run(main())


def test_equal_requests_are_sent_once_for_all_readers():
    async def main():
        servers, watches = Servers("a"), Watches()
        readers = [await watches.stream("services", "all", servers.ask, EVERYBODY) for _ in range(20)]
        assert len({await anext(reader) for reader in readers}) == 1
        waiting = [asyncio.ensure_future(anext(reader)) for reader in readers]
        await asyncio.sleep(1)
        asked = servers.asked
        servers.set("a")
        assert {decoded(event)[0] for event in await asyncio.gather(*waiting)} == {"change"}
        assert asked == servers.asked == 2
        for reader in readers:
            await reader.aclose()

    run(main())


def test_there_are_at_most_four_events_a_second():
    async def main():
        servers = Servers("a")
        stream = await Watches().stream("services", "all", servers.ask, EVERYBODY)

        async def change():
            while True:
                servers.set("a", servers.index)
                await asyncio.sleep(0.01)

        changing, times = asyncio.ensure_future(change()), []
        for _ in range(20):
            event = decoded(await anext(stream))[1]
            times.append(clock())
        assert all(later - earlier >= 0.249 for earlier, later in pairwise(times))
        assert times[-1] - times[0] < 6
        assert event["set"]["a"]["since_ms"] >= servers.index - 2, "an event has the latest state"
        changing.cancel()
        await stream.aclose()

    run(main())


def test_a_quiet_stream_sends_a_comment_now_and_then():
    async def main():
        servers = Servers("a")
        stream = await Watches().stream("services", "all", servers.ask, EVERYBODY)
        await anext(stream)
        assert [(await anext(stream), clock()) for _ in range(3)] == [(COMMENT, 15), (COMMENT, 30), (COMMENT, 45)]
        await stream.aclose()

    run(main())


def test_a_slow_reader_gets_the_whole_list_instead_of_what_it_missed():
    async def main():
        servers, watches = Servers("a"), Watches()
        slow, quick = [await watches.stream("services", "all", servers.ask, EVERYBODY) for _ in range(2)]
        await anext(slow), await anext(quick)
        for name in "bcd":
            servers.set(name)
            assert list(decoded(await anext(quick))[1]["set"]) == [name]
        event, response = decoded(await anext(slow))
        assert (event, [row["name"] for row in response["rows"]]) == ("all", list("abcd"))
        await slow.aclose(), await quick.aclose()

    run(main())


def test_the_others_go_on_when_the_reader_that_asks_leaves():
    async def main():
        servers, watches = Servers("a"), Watches()
        first, second = [await watches.stream("services", "all", servers.ask, EVERYBODY) for _ in range(2)]
        await anext(first), await anext(second)
        waiting = [asyncio.ensure_future(anext(reader)) for reader in (first, second)]
        await asyncio.sleep(1)
        waiting[0].cancel()
        await asyncio.wait(waiting[:1])
        servers.set("b")
        assert "b" in decoded(await waiting[1])[1]["set"]
        await second.aclose()

    run(main())


def test_nothing_runs_without_readers():
    async def main():
        servers = Servers("a")
        stream = await Watches().stream("services", "all", servers.ask, EVERYBODY)
        await anext(stream)
        assert streams() == 1
        await stream.aclose()
        asked = servers.asked
        await asyncio.sleep(60)
        assert (servers.asked, streams()) == (asked, 0)
        assert asyncio.all_tasks() == {asyncio.current_task()}

    run(main())


def test_a_stream_ends_when_the_permissions_of_its_token_change():
    async def main():
        servers, watches, permissions = Servers("a"), Watches(), TokenPermissions(unrestricted(), {})
        ended, other = [await watches.stream("services", "all", servers.ask, each) for each in (permissions, EVERYBODY)]
        await anext(ended), await anext(other)
        last = asyncio.ensure_future(anext(ended, "end"))
        await asyncio.sleep(1)
        permissions.invalidate()
        assert (await last, clock()) == ("end", 1)
        servers.set("b")
        assert "b" in decoded(await anext(other))[1]["set"]
        await other.aclose()

    run(main())


def test_all_streams_end_when_no_server_answers():
    async def main():
        servers, watches = Servers("a"), Watches()
        readers = [await watches.stream("services", "all", servers.ask, EVERYBODY) for _ in range(3)]
        for reader in readers:
            await anext(reader)
        servers.failure = Unavailable("no server")
        assert await asyncio.gather(*(anext(reader, "end") for reader in readers)) == ["end"] * 3
        assert clock() < 11, "one of them finds out for all"
        assert streams() == 0
        with pytest.raises(Unavailable):
            await watches.stream("services", "all", servers.ask, EVERYBODY)

    run(main())


def test_the_number_of_streams_is_limited():
    async def main():
        servers, watches = Servers("a"), Watches()
        readers = [await watches.stream("services", number % 7, servers.ask, EVERYBODY) for number in range(MAX_STREAMS)]
        for reader in readers:
            await anext(reader)
        with pytest.raises(Busy, match="Too many console streams"):
            await watches.stream("services", "all", servers.ask, EVERYBODY)
        await readers.pop().aclose()
        readers.append(await watches.stream("services", "all", servers.ask, EVERYBODY))
        for reader in readers:
            await reader.aclose()

    run(main())


def test_a_compressed_stream_is_one_gzip_file():
    async def main():
        servers = Servers(*(f"service-{number}" for number in range(200)))
        watches, permissions = Watches(), TokenPermissions(unrestricted(), {})
        streams = [gzipped(await watches.stream("services", "all", servers.ask, permissions)) for _ in range(2)]
        unpackers = [zlib.decompressobj(31) for _ in streams]
        parts = [await anext(stream) for stream in streams]
        texts = [unpacker.decompress(part) for unpacker, part in zip(unpackers, parts, strict=True)]
        assert texts[0] == texts[1]
        assert len(decoded(texts[0])[1]["rows"]) == 200
        assert len(parts[0]) < len(texts[0]) / 5
        servers.set("service-7")
        assert "service-7" in decoded(unpackers[0].decompress(await anext(streams[0])))[1]["set"]
        permissions.invalidate()
        assert unpackers[0].decompress(await anext(streams[0])) == b""
        assert unpackers[0].eof, "length and checksum are right"
        await streams[1].aclose()

    run(main())


def services(index, *names):
    meta = common_pb2.ReadMeta(index=index)
    rows = [console.ServiceHealth(name=name) for name in names]
    return console.ListServiceHealthResponse(summary=console.ListSummary(meta=meta), rows=rows)


@pytest.mark.ci
async def test_a_client_reads_events_from_the_gateway(world):
    world.console.show(services(1, "web"))
    connection = await world.connect()
    connection.send("GET", "/v1/console/watch?list=services&q=w")
    head = await connection.receive(head_only=True)
    assert (head.status, head.headers["content-type"], head.headers["x-accel-buffering"]) == (200, "text/event-stream", "no")
    chunks = connection._chunks()
    assert decoded(await anext(chunks))[1]["rows"][0]["name"] == "web"
    world.console.show(services(2, "web", "web-2"))
    assert list(decoded(await anext(chunks))[1]["set"]) == ["web-2"]
    assert {asked.window.query for asked in world.console.asked} == {"w"}
    assert streams() == 1
    connection.writer.close()
    await until(lambda: streams() == 0 and world.console.waiting == 0)


@pytest.mark.ci
async def test_streams_share_an_answer_only_if_they_ask_for_the_same(world):
    world.console.show(services(1, "web"))
    connections = [await world.connect() for _ in range(3)]
    for connection, text in zip(connections, "aab", strict=True):
        connection.send("GET", f"/v1/console/watch?list=services&q={text}")
        await connection.receive(head_only=True)
        await anext(connection._chunks())
    await until(lambda: world.console.waiting == 2)
    assert sorted(asked.window.query for asked in world.console.asked) == ["a", "a", "b", "b"]
    for connection in connections:
        connection.writer.close()
    await until(lambda: streams() == 0)


@pytest.mark.ci
async def test_a_client_that_stops_reading_does_not_hold_the_others(world):
    world.console.show(services(1, *(f"{number:0200}" for number in range(500))))
    connections = [await world.connect() for _ in range(2)]
    for connection in connections:
        connection.send("GET", "/v1/console/watch?list=services")
    await connections[1].receive(head_only=True)
    chunks = connections[1]._chunks()
    for index in range(2, 5):
        await anext(chunks)
        world.console.show(services(index, *(f"{index}{number:0200}" for number in range(500))))
    assert decoded(await anext(chunks))[0] == "change"
    for connection in connections:
        connection.writer.close()
    await until(lambda: streams() == 0)


@pytest.mark.ci
async def test_a_client_that_never_reads_is_given_up(monkeypatch):
    monkeypatch.setattr("rostra.gateway.server.listener.SWEEP_INTERVAL_S", 3600.0)  # only the test sweeps
    world = World()
    await world.start(GatewaySettings(limits=Limits(write_timeout_s=0.0, write_buffer_bytes=1024)))
    connection = await world.connect()
    connection.writer.transport.pause_reading()
    connection.send("GET", "/v1/console/watch?list=services")
    (served,) = world.role.listener._connections
    gc.disable()  # what the stream holds must be free at once
    try:
        index = 0
        while served._writable is None:  # until an event waits for the client
            index += 1
            world.console.show(services(index, *(f"{index}{number:0200}" for number in range(2000))))
            await until(lambda: world.console.waiting == 0)
            await until(lambda: world.console.waiting == 1 or served._writable is not None)
        for _ in range(2):
            world.role.listener.sweep()
        async with asyncio.timeout(5):
            await until(lambda: streams() == 0)
    finally:
        gc.enable()
    await world.stop()


async def test_a_quiet_stream_is_not_idle_and_ends_with_the_gateway():
    world = World()
    await world.start(GatewaySettings(limits=Limits(idle_timeout_s=0.0, write_timeout_s=0.0, header_timeout_s=0.0)))
    world.console.show(services(1, "web"))
    connection = await world.connect()
    connection.send("GET", "/v1/console/watch?list=services")
    await connection.receive(head_only=True)
    chunks = connection._chunks()
    await anext(chunks)
    for _ in range(3):
        world.role.listener.sweep()
    world.console.show(services(2, "web", "web-2"))
    assert "web-2" in decoded(await anext(chunks))[1]["set"]
    with stopped_clock():
        await world.stop()
    assert await connection.closed()
    assert streams() == 0


@pytest.mark.ci
@pytest.mark.parametrize(
    ("target", "text"), [("", "parameter list: must be one of"), ("?list=find", "list"), ("?list=services&limit=x", "limit")]
)
async def test_a_bad_request_is_refused_before_the_stream_begins(world, target, text):
    response = await world.get(f"/v1/console/watch{target}")
    assert response.status == 400
    assert text in response.text
