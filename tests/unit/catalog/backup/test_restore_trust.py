"""In a cluster that admits its nodes, a restore brings back data, and no trust that has ended."""

import logging

import pytest
from msgspec.structs import replace

from rostra.catalog.backup import restore_upload
from rostra.common.backup.records import Restored
from rostra.common.model.access import (
    ANONYMOUS_TOKEN,
    MANAGEMENT_POLICY,
    AccessKind,
    AdmitNode,
    AuthMethod,
    BeginAccess,
    BindingRule,
    Invitation,
    Link,
    Membership,
    NoteMember,
    SetAccess,
    SetSecrets,
    Token,
    digest,
)
from rostra.common.model.catalog import SERF_HEALTH, HealthStatus
from rostra.errors import PermissionDenied

from ..helpers import ID_1, load, op, save, session
from .secure_state import FORMATS, OURS, TAKINGS, THEIRS, Cluster, lived


def changes(restored: Restored) -> dict[str, str]:
    return {each.description.removeprefix("about ") or each.accessor_id: each.change for each in restored.tokens}


@pytest.mark.ci
@FORMATS
@pytest.mark.parametrize("has_secrets", [True, False])
async def test_the_same_cluster_gets_its_data_and_nothing_that_was_revoked(
    in_consuls_format: bool, has_secrets: bool, caplog: pytest.LogCaptureFixture
) -> None:
    cluster = lived()
    cluster.ok(session(ID_1, "stolen"))
    cluster.ok(op("lock", b"lock", session=ID_1))
    file = cluster.backup(in_consuls_format=in_consuls_format, has_secrets=has_secrets)
    cluster.admit("newer", "once")
    cluster.agent("honest", "10.0.0.2")
    cluster.remove("stolen")
    cluster.token("admin", MANAGEMENT_POLICY)
    cluster.token("since")
    cluster.delete("first-a", "revoked", "leaked")
    cluster.ok(op("delete", b"key"))
    cluster.deregister("printer")
    member, bootstrap = cluster.access.member("newer"), cluster.access.bootstraps.values()

    with caplog.at_level(logging.INFO):
        restored = await cluster.restore(file)
    assert (cluster.key(b"key").value, cluster.key(b"lock").session) == (b"value", "")
    assert (cluster.members(), cluster.tokens()) == ({"honest", "newer"}, {"admin", "app", "once"})
    assert cluster.nodes() == {"honest", "newer", "printer"}
    assert (cluster.node("honest").address, cluster.check("newer", SERF_HEALTH).status) == ("10.0.0.2", HealthStatus.PASSING)
    assert [each.id for each in cluster.state.store.services] == ["on-honest"]
    assert (cluster.access.cluster_secrets, cluster.access.bootstraps.values()) == (OURS, bootstrap)
    cluster.ok(NoteMember(member.accessor_id, member.create_index, Membership()))
    assert "used up" in str(cluster.refusal(AdmitNode(Token("x", "y"), "once")))
    assert changes(restored) == {"since": "goes"} | dict.fromkeys(("first-a", "leaked", "revoked", "stolen"), "stays deleted")
    assert restored.tokens[0].is_management
    assert restored.warnings == ("Deleted ordinary tokens that were not restored: 1. To restore them, add -revive-tokens",)
    assert {vars(line).get("accessor") for line in caplog.records} >= {"first-a", "leaked", "since"}
    assert "secret of" not in f"{restored}{[vars(line) for line in caplog.records]}"


