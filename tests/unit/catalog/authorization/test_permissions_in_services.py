"""What a token with some permissions gets from the catalog's services. ``test_command_permissions`` has the permissions of each command."""

import asyncio
import json
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from msgspec.structs import replace
from prometheus_client import REGISTRY

from rostra.agent.tls.authority import make_authority
from rostra.agent.tls.material import utc_now
from rostra.catalog.selection.small import MAX_LISTED, MAX_SCANNED_KEYS, MAX_SHARED_BYTES
from rostra.common.model.access import AccessKind, AuthMethod, Policy, Token
from rostra.common.model.catalog import Deregistration, Node, Registration, Service
from rostra.common.model.consistency import Consistency
from rostra.common.model.key_responses import KeyPrefix
from rostra.common.model.keys import Transaction
from rostra.common.model.sessions import DestroySession
from rostra.common.model.topics import NODES
from rostra.common.role_clients.access import AccessClient
from rostra.common.role_clients.catalog import ReadOptions
from rostra.common.role_clients.keys import KeyValueClient
from rostra.common.rpc.caller import acting_for
from rostra.common.rpc.status import error_from_rpc
from rostra.errors import BadRequest, PermissionDenied, RostraError
from rostra.v1 import catalog_pb2, keys_pb2, sessions_pb2
from rostra.v1.catalog_pb2_grpc import CatalogServiceStub
from rostra.v1.keys_pb2_grpc import KeyValueServiceStub
from rostra.v1.sessions_pb2_grpc import SessionServiceStub

from ..conftest import World, stop
from ..guarded import MANAGEMENT, METHOD, SESSION, TOKEN, settings, start, token
from ..helpers import op
from ..serving.callers import change_rules, delete_token

APP = 'key_prefix "app/" { policy = "write" }'


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    world = await start(settings(tmp_path))
    yield world
    await stop(world.task)


async def test_a_filter_expression_and_metadata_say_nothing_about_hidden_records(world: World) -> None:
    secret = Node("secret", "10.0.0.2", meta={"rack": "a"})
    await world.role.writes.write(Registration(secret, service=Service("web", "web")))
    stub = CatalogServiceStub(world.channel)
    with acting_for(await token(world, 'node "n1" { policy = "read" } service_prefix "" { policy = "read" }')):
        assert [node.name for node in (await world.client.list_nodes()).value] == ["n1"]
        assert not (await world.client.list_nodes(ReadOptions(filter='Meta.rack == "a"'))).value
        assert [service.name for service in (await world.client.list_services()).value] == ["web"]
        assert not (await stub.ListServices(catalog_pb2.ListServicesRequest(node_meta={"rack": "a"}))).services
        assert [found.node.name for found in (await world.client.list_service_instances("web")).value] == ["n1"]
    with acting_for(await token(world, 'node "n1" { policy = "read" }')):
        found = await stub.ListNodeServices(catalog_pb2.ListNodeServicesRequest(node="n1"))
        assert (found.node.name, len(found.services), [check.check_id for check in found.checks]) == ("n1", 0, ["alive"])


async def test_a_kept_answer_is_only_for_those_who_may_read_the_key(world: World) -> None:
    world.consensus.knows_at_once = True
    with acting_for(await token(world, APP)):
        assert (await world.keys.get([b"app/x"])).results[0].record.value == b"value"
    with pytest.raises(PermissionDenied, match=r"lacks permission 'key:read' on \"app/x\""):
        await world.keys.get([b"app/x"])
    with pytest.raises(PermissionDenied):
        await world.keys.get([b"missing"])


async def test_the_gateway_of_the_process_gets_only_keys_that_the_token_may_read(world: World) -> None:
    world.consensus.knows_at_once = True
    with acting_for(await token(world, APP)):
        assert [each.record.value for each in (await world.keys.find([b"app/x"], Consistency.DEFAULT)).keys] == [b"value"]
        with pytest.raises(PermissionDenied):
            await world.keys.find([b"app/x", b"other"], Consistency.DEFAULT)
    for secret in ("", "unknown"):
        with acting_for(secret), pytest.raises(PermissionDenied):
            await world.keys.find([b"app/x"], Consistency.DEFAULT)


