"""Which machines the catalog admits."""

import asyncio
import contextlib
import uuid

import pytest
from msgspec.structs import replace

from rostra.catalog.admission.admissions import ARRIVAL_GRACE_NS, Admissions
from rostra.common.admission.invitation import read_invitation
from rostra.common.model.access import ANONYMOUS_TOKEN, AccessKind, Invitation, Membership, NoteMember, SetAccess, Token
from rostra.common.model.admission import node_accessor
from rostra.common.model.catalog import SERF_HEALTH, Check, HealthStatus, Node, Registration
from rostra.errors import BadRequest, Conflict, NotReady, PermissionDenied, Unavailable

from ..conftest import World
from ..helpers import ID_2, member
from .admitting import HOST, admit, invite, later, token_of
from .admitting import world as world


@pytest.fixture
def admissions(world: World) -> Admissions:
    assert world.role.admissions is not None
    return world.role.admissions


async def test_a_limit_holds_for_machines_that_come_at_once(world: World, admissions: Admissions) -> None:
    invitation = await invite(world, max_uses=2)
    results = await asyncio.gather(*(admit(admissions, invitation, name) for name in "abcd"), return_exceptions=True)
    assert ["used up" in str(each) for each in results] == [False, False, True, True]
    assert [token_of(world, name) is not None for name in "abcd"] == [True, True, False, False]


async def test_of_two_machines_with_one_name_one_is_admitted_and_one_use_is_counted(world: World, admissions: Admissions) -> None:
    invitation = await invite(world)
    results = await asyncio.gather(admit(admissions, invitation, "a"), admit(admissions, invitation, "A"), return_exceptions=True)
    assert [isinstance(each, Unavailable) for each in results] == [False, True]
    (listed,) = (await world.access.list(AccessKind.TOKEN, invitations=True)).value
    assert (listed.invitation, listed.secret_id) == (Invitation(uses=1), "")


async def test_only_the_same_machine_may_repeat_a_used_invitation(world: World, admissions: Admissions) -> None:
    for_servers, server, client = await invite(world, for_servers=True, max_uses=1), str(uuid.uuid4()), str(uuid.uuid4())
    for _ in range(2):
        assert (await admit(admissions, for_servers, "s", server)).for_servers
    assert not (await admit(admissions, await invite(world), "c", client)).for_servers
    with pytest.raises(PermissionDenied, match="used up"):
        await admit(admissions, for_servers, "c", client)


async def test_the_secret_of_another_token_is_refused_and_uses_nothing(world: World, admissions: Admissions) -> None:
    invitation = await invite(world, max_uses=1)
    with pytest.raises(Conflict):
        await admit(admissions, invitation, "a", invitation.secret)
    with pytest.raises(BadRequest):
        await admit(admissions, invitation, "a", "anonymous")
    await admit(admissions, invitation, "a")


async def test_the_record_has_the_kind_the_invitation_the_key_and_the_address(world: World, admissions: Admissions) -> None:
    made, text = await world.access.invite(Invitation(for_servers=True))
    await admit(admissions, read_invitation(text), "a")
    known = token_of(world, "a").membership
    assert replace(known, renewed_ns=0, seen_ns=0) == Membership(True, made.accessor_id, b"key", HOST, fetches_keys=True)
    assert known.renewed_ns >= made.create_time_ns


@pytest.mark.ci
async def test_a_server_marks_its_own_record(world: World) -> None:
    await world.until(lambda: token_of(world, "n1").membership is not None)
    own = token_of(world, "n1")
    await world.role.writes.write(NoteMember(own.accessor_id, own.create_index, Membership(epoch=7)))
    await world.until(lambda: token_of(world, "n1").membership.is_server)
    assert token_of(world, "n1").membership.epoch == 7


async def test_an_invitation_without_an_end_admits(world: World, admissions: Admissions) -> None:
    token = Token(str(uuid.uuid4()), str(uuid.uuid4()), invitation=Invitation())
    await world.role.writes.write(SetAccess(token, create=True))
    later(admissions, 10**18)
    invitation = read_invitation(admissions.text_of(token))
    assert invitation.expires_s == 0
    await admit(admissions, invitation, "a")


async def test_the_token_api_sets_no_membership(world: World, admissions: Admissions) -> None:
    await admit(admissions, await invite(world), "a")
    old, wish = token_of(world, "a"), Membership(is_server=True)
    await world.access.set(replace(old, membership=wish), create=False)
    await world.access.set(Token(node_accessor("b"), membership=wish), create=True)
    assert (token_of(world, "a").membership, token_of(world, "b").membership) == (old.membership, None)


async def test_a_living_node_keeps_its_name(world: World, admissions: Admissions) -> None:
    invitation, clock = await invite(world, for_servers=True), admissions._clock_ns
    for name in ("registered", "gossips", "new"):
        await admit(admissions, invitation, name)
    admissions._clock_ns = lambda: token_of(world, "new").create_time_ns + ARRIVAL_GRACE_NS - 1
    with pytest.raises(Unavailable, match="may still be running: this node is admitted automatically"):
        await admit(admissions, invitation, "new")
    admissions._clock_ns = clock
    for name in ("printer", "registered"):
        await world.role.writes.write(Registration(Node(name, HOST)))
    world.gossip.change(member("registered", address=HOST))
    world.gossip.change(member("gossips", id=ID_2))
    await world.until(lambda: {"registered", "gossips"} <= set(world.role.members.members))
    for name, host, holder in (
        ("printer", HOST, "a node in the catalog"),
        ("Registered", HOST, "a node that may still be running"),
        ("gossips", "10.0.0.2", "a live node"),
    ):
        with pytest.raises(Unavailable, match=f"in use by {holder}: .*with -node"):
            await admit(admissions, invitation, name, host=host)


