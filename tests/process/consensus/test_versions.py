"""A build that knows one more type of command, and one more field, is rolled in, back before their first use, and in again. Until every
server understands them they are refused, so that all states are the same. After the first use an older build is refused by name."""

from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest

from rostra.errors import RostraError, Unsupported
from rostra.v1 import catalog_pb2
from rostra.v1.catalog_pb2_grpc import CatalogServiceStub
from tests.support.waiting import eventually

from ..harness.machines import Machine, Site, servers_in, started
from ..harness.program import prepared_rostra
from . import newer
from .upgrades import assert_same_states, nodes, propose, roll

pytestmark = [pytest.mark.process, pytest.mark.timeout(240)]


@pytest.fixture
def servers(tmp_path: Path) -> Iterator[Site]:
    with started(servers_in(tmp_path, 3, first_host=71)) as found:
        yield found


def refusal(server: Machine, level: int = newer.LEVEL) -> RostraError | None:
    error = propose(server, newer.note("too-early"), level).error
    return error if isinstance(error, Unsupported) else None


def registered(server: Machine, node: catalog_pb2.Node, code: grpc.StatusCode = grpc.StatusCode.OK) -> None:
    """Registers by gRPC, which passes on fields that the caller's contract does not know, until it ends in that way."""
    eventually(lambda: _register(server, node) is code, 20, f"registration of {node.name}: {code}")


def _register(server: Machine, node: catalog_pb2.Node) -> grpc.StatusCode:
    request = catalog_pb2.RegisterRequest(registration=catalog_pb2.Registration(node=node))
    with grpc.insecure_channel(f"{server.host}:{server.ports.grpc}") as channel:
        try:
            CatalogServiceStub(channel).Register(request, timeout=10)
        except grpc.RpcError as error:
            return error.code()
    return grpc.StatusCode.OK


def test_rolled_in_and_back_before_the_first_use_and_not_after(servers: Site, tmp_path: Path) -> None:
    old, new = prepared_rostra(), newer.build(tmp_path / "newer")
    first, second, third = servers.machines
    first.api.register("old-command", "127.0.0.1")

    for server in (first, second):
        roll(servers, server, new)
    assert isinstance(eventually(lambda: refusal(first), 20, "refused while one server is old"), Unsupported)
    registered(first, newer.coloured("too-early", "red"), grpc.StatusCode.UNIMPLEMENTED)
    registered(first, newer.coloured("without", ""))
    assert b"red" not in assert_same_states(servers, "without")
    roll(servers, third, new)
    roll(servers, third, old)  # back before the first use: it runs as before
    third.api.register("by-the-old-build", "127.0.0.1")
    refused = eventually(lambda: refusal(second), 20, "refused again")
    assert "supports only level" in str(refused)
    assert "too-early" not in nodes(second)

    roll(servers, third, new)
    name = "first-use"

    def used() -> bool:
        result = propose(second, newer.note(name), newer.LEVEL)
        return result.error is None

    eventually(used, 20, "used once every server understands it")
    for server in servers.machines:
        eventually(lambda server=server: nodes(server) >= {name, "old-command", "by-the-old-build"}, 20)

    registered(first, newer.coloured("with", "red"))
    assert b"red" in assert_same_states(servers, "with")

    third.kill()
    third.program = old
    third.start()
    assert third.process.wait(30) != 0
    assert f"uses command level {newer.LEVEL}" in third.process.output
    third.program = new
    third.start()
    servers.wait_for_leader()
    eventually(lambda: name in nodes(third), 20)


def test_a_majority_is_enough_for_the_first_key_after_a_power_cut(servers: Site) -> None:
    servers.machines[0].api.register("before", "127.0.0.1")
    leader = servers.wait_for_leader()
    for server in servers.machines:
        server.kill()
    for server in servers.machines:
        if server is not leader:
            server.start()
    response = servers.wait_for_leader().api.put("/v1/kv/a", "first")
    assert (response.status_code, response.json()) == (200, True)