async def test_of_several_keys_each_is_refused_for_itself(world: World) -> None:
    with acting_for(await token(world, APP)):
        hidden, shown = (await world.keys.get([b"other", b"app/x"])).results
    assert (hidden.index, hidden.HasField("record"), hidden.refusal.startswith("Permission denied")) == (0, False, True)
    assert (shown.record.value, shown.refusal) == (b"value", "")


async def test_keys_with_tokens_of_their_own_are_judged_by_these_and_not_by_that_of_the_call(world: World) -> None:
    await world.role.writes.write(op("set", b"app/large", bytes(MAX_SHARED_BYTES + 1)))
    app, other, deleted = [await token(world, rules) for rules in (APP, 'key "other" { policy = "read" }', APP)]
    await delete_token(world, deleted)
    asked = [(b"app/x", app), (b"other", other), (b"app/x", other), (b"app/x", deleted), (b"app/x", ""), (b"app/large", app)]
    keys, tokens = zip(*asked, strict=True)
    for secret in (app, "unknown"):
        with acting_for(secret):
            shown, missing, *others = (await world.keys.find(keys, Consistency.DEFAULT, tokens)).keys
        assert (shown.record.value, missing.record, others) == (b"value", None, [None] * 4)
    with pytest.raises(BadRequest, match="one token is required for each key"):
        await world.keys.find(keys, Consistency.DEFAULT, [app])


@pytest.mark.ci
@pytest.mark.parametrize("is_in_process", [False, True])
async def test_a_short_list_is_only_for_a_token_that_may_see_all_of_it(
    world: World, monkeypatch: pytest.MonkeyPatch, is_in_process: bool
) -> None:
    keys = KeyValueClient(world.channel, in_process=world.role.small_reads if is_in_process else None)
    rules = (APP, APP + ' key "app/not-there" { policy = "deny" }', 'key_prefix "app/" { policy = "read" }', APP)
    app, partly, reader, deleted = [await token(world, each) for each in rules]
    await delete_token(world, deleted)

    async def listed(*tokens: str) -> list[list[bytes] | None]:
        found = await keys.find([KeyPrefix(b"app/")] * len(tokens), Consistency.DEFAULT, tokens)
        return [each and [record.value for record in each.listed] for each in found.keys]

    assert await listed(app, partly, reader, deleted, "") == [[b"value"], None, [b"value"], None, None]
    monkeypatch.setattr(world.role.access, "key_list_policy", True)
    assert await listed(app, reader) == [[b"value"], None]
    with acting_for(app), pytest.raises(BadRequest, match="one token is required for each key"):
        await keys.find([KeyPrefix(b"app/")], Consistency.DEFAULT)


async def test_lists_in_one_call_are_bounded(world: World) -> None:
    app = await token(world, APP)
    await world.role.writes.write(op("set", b"app/large", bytes(MAX_SHARED_BYTES + 1)))
    await world.role.writes.write(Transaction(tuple(op("set", b"app/few/%d" % number) for number in range(MAX_LISTED))))
    wanted = [KeyPrefix(b"app/large"), KeyPrefix(b"app/", names_only=True), *[KeyPrefix(b"app/few/")] * 100]
    large, long, *short = (await world.keys.find(wanted, Consistency.DEFAULT, [app] * len(wanted))).keys
    assert (large, long) == (None, None)
    assert {len(each.listed) for each in short} == {MAX_LISTED}
    assert len(short) * MAX_LISTED <= MAX_SCANNED_KEYS


async def test_a_follower_leaves_a_renewal_to_the_leader_only_if_it_knows_the_permission(world: World) -> None:
    permits_now = world.role.sessions_servicer._writes.permits_now
    with acting_for(await token(world, 'session "n1" { policy = "write" }')):
        assert (permits_now(DestroySession(SESSION)), permits_now(DestroySession("unknown"))) == (True, False)
    for secret in ("unknown", await token(world, APP)):
        with acting_for(secret):
            assert not permits_now(DestroySession(SESSION))