@pytest.mark.parametrize("is_server", [True, False])
async def test_without_serf_health_only_a_server_that_gossip_lacks_is_replaced(
    world: World, admissions: Admissions, is_server: bool
) -> None:
    await admit(admissions, await invite(world, for_servers=is_server), "a")
    await world.role.writes.write(Registration(Node("a", HOST)))
    invitation = await invite(world, for_servers=is_server)
    later(admissions, ARRIVAL_GRACE_NS)
    with contextlib.nullcontext() if is_server else pytest.raises(Unavailable, match="may still be running"):
        await admit(admissions, invitation, "a", host=HOST)


async def test_a_name_that_only_gossip_knows_is_free(world: World, admissions: Admissions) -> None:
    world.gossip.change(member("early", server=True, id=ID_2))
    await world.until(lambda: "early" in world.role.members.members)
    await admit(admissions, await invite(world, for_servers=True), "early", host="10.0.0.2")


@pytest.mark.ci
@pytest.mark.parametrize(
    ("was_server", "for_servers", "host", "refusal"),
    [
        (False, False, HOST, ""),
        (False, False, "10.0.0.5", ""),
        (False, False, "10.0.0.2", "another address.*rostra node remove a"),
        (False, True, "10.0.0.2", ""),
        (True, False, HOST, "is in use by a server"),
        (True, True, "10.0.0.2", ""),
    ],
)
async def test_who_replaces_a_member_that_does_not_live(
    world: World, admissions: Admissions, was_server: bool, for_servers: bool, host: str, refusal: str
) -> None:
    await admit(admissions, await invite(world, for_servers=was_server), "a")
    failed = Check(node="a", check_id=SERF_HEALTH, name="health", status=HealthStatus.CRITICAL)
    await world.role.writes.write(Registration(Node("a", "10.0.0.5", ID_2), checks=(failed,)))
    old, invitation = token_of(world, "a"), await invite(world, for_servers=for_servers)
    later(admissions, ARRIVAL_GRACE_NS)
    with pytest.raises(Unavailable, match=refusal) if refusal else contextlib.nullcontext():
        await admit(admissions, invitation, "a", host=host)
    assert world.role.access.is_secret(old.secret_id) == bool(refusal)


async def test_nobody_is_admitted_after_the_end_or_while_it_is_unknown_who_lives(world: World, admissions: Admissions) -> None:
    invitation = await invite(world)
    world.role.members._current_since, since = None, world.role.members._current_since
    with pytest.raises(NotReady):
        await admit(admissions, invitation, "a")
    world.role.members._current_since = since
    later(admissions, 3601 * 10**9)
    with pytest.raises(PermissionDenied, match="expired on"):
        await admit(admissions, invitation, "a")
    with pytest.raises(PermissionDenied, match="is invalid"):
        await admissions.admit(invitation.secret, 2**33, "a", str(uuid.uuid4()))


async def test_a_certificate_needs_the_token_of_that_node(world: World, admissions: Admissions) -> None:
    invitation, secret = await invite(world), str(uuid.uuid4())
    await admit(admissions, invitation, "a", secret)
    await world.role.check_renewal("a", secret)
    for node, wrong in (("b", secret), ("a", invitation.secret)):
        with pytest.raises(PermissionDenied):
            await world.role.check_renewal(node, wrong)
    await world.access.delete(AccessKind.TOKEN, node_accessor("a"))
    with pytest.raises(PermissionDenied):
        await world.role.check_renewal("a", secret)


async def test_an_update_of_its_token_does_not_expel_a_node(world: World, admissions: Admissions) -> None:
    await admit(admissions, await invite(world), "a")
    await world.access.set(replace(token_of(world, "a"), description="rack 1"), create=False)
    with pytest.raises(BadRequest, match="rostra node grant a"):
        await world.access.set(replace(token_of(world, "a"), node_identities=()), create=False)
    assert "a" in [node.name for node in await world.access.admitted_nodes()]
    clone = await world.access.clone(node_accessor("a"))
    await world.access.set(replace(clone, node_identities=()), create=False)


async def test_an_update_of_its_token_does_not_end_an_invitation(world: World, admissions: Admissions) -> None:
    token, text = await world.access.invite(Invitation())
    await world.access.set(replace(token, description="rack 1"), create=False)
    with pytest.raises(BadRequest, match="this token is an invitation"):
        await world.access.set(replace(token, invitation=None), create=False)
    await admit(admissions, read_invitation(text), "a")


@pytest.mark.parametrize("accessor_id", [ANONYMOUS_TOKEN, node_accessor("n1")])
async def test_a_token_that_cannot_be_deleted_can_stop_being_an_invitation(world: World, accessor_id: str) -> None:
    """``rostra rotate all`` relies on this."""
    plain = (await world.access.get(AccessKind.TOKEN, accessor_id)).value
    await world.access.set(replace(plain, invitation=Invitation()), create=False)
    changed, _ = await world.access.set(plain, create=False)
    assert changed.invitation is None
