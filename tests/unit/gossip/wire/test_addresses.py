"""Addresses that others send, over real sockets: none of them ends the process. uvloop, on which agents run, refuses some of them in
another way than asyncio's own loop, on which a program that embeds a pool may run."""

import asyncio
import random
import socket
from collections import Counter
from collections.abc import Callable, Coroutine
from typing import Any
from unittest.mock import Mock

import pytest
import uvloop
from msgspec import structs

from rostra.gossip.pool import Pool, PoolConfig
from rostra.gossip.swim.timing import LAN
from rostra.gossip.transport import PacketSocket
from rostra.gossip.wire.address import Address
from rostra.gossip.wire.errors import Reason
from rostra.gossip.wire.messages import Ack, Alive, IndirectPing, PacketMessage, Ping, User, decode_row, encode_message
from rostra.gossip.wire.packets import decode_packet
from rostra.gossip.wire.serf_messages import Query, QueryFlag, encode_serf
from rostra.gossip.wire.versions import OURS
from tests.support.ports import free_port
from tests.support.waiting import until

from ..hostile import SOURCE, Target

PROBING = structs.replace(LAN, probe_interval_s=0.05, probe_timeout_s=0.02, gossip_interval_s=0.01)
MAPPED = Address.parse("::ffff:127.0.0.1", 0).ip

type Run = Callable[[Callable[[], Coroutine[Any, Any, None]]], None]


@pytest.fixture(params=[uvloop.new_event_loop, asyncio.new_event_loop], ids=["uvloop", "asyncio"])
def run(request: pytest.FixtureRequest) -> Run:
    """Runs a coroutine to its end, on either loop."""

    def run_all(test: Callable[[], Coroutine[Any, Any, None]]) -> None:
        with asyncio.Runner(loop_factory=request.param) as runner:
            runner.run(asyncio.wait_for(test(), 60))

    return run_all


class Stranger:
    """A socket that speaks the protocol to one pool."""

    def __init__(self, pool: Pool) -> None:
        self._pool = pool.address.endpoint
        self._socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._socket.setblocking(False)
        self._socket.bind(("127.0.0.1", 0))
        self.port: int = self._socket.getsockname()[1]

    def say(self, message: PacketMessage) -> None:
        self._socket.sendto(encode_message(message), self._pool)

    async def hears(self, kind: type[Any], sequence: int | None = None) -> Any:
        """The first message of that kind."""
        while True:
            data = await asyncio.get_running_loop().sock_recv(self._socket, 65_535)
            for message in decode_packet(data).messages:
                if isinstance(message, kind) and sequence in (None, getattr(message, "sequence", None)):
                    return message

    def close(self) -> None:
        self._socket.close()


async def with_pool(test: Callable[[Pool, Stranger], Coroutine[Any, Any, None]]) -> None:
    """One pool and a stranger; the pool must still run, and answer, when the test is done."""
    pool = Pool(PoolConfig("lan", "a", "127.0.0.1", 0, {"role": "test"}, timing=PROBING))
    task = asyncio.create_task(pool.run())
    await pool.ready.wait()
    stranger = Stranger(pool)
    try:
        await test(pool, stranger)
        stranger.say(Ping(sequence=4711))
        await stranger.hears(Ack, 4711)
        assert not task.done()
    finally:
        stranger.close()
        task.cancel()
        await asyncio.wait([task])


def all_that_name(address: Address) -> tuple[PacketMessage, ...]:
    """Every message in which a stranger can specify where to send to."""
    ip, port = address
    rest: dict[str, Any] = {"source_node": "x", "filters": (), "relay_factor": 0, "timeout_ns": 1, "name": "q", "payload": b""}
    query = Query(ltime=1, query_id=1, ip=ip, port=port, flags=QueryFlag.ACK, **rest)
    return (
        Ping(sequence=1, source_ip=ip, source_port=port),
        IndirectPing(sequence=2, node="x", target_ip=ip, target_port=port),
        User(payload=encode_serf(query)),
        alive("far", ip, port),
    )


def alive(name: str, ip: bytes, port: int) -> Alive:
    return Alive(incarnation=1, node=name, ip=ip, port=port, meta=b"", versions=bytes(OURS))


def test_a_member_with_its_ipv4_address_in_16_bytes_is_probed_there_and_passed_on_as_it_came(run: Run) -> None:
    async def test(pool: Pool, stranger: Stranger) -> None:
        stranger.say(alive("serf", MAPPED, stranger.port))
        probe = await stranger.hears(Ping)
        assert probe.node == "serf"
        assert {member.address for member in pool.members()} == {"127.0.0.1"}
        rows = {row.name: row.ip for row in map(decode_row, pool._core.membership.rows())}
        assert rows == {"a": pool.address.ip, "serf": MAPPED}

    run(lambda: with_pool(test))


def test_a_ping_whose_source_is_an_ipv4_address_in_16_bytes_is_answered_there(run: Run) -> None:
    async def test(pool: Pool, stranger: Stranger) -> None:
        stranger.say(Ping(sequence=1, source_ip=MAPPED, source_port=stranger.port))
        await stranger.hears(Ack, 1)

    run(lambda: with_pool(test))


@pytest.mark.parametrize("host", ["::1", "127.255.255.255"], ids=["other family", "broadcast"])
def test_an_address_to_which_the_socket_cannot_send_is_an_error_that_is_counted(run: Run, host: str) -> None:
    """Wherever it comes from: a member, a ping, a ping for another, a query."""
    ip = Address.parse(host, 0).ip

    async def test(pool: Pool, stranger: Stranger) -> None:
        for message in all_that_name(Address(ip, free_port())):
            errors = pool.stats().get("send_errors", 0)
            stranger.say(message)
            await until(lambda before=errors: pool.stats().get("send_errors", 0) != before)

    run(lambda: with_pool(test))


@pytest.mark.parametrize("host", ["0.0.0.0", "::ffff:0.0.0.0", "::", "224.0.0.1", "::ffff:224.0.0.1", "255.255.255.255", "ff02::1"])
def test_nothing_is_sent_to_an_address_that_is_not_of_one_host(host: str) -> None:
    for message in all_that_name(Address.parse(host, 7946)):
        target = Target(random.Random(1))
        target.core.take_output()
        target.core.receive_packet(encode_message(message), SOURCE, target.now)
        assert target.core.refused == {Reason.BAD_ADDRESS: 1}
        assert target.core.take_output().packets == []
        assert len(target.core.membership.nodes) == 1


def test_a_socket_on_all_addresses_of_both_families_names_ipv4_in_ipv6() -> None:
    """Not bound here, where it would be open to the network."""
    sent: list[tuple[str, int]] = []
    with socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as unbound:
        packets = PacketSocket(unbound, lambda data, source: None, Counter())
    packets.connection_made(Mock(is_closing=lambda: False, sendto=lambda data, where: sent.append(where)))
    for host in ("10.0.0.1", "::ffff:10.0.0.1", "fd00::1"):
        packets.send(Address.parse(host, 7946), b"x")
    assert sent == [("::ffff:10.0.0.1", 7946), ("::ffff:10.0.0.1", 7946), ("fd00::1", 7946)]
