"""Every method of the catalog's services, from the contracts: a new method without a request here fails."""

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from google.protobuf.message import Message
from grpc import aio

from rostra.common.model.catalog import Check, CheckDefinition, Node, Registration, Service
from rostra.common.model.key_history import HistoryChange
from rostra.common.model.runners import RUNNER_CHECK, RUNNER_CHECK_NAME, RUNNER_SERVICE
from rostra.common.rpc.caller import acting_for
from rostra.v1 import (
    acl_pb2,
    acl_pb2_grpc,
    acl_replication_pb2,
    acl_replication_pb2_grpc,
    catalog_pb2,
    catalog_pb2_grpc,
    console_pb2,
    console_pb2_grpc,
    keys_pb2,
    keys_pb2_grpc,
    link_pb2,
    link_pb2_grpc,
    maintenance_pb2,
    maintenance_pb2_grpc,
    queries_pb2,
    queries_pb2_grpc,
    registration_pb2,
    registration_pb2_grpc,
    secrets_pb2,
    secrets_pb2_grpc,
    sessions_pb2,
    sessions_pb2_grpc,
    snapshot_pb2,
    snapshot_pb2_grpc,
)

from ..conftest import World, stop
from ..discovery.membership import Servers
from ..guarded import MANAGEMENT, SESSION, settings, start
from ..helpers import op
from ..serving.method_requests import REQUESTS

pytestmark = pytest.mark.ci

SERVICES = {
    "CatalogService": (catalog_pb2, catalog_pb2_grpc.CatalogServiceStub),
    "KeyValueService": (keys_pb2, keys_pb2_grpc.KeyValueServiceStub),
    "SessionService": (sessions_pb2, sessions_pb2_grpc.SessionServiceStub),
    "RegistrationService": (registration_pb2, registration_pb2_grpc.RegistrationServiceStub),
    "MaintenanceService": (maintenance_pb2, maintenance_pb2_grpc.MaintenanceServiceStub),
    "SecretsService": (secrets_pb2, secrets_pb2_grpc.SecretsServiceStub),
    "LinkService": (link_pb2, link_pb2_grpc.LinkServiceStub),
    "ConsoleService": (console_pb2, console_pb2_grpc.ConsoleServiceStub),
    "QueryService": (queries_pb2, queries_pb2_grpc.QueryServiceStub),
    "SnapshotService": (snapshot_pb2, snapshot_pb2_grpc.SnapshotServiceStub),
    "AclService": (acl_pb2, acl_pb2_grpc.AclServiceStub),
    "AclReplicationService": (acl_replication_pb2, acl_replication_pb2_grpc.AclReplicationServiceStub),
}
METHODS = {method.name: method for name, (module, _) in SERVICES.items() for method in module.DESCRIPTOR.services_by_name[name].methods}

OPEN = {
    "ListDatacenters": "the names of datacenters are no secret, and clients look for them before they have a token",
    "BootstrapAcl": "it creates the first token",
    "BootstrapAclWithSecret": "it creates the first token",
    "LoginAcl": "the credentials of another system authorize the call",
    "ListOidcMethods": "a person chooses a provider before the login",
    "BeginOidcLogin": "it stores nothing, and grants nothing",
    "FinishOidcLogin": "the provider's authorization code authorizes the call",
    "LogoutAcl": "it removes the token that calls it",
    "GetAclReplication": "it has no records, and Consul asks for no right either",
    "ExplainAcl": "it tells callers what they may do; to ask about others needs acl:read",
    "ExecuteQuery": "as in Consul, a query may be used by everybody; it finds only instances that the token may see",
    "ResolveAclToken": "who has the secret of a token may know what it allows",
}
"""The methods that need no permission, and why."""

