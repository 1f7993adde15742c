"""Peers that do not speak gRPC to the server port are found through the kernel, and logged once."""

import asyncio
import logging
import socket
import sys

import pytest
from prometheus_client import REGISTRY

from rostra.common.listener.closed_connections import ClosedConnection, find_closed_connections
from rostra.common.listener.refused_peers import RefusedPeers
from tests.support.ports import free_port
from tests.support.waiting import eventually

linux = pytest.mark.skipif(sys.platform != "linux", reason="only Linux tells")


def refused() -> float:
    return REGISTRY.get_sample_value("rostra_server_port_refused_total") or 0.0


class Watched(RefusedPeers):
    """Scans come one after the other, without waiting; the last one is the end."""

    def __init__(self, *scans: set[ClosedConnection] | OSError) -> None:
        self.scans = list(scans)
        self.has_reported = asyncio.Event()
        super().__init__(8300, "10.0.0.9", self.next_scan, self.pause)

    def next_scan(self, port: int, host: str) -> set[ClosedConnection]:
        assert (port, host) == (8300, "10.0.0.9")
        scan = self.scans.pop(0)
        if isinstance(scan, OSError):
            raise scan
        return scan

    async def pause(self, seconds: float) -> None:
        if not self.scans:
            self.has_reported.set()
            await asyncio.Event().wait()

    async def watch(self) -> None:
        await self.start()
        task = asyncio.create_task(self.run())
        await self.has_reported.wait()
        task.cancel()
        await asyncio.wait([task])


A1, A2, A3 = (ClosedConnection("10.0.0.1", port) for port in (1, 2, 3))
B1 = ClosedConnection("10.0.0.2", 1)


async def test_each_peer_is_named_once_and_each_connection_counted_once(caplog: pytest.LogCaptureFixture) -> None:
    before = refused()
    with caplog.at_level(logging.WARNING):
        await Watched({A1}, {A1}, {A1, A2}, OSError("not now"), {A2, A3, B1}).watch()
    assert [record.__dict__["peer"] for record in caplog.records] == ["10.0.0.1", "10.0.0.2"]
    assert refused() - before == 4  # A1 was there before us; A2 was forgotten with the scan that failed


async def test_so_many_peers_are_named_and_further_ones_are_counted(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("rostra.common.listener.refused_peers._MAX_LOGGED_HOSTS", 3)
    before = refused()
    with caplog.at_level(logging.WARNING):
        await Watched(set(), {ClosedConnection(f"10.0.1.{number}", 1) for number in range(10)}).watch()
    assert len(caplog.records) == 3
    assert refused() - before == 10


@linux
@pytest.mark.parametrize("host", ["127.0.0.1", "::1"])
def test_the_kernel_reports_which_connections_were_closed_from_here(host: str) -> None:
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    if family == socket.AF_INET6 and not has_ipv6():
        pytest.skip("no IPv6 here")
    port = free_port()  # nobody had it a moment ago, whose connections would still be known
    with socket.create_server((host, port), family=family) as server:
        with socket.create_connection((host, port)) as theirs, server.accept()[0] as ours:
            closed = ClosedConnection(host, theirs.getsockname()[1])
            assert find_closed_connections(port) == set()
            ours.close()
            assert theirs.recv(1) == b""
        eventually(lambda: find_closed_connections(port) == find_closed_connections(port, host) == {closed}, 5)
        assert find_closed_connections(port, "127.0.0.2") == set(), "what another process of this machine hung up on is not ours"
        with socket.create_connection((host, port)) as theirs, server.accept()[0] as ours:
            theirs.close()
            assert ours.recv(1) == b""
        eventually(lambda: find_closed_connections(port) == {closed}, 5)
    with socket.create_server((host, other := free_port()), family=family):
        assert find_closed_connections(other) == set()


def has_ipv6() -> bool:
    try:
        with socket.create_server(("::1", 0), family=socket.AF_INET6):
            return True
    except OSError:
        return False
