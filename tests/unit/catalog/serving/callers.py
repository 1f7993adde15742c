"""Callers with given permissions, and changes to their tokens."""

from typing import Any

from msgspec.structs import replace

from rostra.common.access import Caller, Level, Permissions, Policy, read_rules
from rostra.common.model.access import AccessKind, RemoveAccess, SetAccess, digest
from rostra.common.rpc.caller import acting_for
from rostra.v1.catalog_pb2 import WatchServiceInstancesRequest
from rostra.v1.catalog_pb2_grpc import CatalogServiceStub

from ..conftest import World
from ..guarded import MANAGEMENT

EVERYTHING = (
    "\n".join(f'{each}_prefix "" {{ policy = "write" }}' for each in ("key", "node", "query", "service", "session"))
    + '\noperator = "write"'
)


def caller(rules):
    return Caller("1234", Permissions([Policy("p", read_rules(rules).rules)], datacenter="dc1", default=Level.DENY))


async def delete_token(world: World, secret: str) -> None:
    found = world.role.driver.state.store.access.tokens.find(digest(secret))
    assert found is not None
    await world.role.writes.write(RemoveAccess(AccessKind.TOKEN, found.accessor_id))


async def change_rules(world: World, secret: str, rules: str) -> None:
    access = world.role.driver.state.store.access
    found = access.tokens.find(digest(secret))
    assert found is not None
    policy = access.policies.get(found.policies[0].id)
    assert policy is not None
    await world.role.writes.write(SetAccess(replace(policy, rules=rules)))


def watch(world: World, secret: str = MANAGEMENT, service: str = "web", **fields: Any) -> Any:
    request = WatchServiceInstancesRequest(service=service, **fields)
    with acting_for(secret):
        return CatalogServiceStub(world.channel).WatchServiceInstances(request)
