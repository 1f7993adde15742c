"""What is sent to the service manager during a long start, and when it is busy."""

import socket
from collections.abc import Iterator
from contextlib import closing, suppress

import pytest

from rostra.agent import supervision
from rostra.agent.supervision import ServiceManager


@pytest.fixture
def listener() -> Iterator[socket.socket]:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as listener:
        listener.bind("")
        listener.settimeout(30.0)
        yield listener


@pytest.fixture
def manager(listener: socket.socket) -> Iterator[ServiceManager]:
    with closing(ServiceManager(listener.getsockname().decode().replace("\0", "@"))) as manager:
        yield manager


@pytest.fixture
def at_the_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(supervision, "START_LIMIT_S", 0.0)


def heard(listener: socket.socket) -> list[bytes]:
    listener.setblocking(False)
    messages = []
    with suppress(BlockingIOError):
        while True:
            messages.append(listener.recv(4096))
    return messages


def test_a_start_that_blocks_the_process_is_ready_at_the_limit_and_stays_alive(at_the_limit, listener, manager):
    manager.watchdog_s = 0.02
    manager.start_startup_thread()
    assert [listener.recv(4096) for _ in range(3)] == [b"READY=1\nSTATUS=Starting", b"WATCHDOG=1", b"WATCHDOG=1"]


def test_own_work_after_a_short_wait_is_not_ready_before_the_ports_are_open(listener, manager):
    manager.waiting("gossip")
    manager.starting()
    manager.running("a", ["dns"])
    assert heard(listener) == [b"STATUS=Waiting for gossip", b"STATUS=Starting", b"READY=1\nSTATUS=Waiting for dns"]


def test_a_process_that_replaces_another_is_not_ready_at_any_limit(at_the_limit, listener, manager):
    manager.is_replacement = True
    manager.waiting("gossip")
    manager.running("a", ["dns"])
    manager.running("a", [])
    assert heard(listener) == [b"STATUS=Waiting for gossip", b"STATUS=Waiting for dns", b"READY=1\nSTATUS=Serving a"]


def test_news_that_a_busy_manager_did_not_take_are_sent_again(listener, manager):
    for _ in range(5000):
        manager.alive()
    manager.running("a", [])
    assert set(heard(listener)) == {b"WATCHDOG=1"}
    manager.running("a", [])
    manager.running("a", [])
    assert heard(listener) == [b"READY=1\nSTATUS=Serving a"]


def test_no_status_follows_the_stop(listener, manager):
    manager.stopping()
    manager.running("a", ["consensus"])
    assert heard(listener) == [b"STOPPING=1\nSTATUS=Stopping"]