async def test_the_log_describes_token_changes_in_standard_terms_and_the_api_keeps_its_values(caplog: pytest.LogCaptureFixture) -> None:
    cluster = Cluster("a")
    cluster.policy("p")
    cluster.token("revived")
    cluster.token("old-admin", MANAGEMENT_POLICY)
    cluster.token("narrowed", "p")
    file = cluster.backup()
    cluster.delete("revived", "old-admin")
    cluster.token("narrowed")
    cluster.token("newer")

    with caplog.at_level(logging.INFO):
        restored = await cluster.restore(file, revives_tokens=True)
    logged = {vars(line)["accessor"]: vars(line)["change"] for line in caplog.records if line.message == "token affected by restore"}
    assert logged == {"revived": "added", "newer": "removed", "old-admin": "not restored", "narrowed": "current permissions kept"}
    # Clients of other versions match these values.
    assert changes(restored) == {"revived": "comes", "newer": "goes", "old-admin": "stays deleted", "narrowed": "keeps its present rights"}


async def test_only_ordinary_tokens_are_revived() -> None:
    cluster = lived()
    cluster.role("bosses", MANAGEMENT_POLICY)
    cluster.role("promoted")
    cluster.policy("p")
    cluster.role("workers", "p")
    for name in ("bosses", "promoted", "workers"):
        cluster.token(f"of-{name}", roles=[name])
    file = cluster.backup()
    cluster.role("promoted", MANAGEMENT_POLICY)
    cluster.remove("stolen")
    cluster.delete("first-a", "revoked", "of-bosses", "of-promoted", "of-workers")
    cluster.delete("workers", kind=AccessKind.ROLE)
    cluster.delete("p", kind=AccessKind.POLICY)
    restored = await cluster.restore(file, revives_tokens=True)
    assert (cluster.members(), cluster.tokens()) == ({"honest"}, {"app", "leaked", "once", "of-workers"})
    assert (cluster.rules("of-workers"), changes(restored)["of-workers"]) == ({'operator = "write"'}, "comes")


@pytest.mark.ci
@pytest.mark.parametrize("revives", [False, True])
@pytest.mark.parametrize("taking", TAKINGS)
async def test_a_token_regains_no_permission(taking: str, revives: bool) -> None:
    cluster = Cluster("a")
    cluster.policy("p")
    cluster.role("r", "p")
    cluster.token("t", roles=["r"])
    cluster.token("direct", "p")
    cluster.token(ANONYMOUS_TOKEN, "p", secret_id="")
    file, old = cluster.backup(), cluster.rules("t")
    TAKINGS[taking](cluster)
    cluster.token(ANONYMOUS_TOKEN, secret_id="")
    permissions = {name: cluster.rules(name) for name in ("t", "direct", ANONYMOUS_TOKEN)}
    assert permissions["t"] != old
    await cluster.restore(file, revives_tokens=revives)
    assert {name: cluster.rules(name) for name in permissions} == permissions
    assert "p" in cluster.access.policies


async def test_a_secret_regains_no_permission_under_its_old_accessor() -> None:
    cluster = Cluster("a")
    cluster.policy("p")
    cluster.token("old", "p", secret_id="same")
    file = cluster.backup()
    cluster.delete("old")
    cluster.token("new", secret_id="same")
    await cluster.restore(file, revives_tokens=True)
    assert cluster.tokens() == {"first-a", "new"}


async def test_a_way_to_log_in_that_was_closed_stays_closed_and_is_named() -> None:
    cluster = Cluster("a")
    for name in ("gone", "kept"):
        cluster.ok(SetAccess(AuthMethod(name, "jwt")))
    cluster.ok(SetAccess(BindingRule("rule", "kept", "role", "bosses"), create=True))
    file = cluster.backup(in_consuls_format=False)
    cluster.delete("gone", kind=AccessKind.AUTH_METHOD)
    cluster.ok(SetAccess(BindingRule("rule", "kept", "role", "workers")))
    restored = await cluster.restore(file)
    assert (cluster.access.auth_methods.keys(), [each.bind_name for each in cluster.access.binding_rules]) == (["kept"], ["workers"])
    assert [each.name for each in restored.findings if not each.is_kept] == ["gone", "rule"]


