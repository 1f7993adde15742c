"""Reports of members, and the steps of a change at the leader. The test plays the nodes."""

import pytest
from msgspec.structs import replace
from prometheus_client import REGISTRY

from rostra.catalog.admission import secrets as keeper
from rostra.catalog.admission.steps import MAX_KEYS, followers_of, next_step, with_new_key, with_single_step
from rostra.common.admission.invitation import read_invitation
from rostra.common.model.access import Invitation, Membership, NoteMember
from rostra.common.model.admission import fingerprint_of
from rostra.common.model.members import MemberStatus
from rostra.common.role_clients.gossip import KeyAction
from rostra.common.role_clients.secrets import Follower, SecretKind, SecretsClient
from rostra.common.telemetry import troubles
from rostra.errors import BadRequest, Conflict, PermissionDenied

from ..conftest import ADMISSION, IDENTITY, World
from ..helpers import member
from .rotating import FIRST, NEW, NEWER, OLD, admitted, reports
from .rotating import world as world

HAS_ALL, HAS_NOTHING = Follower("a", has_keys=True, has_authority=True), Follower("b")


def shown() -> list[float | None]:
    return [REGISTRY.get_sample_value(f"rostra_secrets_{name}") for name in ("epoch", "waiting_nodes")]


@pytest.mark.ci
async def test_a_change_waits_for_each_report_and_says_so(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(keeper, "STUCK_AFTER_S", 0.0)
    secret, client = await admitted(world, "web"), SecretsClient(world.channel)
    await client.start_rotation(SecretKind.AUTHORITY)
    again = await client.start_rotation(SecretKind.AUTHORITY)
    assert (again.epoch, again.authority_step) == (2, 1), "it follows the change under way"
    assert read_invitation((await world.access.invite(Invitation()))[1]).fingerprint == fingerprint_of(again.authority)
    _, new = (await client.start_rotation(SecretKind.GOSSIP_KEY)).gossip_keys
    for epoch, keys in ((3, (OLD, new)), (4, (new, OLD)), (5, (new,))):
        await world.until(lambda epoch=epoch: reports(world).secrets().epoch == epoch and bool(troubles.active()))
        await world.until(lambda epoch=epoch: shown() == [epoch, 2])
        status = await client.status()
        assert (status.gossip_keys, status.authority_step) == (keys, int(epoch == 3))
        assert "web" in [each.name for each in status.followers if not each.has_keys]
        for name, token in ((IDENTITY.name, ADMISSION.own_secret), ("web", secret)):
            await reports(world).accept(name, token, Membership(epoch=epoch))
    await world.until(lambda: not troubles.active())
    assert shown() == [5, 0]
    assert (reports(world).secrets().authority_key == FIRST.authority_key, world.gossip.tags["epoch"]) == (False, "5")


async def test_only_its_own_token_reports_for_a_node_and_no_report_makes_it_a_server(world: World) -> None:
    secret, other = await admitted(world, "web"), await admitted(world, "db")
    for name, token in (("web", other), ("web", ""), ("nobody", secret)):
        with pytest.raises(PermissionDenied, match="not a member"):
            await reports(world).accept(name, token, Membership())
    for _ in range(2):
        assert (await reports(world).accept("WEB", secret, Membership(is_server=True)))[0].is_server is False


async def test_a_client_gets_no_address_of_another_member(world: World) -> None:
    await admitted(world, "web", "10.0.0.7")
    await admitted(world, "db", "10.0.0.8")
    world.gossip.change(replace(member(IDENTITY.name, server=True), address="10.0.0.9"))
    await world.until(lambda: any(each.address == "10.0.0.9" for each in world.role.members.members.values()))
    cases = [("10.0.0.7", "10.1.1.1"), ("10.0.0.8", "10.1.1.1"), ("10.0.0.8", "10.0.0.8"), ("10.0.0.9", "10.0.0.9"), ("bad", "::ffff")]
    assert [reports(world).certificate_address("web", *each) for each in cases] == ["10.0.0.7", "10.1.1.1", "10.0.0.8", "", "::ffff"]


async def test_voters_are_waited_for_also_when_they_are_off_and_clients_are_not(world: World) -> None:
    await admitted(world, "off")
    await SecretsClient(world.channel).start_rotation(SecretKind.AUTHORITY)
    members = {
        "off": replace(member("off"), status=MemberStatus.FAILED),
        "stranger": member("stranger"),
    }
    world.gossip.change(members["off"])

    def found() -> dict[str, Follower]:
        return {each.name: each for each in followers_of(world.role.driver.state.store, members, ["voter"])}

    await world.until(lambda: "off" not in found())
    assert (found()["voter"], "stranger" in found()) == (Follower("voter", is_server=True, is_alive=False), False)


async def test_an_epoch_that_was_stored_for_a_client_that_fetched_no_keys_confirms_none_until_it_reports(world: World) -> None:
    secret, store = await admitted(world, "web"), world.role.driver.state.store
    record = store.access.member("web")
    await world.role.writes.write(NoteMember(record.accessor_id, record.create_index, Membership(epoch=1)))
    assert [each.has_keys for each in followers_of(store, {"web": member("web")}, []) if each.name == "web"] == [False]
    await reports(world).accept("web", secret, Membership(epoch=1))
    assert [each.has_keys for each in followers_of(store, {"web": member("web")}, []) if each.name == "web"] == [True]


@pytest.mark.parametrize("steps", [0, 1])
def test_a_key_of_a_change_under_way_is_replaced_too_and_the_one_in_use_stays_until_then(steps: int) -> None:
    secrets = with_new_key(FIRST, NEW)
    secrets = next_step(secrets, [HAS_ALL]) if steps else secrets
    again = with_new_key(secrets, NEWER)
    assert again.gossip_keys == ((NEW, OLD, NEWER) if steps else (OLD, NEWER))
    assert next_step(again, [HAS_ALL, HAS_NOTHING]) == again
    assert next_step(next_step(again, [HAS_ALL]), [HAS_ALL]) == replace(FIRST, gossip_keys=(NEWER,))


def test_the_gossip_key_changes_while_the_authority_waits() -> None:
    following = next_step(replace(with_new_key(FIRST, NEW), trusts_former=True), [Follower("web", has_keys=True)])
    assert (following.gossip_keys, following.trusts_former) == ((NEW, OLD), True)


def test_single_steps_never_cut_off_a_member() -> None:
    both = with_single_step(FIRST, KeyAction.INSTALL, NEW, [HAS_NOTHING])
    used = with_single_step(both, KeyAction.USE, NEW, [HAS_ALL])
    assert with_single_step(used, KeyAction.REMOVE, OLD, [HAS_ALL]).gossip_keys == (NEW,)
    full = replace(FIRST, gossip_keys=tuple(bytes([number]) * 16 for number in range(MAX_KEYS)))
    for secrets, action, key, reason in (
        (both, KeyAction.USE, NEW, "b does not have"),
        (used, KeyAction.REMOVE, OLD, "b does not have"),
        (both, KeyAction.USE, NEWER, "not in the keyring"),
        (both, KeyAction.REMOVE, OLD, "primary"),
        (with_new_key(FIRST, NEW), KeyAction.INSTALL, NEWER, "gossip key rotation is in progress"),
        (full, KeyAction.INSTALL, NEW, "remove one first"),
    ):
        with pytest.raises(Conflict, match=reason):
            with_single_step(secrets, action, key, [HAS_NOTHING])
    with pytest.raises(BadRequest):
        with_single_step(FIRST, KeyAction.INSTALL, b"short", [])


async def test_a_log_that_was_put_back_gets_the_secrets_of_the_files_in_an_epoch_that_no_node_has(world: World) -> None:
    on_disk = replace(FIRST, gossip_keys=(NEWER,), epoch=6)
    world.role.secrets.settings = replace(world.role.secrets.settings, read_files=lambda: on_disk)
    await world.role.secrets.write(reports(world).secrets())  # the log is at epoch 2
    await world.until(lambda: world.gossip.tags.get("epoch") == "7")
    assert reports(world).secrets() == replace(on_disk, epoch=7)
