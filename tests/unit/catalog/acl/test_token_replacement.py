"""A token's successor, the sync secret of an agent, and the list of a token's uses."""

import asyncio
import uuid

import pytest
from msgspec.structs import replace

from rostra.catalog.acl import token_uses
from rostra.common.model.access import ANONYMOUS_TOKEN, AccessKind, digest
from rostra.common.model.catalog import Deregistration, Node, Registration, Service
from rostra.common.model.changes import CommandGroup
from rostra.common.model.sessions import CreateSession, Session
from rostra.common.model.token_replacement import InstanceTokens, TokenUse, UseKind, is_notified, sync_secret, uses_notice
from rostra.common.role_clients.access import AccessClient
from rostra.common.role_clients.sessions import SessionClient
from rostra.common.rpc.caller import acting_for
from rostra.errors import BadRequest, Conflict, NotFound, PermissionDenied, UnknownToken

from ..conftest import stop
from ..guarded import MANAGEMENT, in_process, on_stream, settings, start, token
from ..helpers import member, op

pytestmark = pytest.mark.ci
APP = 'service "web" { policy = "write" } key_prefix "" { policy = "write" } node_prefix "" { policy = "write" }'
N1 = Node("n1", "10.0.0.1")


@pytest.fixture
async def world(tmp_path):
    world = await start(settings(tmp_path))
    yield world
    await stop(world.task)


def record(world, secret):
    return world.role.driver.state.store.access.tokens.find(digest(secret))


async def as_admin(world, method, *arguments, **options):
    with acting_for(MANAGEMENT):
        return await getattr(AccessClient(world.channel), method)(*arguments, **options)


async def successor_of(world, old, **changes):
    fields = {"accessor_id": "", "secret_id": "", "replaces": old.accessor_id, **changes}
    return (await as_admin(world, "set", replace(old, **fields), create=True))[0]


def instance(name, node=N1):
    return Registration(node, skip_node_update=True, service=Service(f"{name}-2", name))


@pytest.mark.parametrize("write", [on_stream, in_process])
async def test_a_sync_secret_permits_only_the_successors_registrations_on_the_agents_node(world, write):
    other = Node("n2", "10.0.0.2")
    await world.role.writes.write(Registration(other))
    old, agent = record(world, await token(world, APP)), await token(world, 'node "n1" { policy = "write" }')
    new = await successor_of(world, old)
    await as_admin(world, "delete", AccessKind.TOKEN, old.accessor_id)
    secret = sync_secret(old.secret_id, agent)
    with acting_for(secret):
        await write(world, CommandGroup((instance("web"), Deregistration("n1", "web"))))
        for command in (
            instance("db"),
            instance("web", other),
            CommandGroup((instance("web"), instance("web", other))),
            Registration(replace(N1, address="10.6.6.6")),
            Deregistration("n1"),
            op("set", b"app/x", b"stolen"),
        ):
            with pytest.raises(PermissionDenied):
                await write(world, command)
        with pytest.raises(PermissionDenied):
            await AccessClient(world.channel).get(AccessKind.TOKEN, new.accessor_id)
    for wrong in (
        old.secret_id,
        sync_secret(old.secret_id, ""),
        sync_secret(old.secret_id, secret),
        sync_secret("x", agent),
        "replaced:zz:",
    ):
        with acting_for(wrong), pytest.raises(PermissionDenied):
            await write(world, instance("web"))
    await as_admin(world, "delete", AccessKind.TOKEN, new.accessor_id)
    with acting_for(secret), pytest.raises(UnknownToken):
        await write(world, instance("web"))


async def test_only_the_servers_decide_what_a_token_has_replaced(world):
    old = record(world, await token(world, APP))
    with pytest.raises(BadRequest, match="Cannot change expiration"):
        await as_admin(world, "set", old, create=False, ttl_ns=10**12)
    for wrong in ({"replaces": str(uuid.uuid4())}, {"replaces": ANONYMOUS_TOKEN}, {"is_local": True}):
        with pytest.raises(BadRequest, match="Replaces"):
            await successor_of(world, old, **wrong)
    new = await successor_of(world, old, replaced_digests=(b"forged",))
    assert new.replaced_digests == (digest(old.secret_id),)
    with pytest.raises(Conflict, match="already been replaced"):
        await successor_of(world, old)
    updated, _ = await as_admin(world, "set", replace(new, replaces="", replaced_digests=()), create=False)
    assert (updated.replaces, updated.replaced_digests) == (old.accessor_id, new.replaced_digests)
    clone = await as_admin(world, "clone", new.accessor_id, "")
    assert (clone.replaces, clone.replaced_digests) == ("", ())