ELSEWHERE = {"AuthorizeOperation", "MirrorKeyChange", "RemoveServer", "RenewSessions", "ListTokenUses", "ReportTokenUses"}
"""What they do is seen neither in the response nor in the log. For the last two, see acl/test_token_replacement.py."""
NOT_RECORDS = {
    "hides",
    "hides_authors",
    "hides_keys",
    "meta",
    "may_hide",
    "index",
    "present",
    "more",
    "position",
    "now_ms",
    "reaches_ms",
    "time_ms",
}


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    world = await start(settings(tmp_path))
    Servers(world, "a", "b")
    await world.role.writes.write(op("lock", b"app/lock", session=SESSION))
    await world.role.writes.write(HistoryChange(keys_pb2.HISTORY_VERB_ENABLE, b"app/", 5))
    yield world
    await stop(world.task)


async def first_response(world: World, method: str) -> Message:
    """Calls the method. Of a stream, returns the first message, or an empty one."""
    descriptor = METHODS[method]
    request = descriptor.input_type._concrete_class(**REQUESTS[method])
    call = getattr(SERVICES[descriptor.containing_service.name][1](world.channel), method)
    if not descriptor.server_streaming:
        response: Message = await call(request)
        return response
    stream = call() if descriptor.client_streaming else call(request)
    if descriptor.client_streaming:
        await stream.write(request)
    response = await stream.read()
    stream.cancel()
    return descriptor.output_type._concrete_class() if response is aio.EOF else response


def shows(response: Message) -> set[str]:
    """The fields of the response that say something about a record. Zeros do not, but the choice of a ``oneof`` does."""
    fields = [(field, value) for field, value in response.ListFields() if field.name not in NOT_RECORDS]
    return {field.name for field, value in fields if field.containing_oneof is not None or _says(value)}


def _says(value: Any) -> bool:
    if isinstance(value, Message):
        return bool(shows(value))
    return bool(value) if isinstance(value, str | bytes | int | float) else any(map(_says, value))


@pytest.mark.parametrize("method", sorted(METHODS.keys() - OPEN.keys()))
async def test_without_a_token_a_call_shows_and_changes_nothing(world: World, method: str) -> None:
    assert method in REQUESTS, "a new method needs a request here, or a reason in OPEN"
    if method == "CountUnrunChecks":
        checks = Check("", RUNNER_CHECK, RUNNER_CHECK_NAME), Check("", "port", "port", definition=CheckDefinition(tcp="db:1"))
        service = Service(RUNNER_SERVICE, RUNNER_SERVICE)
        await world.role.writes.write(Registration(Node("runner", "10.0.0.9"), service=service, checks=checks))
    before = world.role.driver.state.applied_index
    try:
        refused = await first_response(world, method)
    except aio.AioRpcError as error:
        assert (error.code().name, str(error.details()).split(":")[0]) == ("PERMISSION_DENIED", "Permission denied")  # noqa: PT017
    else:
        if method == "Transact":
            assert refused.result.errors[0].message.startswith("Permission denied")
        else:
            assert not shows(refused)
    assert world.role.driver.state.applied_index == before
    assert not world.gossip.user_events
    if method in ("CreateInvitation", "SetNodePolicies") or "Admitted" in method or "Maintenance" in method:  # tested elsewhere
        return
    if method == "MirrorWanKeyChange":  # see test_wan_keys.py
        return
    if method in ("BeginSecretChange", "ChangeGossipKey", "ChangeBackupKey", "GetRecoveryMark"):  # see test_secrets.py
        return
    if method in ("ListSecretHolders", "ReplaceManagementSecret", "ExportSecrets"):  # see test_holders.py
        return
    if "Link" in method:  # see tests/process/links/test_commands.py
        return
    with acting_for(MANAGEMENT):
        response = await first_response(world, method)
    assert shows(response) or world.role.driver.state.applied_index > before or method in ELSEWHERE


def test_methods_without_a_permission_are_few_and_exist() -> None:
    assert OPEN.keys() <= METHODS.keys()
    assert not OPEN.keys() & REQUESTS.keys()
