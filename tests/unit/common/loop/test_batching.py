"""Requests that share a message to another process."""

import asyncio

import pytest

from rostra.common.loop import batching
from rostra.common.loop.batching import CLIENT_ITERATIONS, FULL_BATCH, ReturningClients, wait_for_batch
from tests.support.virtual_time import in_virtual_time


def turns_of(work, each_turn=lambda: None):
    """Runs a coroutine manually, and returns how often it has yielded. It must not wait for a future."""
    turns = 0
    for awaited in work.__await__():
        assert awaited is None
        each_turn()
        turns += 1
    return turns


@in_virtual_time
async def test_a_sequential_client_never_waits():
    queue = []
    clients = ReturningClients(queue.__len__)
    for _ in range(3):
        queue.append("request")
        assert turns_of(clients.wait()) == 0
        queue.clear()
        clients.note_completed(1)


@pytest.mark.parametrize(("returning", "turns"), [(2, 4), (0, CLIENT_ITERATIONS)])
@in_virtual_time
async def test_a_message_waits_briefly_for_the_clients_of_the_last_one(returning, turns):
    queue = ["request"] * 8
    clients = ReturningClients(queue.__len__)
    clients.note_completed(8)
    assert turns_of(clients.wait(), lambda: queue.extend(["request"] * returning)) == turns
    assert turns_of(clients.wait()) == 0


@pytest.mark.parametrize(("turn_s", "turns"), [(0, FULL_BATCH), (batching.MAX_WAIT_S, 1)])
@in_virtual_time
async def test_endless_arrivals_cannot_hold_a_message_back(monkeypatch, turn_s, turns):
    queue = []
    with monkeypatch.context() as patch:
        patch.setattr(asyncio.get_running_loop(), "time", lambda: len(queue) * turn_s)
        assert turns_of(wait_for_batch(queue.__len__), lambda: queue.append("request")) == turns
