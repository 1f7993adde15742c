"""The write queue in front of a catalog's gRPC methods."""

import os

import pytest

from rostra.common.listener.rate_limited_methods import OPERATIONS, QUEUED, with_rates
from rostra.common.listener.rates import Rates
from rostra.common.listener.write_queue import MIN_WINDOW
from rostra.common.model.catalog import Node, Registration
from rostra.common.model.changes import Command
from rostra.common.model.keys import KeyOperation, KeyVerb, Transaction
from rostra.common.role_clients.catalog_stream import CatalogStreamClient, NumberedWrite, prepare_write
from rostra.common.role_clients.keys import KeyValueClient
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.errors import Overloaded
from tests.support.overload import saturated

from ..conftest import World
from ..fake_consensus_servicer import IDENTITY

PUT = KeyOperation(KeyVerb.SET, b"k", b"v")
SYNC = Registration(Node(name="n9", address="10.0.0.9"))
CLIENT = "10.0.0.7"


def numbered(sequence: int, command: Command, client: str) -> NumberedWrite:
    return NumberedWrite(sequence, prepare_write(command, os.urandom(16)), 60.0, "", client, "")


def server_port(world: World, rates: Rates) -> InProcessChannel:
    return InProcessChannel(with_rates(world.handlers, rates, for_clients=False))


async def test_a_unary_write_is_refused(in_process_world: World) -> None:
    assert OPERATIONS.keys() >= QUEUED
    rates = Rates()
    keys = KeyValueClient(server_port(in_process_world, rates))
    await keys.transact(Transaction((PUT,)))
    async with saturated(rates.writes, refuses=True) as room:
        assert room == MIN_WINDOW
        with pytest.raises(Overloaded):
            await keys.transact(Transaction((PUT,)))


async def test_an_agent_syncs_while_the_writes_of_its_clients_are_refused(in_process_world: World) -> None:
    rates = Rates()
    client = CatalogStreamClient(server_port(in_process_world, rates), IDENTITY, "gateway")
    async with client.write() as stream, saturated(rates.writes, refuses=True):
        await stream.send([numbered(1, PUT, CLIENT)])
        assert isinstance((await stream.receive())[0].error, Overloaded)
        await stream.send([numbered(2, SYNC, "")])
        assert (await stream.receive())[0].error is None


async def test_a_sync_overtakes_the_waiting_writes_of_its_stream_which_keep_their_order(in_process_world: World) -> None:
    rates = Rates()
    async with CatalogStreamClient(server_port(in_process_world, rates), IDENTITY, "gateway").write() as stream:
        async with saturated(rates.writes, refuses=False):
            await stream.send([*(numbered(number, PUT, CLIENT) for number in range(1, 5)), numbered(5, SYNC, "")])
            assert [(result.sequence, result.error) for result in await stream.receive()] == [(5, None)]
        await stream.send([numbered(6, PUT, CLIENT)])
        by_index: dict[int, int] = {}
        while len(by_index) < 5:
            for result in await stream.receive():
                assert result.error is None
                by_index[result.index] = result.sequence
    assert [by_index[index] for index in sorted(by_index)] == [1, 2, 3, 4, 6]
    async with saturated(rates.writes, refuses=False) as room:
        assert room == MIN_WINDOW