@pytest.mark.ci
@FORMATS
async def test_a_cluster_that_has_lost_its_log_gets_the_members_once(in_consuls_format: bool) -> None:
    old = lived("b", replace(OURS, ancestors=("a",)))
    file = old.backup(in_consuls_format=in_consuls_format)
    new = Cluster("c", replace(OURS, authority="rotated", former_authorities=("ours",)))
    new.admit("server")
    new.later_s = 1000
    restored = await new.restore(file)
    assert (new.members(), new.nodes()) == ({"server", "honest", "stolen"}, {"server", "honest", "stolen", "printer"})
    assert new.tokens() == {"first-c"} | old.tokens()
    assert new.access.member("honest").membership == Membership(seen_ns=new.state.time_ns)
    assert (new.access.cluster_secrets.authority, new.access.cluster_secrets.ancestors) == ("rotated", ("a", "b"))
    assert (changes(restored)["app"], "log was lost" in restored.warnings[0]) == ("comes", True)

    new.ok(SetSecrets(replace(OURS, epoch=2)))  # decided before the restore
    new.remove("stolen")
    new.delete("first-b")
    for again in (file, lived("a").backup()):
        await new.restore(again)
        assert ("stolen" in new.members() | new.nodes(), {"first-a", "first-b"} & new.tokens()) == (False, set())


@pytest.mark.parametrize(("has_secrets", "warning"), [(True, "a different CA"), (False, "is treated as another cluster's")])
async def test_another_cluster_brings_its_tokens_and_no_member(has_secrets: bool, warning: str) -> None:
    other = lived("x", THEIRS)
    other.policy("theirs", 'acl = "read"', name="ops")
    other.token("app", "theirs")
    other.token(ANONYMOUS_TOKEN, "theirs", secret_id="")
    cluster = Cluster("a")
    cluster.admit("honest", machine="another")
    cluster.policy("mine", 'acl = "write"', name="ops")
    cluster.role("r", "mine")
    cluster.token("caller", roles=["r"])
    cluster.token("bystander")
    restored = await cluster.restore(other.backup(has_secrets=has_secrets), caller="caller")
    assert (cluster.members(), cluster.tokens()) == ({"honest"}, {"first-a", "caller", "first-x", "app", "leaked"})
    assert (cluster.nodes(), cluster.state.store.services.values(), cluster.access.cluster_secrets) == ({"honest", "printer"}, [], OURS)
    assert [cluster.rules(name) for name in ("caller", "app", ANONYMOUS_TOKEN)] == [{'acl = "write"'}, {'acl = "read"'}, {'acl = "read"'}]
    assert (cluster.access.policies.find("ops").id, cluster.access.policies.find("ops-theirs").id) == ("mine", "theirs")
    assert "it was renamed to ops-theirs" in restored.findings[0].problem
    assert changes(restored) == {"first-x": "comes", "app": "comes", "leaked": "comes", "bystander": "goes"}
    assert (warning in restored.warnings[0], "management tokens in the backup" in restored.warnings[1]) == (True, True)


async def test_a_file_without_access_control_leaves_the_bootstrap_closed() -> None:
    open_cluster = Cluster("x", None)
    open_cluster.agent("web")
    cluster = Cluster("a")
    await cluster.restore(open_cluster.backup())
    assert isinstance(cluster.refusal(BeginAccess(Token("thief", "secret"))), PermissionDenied)
    assert (cluster.tokens(), ANONYMOUS_TOKEN in cluster.access.tokens, cluster.nodes()) == ({"first-a"}, True, set())
    assert any('acl = "write"' in rules for rules in cluster.rules("first-a"))


