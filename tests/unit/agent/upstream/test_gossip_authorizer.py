"""Keyring requests and force-leave, judged by a real catalog."""

import random
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any, cast

import pytest

from rostra.agent.upstream.gossip_authorizer import GossipAuthorizer
from rostra.common.access.operations import GossipOperation
from rostra.common.role_clients.calls import response_of
from rostra.common.rpc.caller import acting_for
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.errors import BadRequest, NoServers, PermissionDenied
from rostra.v1 import catalog_pb2, catalog_pb2_grpc
from rostra.views.failover.upstreams import FixedUpstreams, Upstream
from rostra.views.servers import Servers
from tests.unit.catalog.conftest import World, stop
from tests.unit.catalog.guarded import settings, start, token
from tests.unit.views.moving_views import Views

LIST, INSTALL, USE, REMOVE, FORCE_LEAVE = GossipOperation


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    world = await start(settings(tmp_path))
    yield world
    await stop(world.task)


def judge_of(*servers: Handlers) -> GossipAuthorizer:
    """The judge of an agent without the ``acl`` block."""
    upstreams = FixedUpstreams([Upstream("here", InProcessChannel(each)) for each in servers])
    return GossipAuthorizer(Servers(upstreams, cast(Any, Views()), 60.0, random.Random(1)))


@pytest.mark.ci
@pytest.mark.parametrize(
    ("rules", "permitted"),
    [("", ()), ('keyring = "read"', (LIST,)), ('keyring = "write"', (LIST, INSTALL, USE, REMOVE)), ('operator = "write"', (FORCE_LEAVE,))],
)
async def test_each_operation_needs_its_permission(world: World, rules: str, permitted: tuple[GossipOperation, ...]) -> None:
    judge = judge_of(world.handlers)
    with acting_for(await token(world, rules)):
        for operation in GossipOperation:
            if operation in permitted:
                await judge.authorize(operation)
            else:
                with pytest.raises(PermissionDenied, match="lacks permission"):
                    await judge.authorize(operation)


async def test_without_a_server_only_force_leave_goes_on() -> None:
    await judge_of().authorize(FORCE_LEAVE, "gone")
    for operation in (LIST, INSTALL, USE, REMOVE):
        with pytest.raises(NoServers):
            await judge_of().authorize(operation)


@pytest.mark.ci
@pytest.mark.parametrize(("fields", "field"), [({}, "operation"), ({"operation": 5, "member": "x" * 1025}, "member")])
async def test_a_bad_request_names_its_field(world: World, fields: dict[str, Any], field: str) -> None:
    with pytest.raises(BadRequest) as error:
        await response_of(
            catalog_pb2_grpc.CatalogServiceStub(world.channel).AuthorizeOperation(catalog_pb2.AuthorizeOperationRequest(**fields))
        )
    assert error.value.field == field
