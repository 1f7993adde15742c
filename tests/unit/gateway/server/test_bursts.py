"""A burst of blocking queries begins over many turns of the loop, and holds up no other request. No request is lost by waiting."""

from unittest.mock import Mock

import pytest

from rostra.gateway.server.listener import QUERIES_PER_ITERATION
from rostra.gateway.server.protocol import HttpProtocol
from rostra.gateway.settings import Limits
from tests.support.waiting import until

from ..conftest import World
from .refusals import refused

WATCH = b"GET /v1/nothing?index=1 HTTP/1.1\r\nHost: localhost\r\n\r\n"
OTHER = b"OPTIONS * HTTP/1.1\r\nHost: localhost\r\n\r\n"


def sending(world: World, data: bytes) -> HttpProtocol:
    protocol = HttpProtocol(world.role.listener)
    protocol.connection_made(Mock(is_closing=lambda: False, get_extra_info=lambda _: None, get_write_buffer_size=lambda: 0))
    protocol.data_received(data)
    return protocol


def statuses(protocol: HttpProtocol) -> list[int]:
    return [int(call.args[0][9:12]) for call in protocol.transport.write.call_args_list]


async def test_other_requests_pass_a_burst_and_each_connection_keeps_its_order(world: World) -> None:
    *burst, pipelining, gone = (sending(world, WATCH) for _ in range(10 * QUERIES_PER_ITERATION))
    other = sending(world, b"GET /v1/nothing HTTP/1.1\r\nHost: localhost\r\n\r\n")
    pipelining.data_received(OTHER)
    gone.connection_lost(None)
    await until(lambda: len(statuses(other)) == 1 and len(statuses(pipelining)) == 2)
    assert statuses(pipelining) == [404, 200]
    assert statuses(burst[-1]) == []
    await until(lambda: all(statuses(each) == [404] for each in burst))
    assert statuses(gone) == []
    for each in (*burst, pipelining, other):
        each.connection_lost(None)


async def test_the_first_query_for_a_topic_is_parked_and_leaves_nothing_behind(world: World) -> None:
    watch = b"GET /v1/health/service/new?index=999999 HTTP/1.1\r\nHost: localhost\r\n\r\n"
    peek, missing = world.hub.peek, iter([True])
    setattr(world.hub, "peek", lambda *asked: None if next(missing, False) else peek(*asked))
    protocol, slots = sending(world, watch), world.role.listener.reads.query_slots
    await until(lambda: slots.taken == 1)
    assert protocol._current is not None
    assert protocol._current.may_run_indefinitely, "it is parked, and not a task"
    protocol.connection_lost(None)
    assert slots.taken == 0


@pytest.mark.ci
async def test_a_query_that_waits_for_its_turn_is_no_idle_connection(world: World) -> None:
    world.role.listener.limits = Limits(idle_timeout_s=10.0)
    burst = [sending(world, WATCH) for _ in range(3 * QUERIES_PER_ITERATION)]
    for each in burst[QUERIES_PER_ITERATION:]:
        for now in (1.0, 100.0, 200.0):
            each.sweep(now)
        each.transport.close.assert_not_called()
    await until(lambda: all(statuses(each) == [404] for each in burst))
    counted = refused("idle_timeout")
    for each in burst:
        each.sweep(300.0)
        each.sweep(310.0)
        each.connection_lost(None)
    assert refused("idle_timeout") == counted + len(burst)


@pytest.mark.parametrize("begun", [0, 10])
async def test_a_request_that_came_while_the_process_stood_still_is_answered(world: World, begun: int) -> None:
    connection = await world.connect()
    connection.writer.write(OTHER[:begun])
    await until(lambda: world.role.listener.connections == 1)
    (protocol,) = world.role.listener._connections
    await until(lambda: protocol._in_message == bool(begun))
    protocol.sweep(1.0)
    connection.writer.write(OTHER[begun:])
    protocol.sweep(1000.0)
    assert (await connection.receive()).status == 200


async def test_a_request_that_is_not_read_because_of_earlier_ones_is_not_late(world: World) -> None:
    index, connection = world.hub.register("n1"), await world.connect()
    connection.writer.write(b"GET /v1/catalog/nodes?index=%d HTTP/1.1\r\nHost: localhost\r\n\r\n" % index + OTHER + OTHER[:10])
    await until(lambda: world.blocked == 1)
    (protocol,) = world.role.listener._connections
    protocol.sweep(1.0)
    protocol.sweep(1000.0)
    connection.writer.write(OTHER[10:])
    world.hub.register("n2")
    assert [(await connection.receive()).status for _ in range(3)] == [200] * 3


async def test_queries_get_an_answer_when_the_listener_closes_before_their_turn(world: World) -> None:
    burst = [
        sending(world, b"GET /v1/catalog/nodes?index=999 HTTP/1.1\r\nHost: localhost\r\n\r\n") for _ in range(2 * QUERIES_PER_ITERATION)
    ]
    for each in burst:
        assert not each.finish()
        assert statuses(each) == [500]
        each.connection_lost(None)