async def test_the_last_part_decides_also_after_a_snapshot_of_raft() -> None:
    states = []
    for is_reloaded in (False, True):
        cluster = lived()
        cluster.admit("replaced")
        file = cluster.backup()

        def meanwhile(cluster: Cluster = cluster, is_reloaded: bool = is_reloaded) -> None:
            cluster.remove("stolen")
            cluster.remove("replaced")
            cluster.admit("replaced", machine="new")
            cluster.deregister("replaced")
            cluster.admit("newer")
            if is_reloaded:
                cluster.state = load(save(cluster.state))

        await cluster.restore(file, meanwhile)
        assert (cluster.members(), cluster.nodes()) == ({"honest", "newer", "replaced"}, {"honest", "newer", "printer"})
        states.append(save(cluster.state))
    assert states[0] == states[1]


@FORMATS
async def test_a_cluster_without_admission_takes_every_token(in_consuls_format: bool) -> None:
    saved = lived()
    file = saved.backup(in_consuls_format=in_consuls_format)
    plain = Cluster("b", None)
    restored = await plain.restore(file)
    assert (plain.tokens(), restored.tokens) == (saved.tokens(), ())
    assert plain.access.member("stolen").membership == saved.access.member("stolen").membership


async def test_the_answer_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(restore_upload, "MAX_REPORTED", 2)
    restored = await Cluster("b").restore(lived().backup())
    assert ([each.accessor_id for each in restored.tokens], restored.unlisted_tokens) == (["first-a", "app"], 5)


async def test_an_invitation_keeps_its_present_policies_and_regains_no_deleted_one() -> None:
    cluster = Cluster("a")
    cluster.policy("deleted")
    file = cluster.backup()
    cluster.policy("newer")
    cluster.token("web", invitation=Invitation(policies=(Link("deleted"), Link("newer"))))
    cluster.delete("deleted", kind=AccessKind.POLICY)
    await cluster.restore(file)
    assert cluster.access.tokens.get("web").offered_policies == (Link("newer"),)
    assert "newer" in cluster.access.policies


@pytest.mark.ci
@pytest.mark.parametrize("in_consuls_format", [False, True])
@pytest.mark.parametrize("fields", [{"invitation": Invitation(for_edges=True)}, {"membership": Membership(is_edge=True)}])
async def test_the_marks_of_replicas_return_after_a_loss(fields, in_consuls_format):
    lost, new = Cluster("a"), Cluster("b")
    lost.token("edge", **fields)
    file = lost.backup(in_consuls_format=in_consuls_format)
    await new.restore(file)
    token = new.access.tokens.get("edge")
    assert token.is_edge or token.invitation.for_edges


@pytest.mark.parametrize("in_consuls_format", [False, True])
async def test_an_invitation_with_a_policy_returns_after_a_loss(in_consuls_format: bool) -> None:
    lost, new = Cluster("a"), Cluster("b")
    lost.policy("web")
    lost.token("invitation", invitation=Invitation(policies=(Link("web"),)))
    file = lost.backup(in_consuls_format=in_consuls_format)
    await new.restore(file)
    assert new.access.tokens.get("invitation").offered_policies == (Link("web"),)


async def test_a_role_that_no_token_has_keeps_a_denying_policy_that_is_newer_than_the_backup() -> None:
    cluster = Cluster("a")
    cluster.policy("p")
    cluster.role("r", "p")
    file = cluster.backup()
    TAKINGS["a new policy denies"](cluster)
    await cluster.restore(file)
    cluster.token("t", roles=["r"])
    assert 'operator = "deny"' in cluster.rules("t")


@pytest.mark.ci
@FORMATS
async def test_a_replacement_outlasts_a_restore(in_consuls_format: bool) -> None:
    cluster = lived()
    before = cluster.backup(in_consuls_format=in_consuls_format)
    cluster.token("next", replaces="app")
    cluster.delete("app")
    after, rebuilt = cluster.backup(in_consuls_format=in_consuls_format), Cluster("b")
    for target, file in ((cluster, before), (rebuilt, after)):
        await target.restore(file)
        assert "app" not in target.tokens()
        assert target.access.tokens.successor(digest("secret of app")).accessor_id == "next"