async def listed(world: World, prefix: bytes = b"", **more) -> list[bytes]:
    return [record.key async for part in (await world.keys.list(prefix, **more)).parts for record in part]


@pytest.mark.ci
async def test_lists_of_keys_leave_out_what_is_hidden(world: World) -> None:
    for key in (b"a/hidden", "app/größe".encode(), b"app/y/1", b"app/y/2", b"z"):
        await world.role.writes.write(op("set", key))
    for number in range(600):  # more than a part
        await world.role.writes.write(op("set", b"aa/%d" % number))
    with acting_for(await token(world, APP + 'key "app/größe" { policy = "deny" }')):
        assert await listed(world) == [b"app/x", b"app/y/1", b"app/y/2"]
        assert await listed(world, limit=1) == [b"app/x"]
        assert await listed(world, names_only=True, separator=b"/") == [b"app/"]
        assert await listed(world, b"app/", names_only=True, separator=b"/") == [b"app/x", b"app/y/"]
        assert await listed(world, b"a/") == []


async def test_with_the_key_list_policy_a_list_needs_its_own_permission(tmp_path: Path) -> None:
    world = await start(settings(tmp_path, key_list_policy=True))
    with acting_for(await token(world, 'key_prefix "app/" { policy = "read" }')), pytest.raises(PermissionDenied, match="key:list"):
        await listed(world, b"app/")
    with acting_for(await token(world, 'key_prefix "app/" { policy = "list" } key "app/x" { policy = "deny" }')):
        assert await listed(world, b"app/") == []
    await stop(world.task)


async def test_a_transaction_names_the_writes_and_leaves_out_the_reads_that_are_not_allowed(world: World) -> None:
    """Compared with Consul 1.8.7. Only a missing key that may not be read is different: Consul says that it does not exist."""
    with acting_for(await token(world, APP)):
        reads = Transaction((op("get", b"app/x"), op("get", b"hidden"), op("get", b"missing"), op("get-tree", b"")))
        for transaction in (reads, Transaction((*reads.operations, op("set", b"app/x", b"new")))):
            _, result = await world.keys.transact(transaction)
            assert {record.key for record in result.results} == {b"app/x"}
        before = world.role.driver.state.applied_index
        refused = Transaction((op("set", b"app/x"), op("set", b"other"), op("check-index", b"other", index=1)))
        _, result = await world.keys.transact(refused)
        assert [(error.operation, error.message.split(":")[0]) for error in result.errors] == [
            (1, "Permission denied"),
            (2, "Permission denied"),
        ]
        assert world.role.driver.state.applied_index == before


async def test_a_repeated_write_needs_no_permission_on_what_it_removed(world: World) -> None:
    with acting_for(await token(world, 'service "web" { policy = "write" }')):
        index = await world.client.deregister(Deregistration("n1", "web"), request_id=b"1" * 16)
        assert await world.client.deregister(Deregistration("n1", "web"), request_id=b"1" * 16) == index
        with pytest.raises(PermissionDenied, match="node:write"):
            await world.client.deregister(Deregistration("n1", "web"), request_id=b"2" * 16)


async def test_a_watch_follows_the_permissions_of_its_token(world: World) -> None:
    secret = await token(world, APP)
    with acting_for(secret):
        watch = KeyValueServiceStub(world.channel).WatchKeys(keys_pb2.WatchKeysRequest(with_prefix=True))
        present = await watch.read()
        assert (present.present, [record.key for record in present.changed]) == (True, [b"app/x"])
        await world.role.writes.write(op("set", b"other", b"hidden"))
        await world.role.writes.write(op("delete", b"other"))
        await world.role.writes.write(op("set", b"app/y"))
        assert [record.key for record in (await watch.read()).changed] == [b"app/y"]
        await change_rules(world, secret, 'key "app/y" { policy = "read" }')
        other = await watch.read()
        assert (other.present, [record.key for record in other.changed]) == (True, [b"app/y"])
        resumed = KeyValueServiceStub(world.channel).WatchKeys(keys_pb2.WatchKeysRequest(with_prefix=True, after=present.position))
        assert (await resumed.read()).present, "with other rights, a position is no longer valid"
        resumed.cancel()
        await delete_token(world, secret)
        with pytest.raises(Exception) as ended:  # noqa: PT011 (the error of gRPC)
            await watch.read()
    assert str(error_from_rpc(ended.value)) == "ACL not found"


