"""Which policies a node gets from its invitation, and by a grant."""

import pytest
from msgspec.structs import replace

from rostra.catalog.admission.admissions import ARRIVAL_GRACE_NS
from rostra.common.model.access import MANAGEMENT_POLICY, AccessKind, Invitation, Link, Policy, SetAccess, Token
from rostra.common.model.commands import encode_command
from rostra.errors import BadRequest, NotFound

from ..conftest import World
from .admitting import admit, invitations, invite, later, token_of
from .admitting import world as world

pytestmark = pytest.mark.ci

WEB = (Link("", "web"),)


@pytest.fixture(autouse=True)
async def web(world: World) -> Policy:
    return (await world.access.set(Policy("", "web", rules='service "web" { policy = "write" }'), create=True))[0]


@pytest.mark.parametrize(
    ("links", "text"),
    [
        ((Link("", "nothing"),), "no policy has the name"),
        ((*WEB, Link(MANAGEMENT_POLICY)), "only rules for services"),
        (WEB * 17, "at most 16"),
    ],
)
async def test_a_bad_policy_changes_nothing(world: World, links: tuple[Link, ...], text: str) -> None:
    with pytest.raises(BadRequest, match=text):
        await invite(world, policies=links)
    with pytest.raises(BadRequest, match=text):
        await world.access.set_node_policies("n1", links)
    assert (await invitations(world), token_of(world, "n1").policies) == ([], ())


async def test_a_grant_changes_only_the_policies(world: World, web: Policy) -> None:
    with pytest.raises(NotFound):
        await world.access.set_node_policies("a", WEB)
    await admit(world.role.admissions, await invite(world), "a")
    before = token_of(world, "a")
    assert (await world.access.set_node_policies("a", WEB * 2)).policies == (Link(web.id, "web"),)
    assert replace(token_of(world, "a"), modify_index=before.modify_index) == replace(before, policies=(Link(web.id),))


@pytest.mark.parametrize("is_server", [False, True])
async def test_only_a_server_inherits_the_policies_of_its_name(world: World, web: Policy, is_server: bool) -> None:
    await admit(world.role.admissions, await invite(world, for_servers=is_server, policies=WEB), "a")
    assert token_of(world, "a").policies == (Link(web.id),)
    later(world.role.admissions, 2 * ARRIVAL_GRACE_NS)
    await admit(world.role.admissions, await invite(world, for_servers=is_server), "a")
    assert token_of(world, "a").policies == ((Link(web.id),) if is_server else ())


async def test_a_new_policy_does_not_replace_a_deleted_one_of_its_name(world: World, web: Policy) -> None:
    invitation = await invite(world, policies=WEB)
    await world.access.delete(AccessKind.POLICY, web.id)
    await world.access.set(replace(web, id=""), create=True)
    await admit(world.role.admissions, invitation, "a")
    assert (token_of(world, "a").policies, (await invitations(world))[0].offered_policies) == ((), ())


@pytest.mark.parametrize("by_grant", [False, True])
async def test_widening_a_policy_of_nodes_warns(world: World, web: Policy, by_grant: bool) -> None:
    wide = replace(web, rules='operator = "write"')
    assert [list((await world.access.set(each, create=False))[1]) for each in (wide, web)] == [[], []]
    await (world.access.set_node_policies("n1", WEB) if by_grant else invite(world, policies=WEB))
    assert not (await world.access.set(web, create=False))[1]
    assert 'such a machine gains operator = "write"' in (await world.access.set(wide, create=False))[1][0]


async def test_only_an_invitation_with_a_policy_needs_level_5() -> None:
    tokens = [Token("a", "b", invitation=Invitation(policies=links)) for links in ((), WEB)]
    assert [encode_command(SetAccess(token), b"").level for token in tokens] == [3, 5]
