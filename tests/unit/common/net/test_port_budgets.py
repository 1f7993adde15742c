"""How the ports divide the open files (docs/reference/limits.md#connection-limits)."""

import re
import resource
import socket
from contextlib import ExitStack
from pathlib import Path

import pytest

from rostra.common.listener.grpc_listener import GrpcListener, PortLimits
from rostra.common.net import port_budgets
from rostra.common.net.port_budgets import budget_of
from rostra.common.rpc.handlers import Handlers
from tests.support.ports import free_port


class Numbered(socket.socket):
    """Has a descriptor number that does not depend on the files of earlier tests."""

    number = 3

    def fileno(self):
        return self.number


@pytest.fixture
def limit_files(monkeypatch):
    monkeypatch.setattr(port_budgets, "BUDGETS", {})
    return lambda limit: monkeypatch.setattr(resource, "getrlimit", lambda _: (limit, limit))


def flood(stack, port):
    """Returns the number of connections that the port admits."""
    for count in range(200):
        with Numbered() as connection:
            if (admitted := budget_of(port).admit(connection)) is None:
                return count
            stack.enter_context(admitted)
    raise AssertionError("no limit")


def test_a_flood_leaves_room_for_raft_and_other_ports_and_frees_its_share(limit_files):
    limit_files(100)
    assert budget_of("server").reserve(["a:8300"]) == 25
    with ExitStack() as first, ExitStack() as second:
        assert (flood(first, "http"), flood(first, "dns")) == (54, 6)
        closed = list(budget_of("http").connections)  # so that the collector does not free them
        first.close()
        assert flood(second, "http") == len(closed)


@pytest.mark.parametrize("unlimited", [-1, 2**63 - 1], ids=["Linux", "macOS"])
async def test_a_grpc_port_opens_with_unlimited_files(limit_files, unlimited):
    limit_files(unlimited)
    listener = GrpcListener("port", [f"127.0.0.1:{free_port()}"], Handlers(), {}, limits=PortLimits("grpc", 5.0, None))
    await listener.start()
    await listener.stop()
    assert sum(budget_of("grpc").reserved.values()) > 1_000_000


@pytest.mark.parametrize("unit", ["rostra.service", "rostra@.service"])
def test_a_server_under_systemd_holds_42_500_watchers(limit_files, unit, monkeypatch):
    limit_files(int(re.search(r"LimitNOFILE=(\d+)", (Path(__file__).parents[4] / "deploy/systemd" / unit).read_text())[1]))
    for port in ("server", "grpc", "grpc_addr"):
        budget_of(port).reserve(["address"])
    monkeypatch.setattr(budget_of("http"), "connections", set(range(42_500)))
    with Numbered() as connection, budget_of("http").admit(connection):
        assert len(budget_of("http").connections) == 42_501


def test_no_port_takes_the_last_descriptors_when_other_files_have_outgrown_their_share(limit_files):
    limit_files(100)
    with Numbered() as connection:
        connection.number = 85
        assert budget_of("http").admit(connection) is None
