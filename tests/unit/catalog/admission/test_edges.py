"""Which replicas are admitted, what their records change, and when these expire."""

import asyncio
import uuid

import pytest

from rostra.catalog.admission import leases
from rostra.catalog.admission.edges import check_terms
from rostra.catalog.admission.member_sweep import NEW_LEADER_GRACE_S
from rostra.catalog.cluster.admitted import is_stranger
from rostra.common.model.access import AdmitNode, Invitation, Link, Membership, NoteMember, Policy, SetAccess, Token
from rostra.common.model.catalog import SERF_HEALTH, Check, HealthStatus, Node, Registration
from rostra.common.model.commands import encode_command
from rostra.errors import BadRequest, PermissionDenied
from tests.support.virtual_time import in_virtual_time

from ..acl.admitting import HOST, admit, invite, token_of
from ..acl.members import cluster
from ..helpers import member


async def admit_replica(world, name="dns", secret="", **terms):
    invitation = await invite(world, **(terms or {"for_edges": True}))
    await world.role.admissions.admit(invitation.secret, 0, name, secret or str(uuid.uuid4()), key=b"key", host=HOST, is_edge=True)
    return token_of(world, name)


def test_only_commands_about_replicas_need_level_6():
    def levels(is_edge):
        known = Membership(is_edge=is_edge)
        invitation, record = Token("a", invitation=Invitation(for_edges=is_edge)), Token("a", membership=known)
        return [encode_command(each, b"").level for each in (SetAccess(invitation), AdmitNode(record, "", 0), NoteMember("a", 1, known))]

    assert (levels(False), levels(True)) == ([3, 4, 4], [6, 6, 6])


@pytest.mark.parametrize(("terms", "field"), [({"for_servers": True}, "Edge"), ({"policies": (Link("web"),)}, "Policies")])
def test_an_invitation_for_replicas_has_no_other_terms(terms, field):
    with pytest.raises(BadRequest, match=f"{field}: "):
        check_terms(Invitation(for_edges=True, **terms))


@in_virtual_time
async def test_each_invitation_admits_its_kind_and_a_replica_gets_no_policy():
    async with cluster() as world:
        with pytest.raises(PermissionDenied, match="only replicas"):
            await admit(world.role.admissions, await invite(world, for_edges=True), "web")
        with pytest.raises(PermissionDenied, match="for servers"):
            await admit_replica(world, for_servers=True)
        policy = Policy(str(uuid.uuid4()), "web", rules='service "web" { policy = "write" }')
        invitation = world.role.admissions.new_invitation(Invitation(policies=(Link(policy.id),)), None)
        for command in (SetAccess(policy, create=True), invitation):  # the servicer reads rules in a thread, which virtual time outruns
            await world.role.writes.write(command)
        await world.role.admissions.admit(invitation.record.secret_id, 0, "dns", str(uuid.uuid4()), is_edge=True)
        record = token_of(world, "dns")
        assert (record.is_edge, record.policies) == (True, ())
        assert [(each.name, each.state) for each in await world.access.admitted_nodes(only_edges=True)] == [("dns", "reporting")]
        assert (await world.access.remove_node("dns")).is_edge


@in_virtual_time
async def test_a_replica_takes_the_name_of_no_member_and_no_node():
    async with cluster() as world:
        await admit(world.role.admissions, await invite(world), "web")
        await world.role.writes.write(Registration(Node("external", HOST)))
        for name, secret in (("WEB", ""), ("web", token_of(world, "web").secret_id), ("n1", ""), ("external", "")):
            with pytest.raises(PermissionDenied, match="a replica cannot replace"):
                await admit_replica(world, name, secret)


@in_virtual_time
async def test_a_report_keeps_the_mark_and_no_change_of_secrets_waits_for_a_replica():
    async with cluster() as world:
        record, store = await admit_replica(world), world.role.driver.state.store
        changes = store.access.tokens.member_changes
        await world.role.reports.accept("dns", record.secret_id, Membership(key=b"key"))
        assert token_of(world, "dns").is_edge
        assert store.access.tokens.member_changes == changes, "the leader need not compare all members"
        assert is_stranger(store, member("dns"))
        health = Check("dns", SERF_HEALTH, "health", status=HealthStatus.PASSING)
        await world.role.writes.write(Registration(Node("dns", HOST), checks=(health,)))
        assert [each.name for each in await world.role.secrets.followers()] == ["n1"]


@pytest.mark.ci
@in_virtual_time
async def test_a_new_leader_gives_silent_replicas_time_to_report(monkeypatch):
    monkeypatch.setattr(leases, "RECORD_RETENTION_S", 0.0)
    async with cluster() as world:
        await admit_replica(world)
        await asyncio.sleep(NEW_LEADER_GRACE_S)
        assert token_of(world, "dns") is not None
        await asyncio.sleep(125)
        assert token_of(world, "dns") is None
