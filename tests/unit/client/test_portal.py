"""The event loop behind the synchronous client. ``tests/process/client`` has real forks, uWSGI and gevent."""

import asyncio
import socket
from concurrent.futures import Future
from types import SimpleNamespace

import pytest

from rostra.client import forks, portal, sync, threads
from rostra.client.connection import Connection

from .virtual_agent import VirtualAgent, VirtualConnection


@pytest.fixture(autouse=True)
def own_portal(monkeypatch):
    """A portal as in the master process of uWSGI, where no thread may outlive its users."""
    monkeypatch.setattr(portal, "_portal", portal._Portal())
    monkeypatch.setattr(threads, "may_stay_in_background", lambda: False)
    return portal._portal


def test_a_lock_is_held_within_its_block_and_leaves_no_thread(own_portal, monkeypatch):
    agent = VirtualAgent()

    async def open_connection(*_):
        return VirtualConnection(agent)

    monkeypatch.setattr(Connection, "open", open_connection)
    with sync.Client().lock("k") as lock:
        assert lock.is_held
        assert own_portal.thread.is_alive()
    assert not lock.is_held
    assert not own_portal.thread.is_alive()


def test_a_loop_closes_its_connections_when_it_stops():
    async def connect():
        return Connection(*await asyncio.open_connection(sock=client))

    client, server = socket.socketpair()
    with client, server:
        connection = portal.run(connect())
        assert connection.loop.is_closed()
        assert server.recv(1, socket.MSG_DONTWAIT) == b""


def test_the_loop_is_one_that_a_child_leaves_to_its_parent():
    async def is_registered():
        return asyncio.get_running_loop() in forks._selectors

    assert portal.run(is_registered())


def test_a_caller_blocks_instead_of_polling(own_portal, monkeypatch):
    """Under gevent, polling would never let the loop run."""
    future, polls = Future(), iter([False, True])
    monkeypatch.setattr(future, "done", lambda: next(polls))
    monkeypatch.setattr(future, "exception", lambda _: future.set_result("done"))
    monkeypatch.setattr(future, "result", lambda: Future.result(future, 0))
    assert own_portal._result(future) == "done"


def test_a_watch_that_was_waiting_at_a_fork_restarts():
    starts = iter(["parent", "child"])

    async def watch(_):
        yield next(starts)
        raise portal.Forked("the process has forked")

    class Part(SimpleNamespace):
        values = sync.Looping(watch)

    values = Part(_inner=None).values()
    assert [next(values), next(values)] == ["parent", "child"]