async def test_an_instance_is_unknown_until_its_own_agent_reports(world, monkeypatch):
    world.gossip.change(member("n1"))
    await world.until(lambda: world.role.driver.state.store.checks.get(("n1", "serfhealth")))
    app = record(world, await token(world, 'service "web" { policy = "write" }'))
    monkeypatch.setattr(token_uses, "USES_WAIT_S", 0.0)
    assert (await as_admin(world, "token_uses", app.accessor_id)).uses == (TokenUse(UseKind.UNKNOWN, "n1", "web"),)

    monkeypatch.setattr(token_uses, "USES_WAIT_S", 600.0)
    await as_admin(world, "delete", AccessKind.TOKEN, app.accessor_id)
    events = world.gossip.user_events
    query = asyncio.create_task(as_admin(world, "token_uses", app.accessor_id))
    await world.until(lambda: world.gossip.user_events > events)
    with acting_for(await token(world, 'node "n2" { policy = "write" }')), pytest.raises(PermissionDenied):
        await AccessClient(world.channel).report_token_uses("n1", [])
    own = (digest(app.secret_id),)
    many = [InstanceTokens(f"web-{number:05}", own, ()) for number in range(10_000)]
    await as_admin(world, "report_token_uses", "n1", [*many, InstanceTokens("z", (), own), InstanceTokens("other", (b"x",), (b"x",))])
    found = await query
    assert found.uses[:2] == (TokenUse(UseKind.RENEWAL, "n1", "z"), TokenUse(UseKind.REGISTRATION, "n1", "web-00000"))
    assert (len(found.uses), found.omitted, found.is_replaced) == (1000, 9001, False)
    with pytest.raises(NotFound):
        await as_admin(world, "token_uses", str(uuid.uuid4()))
    with acting_for(await token(world, 'acl = "read"')), pytest.raises(PermissionDenied):
        await AccessClient(world.channel).token_uses(app.accessor_id)


async def test_an_instance_on_a_stream_depends_on_the_token_of_its_renewals(world):
    old = record(world, await token(world, APP))
    session = str(uuid.uuid4())
    new, node = await successor_of(world, old), Node("app", "10.0.0.9", session)
    registration = Registration(node, service=Service("web", "web"))
    await world.role.writes.write(CommandGroup((registration, CreateSession(Session(session, "app", ttl="1h", owns_node=True)))))
    assert (await as_admin(world, "token_uses", old.accessor_id)).uses == (TokenUse(UseKind.UNKNOWN, "app", "web"),)
    for renewer, uses in ((old, (TokenUse(UseKind.RENEWAL, "app", "web"),)), (new, ())):
        with acting_for(renewer.secret_id):
            await SessionClient(world.channel).renew_all([session], 600.0)
        assert (await as_admin(world, "token_uses", old.accessor_id)).uses == uses


def test_a_notice_is_for_the_named_nodes_or_for_all():
    assert [is_notified(node, uses_notice(["a", "b"])) for node in ("A", "b", "c")] == [True, True, False]
    assert is_notified("c", uses_notice([str(number) for number in range(5000)]))


async def test_the_valid_predecessor_and_successor_are_named_also_after_a_deletion(world):
    first = record(world, await token(world, ""))
    second = await successor_of(world, first)
    third = await successor_of(world, second)
    await as_admin(world, "delete", AccessKind.TOKEN, second.accessor_id)
    found = [await as_admin(world, "token_uses", each.accessor_id) for each in (second, third)]
    assert [(each.related_tokens, each.is_replaced) for each in found] == [((first.accessor_id, third.accessor_id), True), ((), False)]


async def test_an_ended_secret_without_an_agents_token_is_unknown(world):
    old = record(world, await token(world, APP))
    await successor_of(world, old)
    await as_admin(world, "delete", AccessKind.TOKEN, old.accessor_id)
    for no_agent in ("", await token(world, 'node_prefix "" { policy = "read" }')):
        with acting_for(sync_secret(old.secret_id, no_agent)), pytest.raises(UnknownToken):
            await AccessClient(world.channel).explain([], "")