@pytest.mark.parametrize("way", ["the token is deleted", "the right on the key is lost"])
async def test_a_candidate_stops_leading_when_its_token_may_no_longer_write_the_key(world: World, way: str) -> None:
    on_session = 'session "n1" { policy = "write" }'
    secret = await token(world, APP + on_session)
    with acting_for(secret):
        election = SessionServiceStub(world.channel).Elect()
        await election.write(sessions_pb2.ElectRequest(key=b"app/leader", session=sessions_pb2.Session(node="n1")))
        while not (await election.read()).leads:
            pass
        await (delete_token(world, secret) if way == "the token is deleted" else change_rules(world, secret, on_session))
        assert not (await election.read()).leads
        with pytest.raises(Exception) as ended:  # noqa: PT011 (the error of gRPC)
            await election.read()
    assert isinstance(error_from_rpc(ended.value), PermissionDenied)
    await world.until(lambda: len(world.role.driver.state.store.sessions) == 1)


async def test_a_waiting_read_ends_when_its_token_is_deleted(world: World) -> None:
    secret = await token(world, 'node_prefix "" { policy = "read" }')
    with acting_for(secret):
        index = (await world.client.list_nodes()).index
        waiting = asyncio.create_task(world.client.list_nodes(ReadOptions(wait_index=index, wait_s=60.0)))
    await world.until(lambda: NODES in world.role.driver.publications._waiting)
    await delete_token(world, secret)
    with pytest.raises(PermissionDenied, match="ACL not found"):
        await waiting


async def test_who_may_only_read_access_control_sees_no_secret(world: World) -> None:
    access: AccessClient = world.access
    with acting_for(MANAGEMENT):
        shown = (await access.get(AccessKind.TOKEN, TOKEN)).value
        await access.set(replace(METHOD, name="k", type="kubernetes", config=KUBERNETES), create=True)
    assert isinstance(shown, Token)
    assert shown.secret_id == MANAGEMENT
    with acting_for(await token(world, 'acl = "read"')):
        hidden, method = (await access.get(AccessKind.TOKEN, TOKEN)).value, (await access.get(AccessKind.AUTH_METHOD, "k")).value
        listed = (await access.list(AccessKind.AUTH_METHOD)).value
        with pytest.raises(PermissionDenied, match="acl:write"):
            await access.set(Policy("", "new"), create=True)
    assert isinstance(hidden, Token)
    assert hidden.secret_id == "<hidden>"
    assert isinstance(method, AuthMethod)
    assert ACCOUNT not in method.config
    assert "Host" in method.config
    assert not any("eyJ" in each.config for each in listed if isinstance(each, AuthMethod))


CERTIFICATE = make_authority(utc_now(), 40).certificate.decode()
ACCOUNT = "eyJhbGciOiJSUzI1NiJ9.e30.eA"
KUBERNETES = json.dumps({"Host": "https://k", "CACert": CERTIFICATE, "ServiceAccountJWT": ACCOUNT})


@pytest.mark.ci
async def test_refusals_and_tokens_are_counted(world: World) -> None:
    labels = {"service": "rostra.v1.KeyValueService", "method": "GetKeys"}
    before = REGISTRY.get_sample_value("rostra_access_refused_total", labels) or 0.0
    with pytest.raises(RostraError):
        await world.keys.get([b"app/x"])
    assert REGISTRY.get_sample_value("rostra_access_refused_total", labels) == before + 1
    await world.until(lambda: REGISTRY.get_sample_value("rostra_catalog_tokens_count", {"auth_method": ""}) == 2)
