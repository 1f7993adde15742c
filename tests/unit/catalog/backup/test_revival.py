"""The caller of a restore names the policies and rules that return."""

import pytest

from rostra.common.model.access import AccessKind, AuthMethod, BindingRule, SetAccess
from rostra.common.model.catalog import Revived
from rostra.errors import BadRequest

from ..helpers import load, save
from .secure_state import FORMATS, TAKINGS, Cluster

WRITE, READ = 'operator = "write"', 'operator = "read"'


def with_permissions():
    cluster = Cluster("a")
    cluster.policy("p", name="config")
    cluster.policy("other", name="ops")
    cluster.role("r", "p")
    cluster.token("t", roles=["r"])
    cluster.token("direct", "p")
    cluster.token("leaked", "p")
    cluster.ok(SetAccess(AuthMethod("sso", "jwt")))
    for rule in ("rule", "second"):
        cluster.ok(SetAccess(BindingRule(rule, "sso", "role", "r"), create=True))
    return cluster


@FORMATS
async def test_what_is_named_returns_and_nothing_else(in_consuls_format):
    cluster = with_permissions()
    file = cluster.backup(in_consuls_format=in_consuls_format)
    cluster.policy("p", "", name="config")
    cluster.policy("other", READ, name="ops")
    cluster.delete("rule", "second", kind=AccessKind.BINDING_RULE)
    cluster.delete("leaked")
    index = cluster.access.policies.get("p").modify_index
    restored = await cluster.restore(file, names=Revived(policies=("Config", "p"), binding_rules=("rule",)))
    assert (cluster.rules("t"), cluster.rules("direct"), cluster.access.policies.get("other").rules) == ({WRITE}, {WRITE}, READ)
    assert (cluster.access.binding_rules.keys(), "leaked" in cluster.tokens()) == (["rule"], False)
    assert cluster.access.policies.get("p").modify_index > index
    assert restored.revived == ("policy config", "binding rule rule")
    flags = [str(each).rpartition(", add ")[2] for each in restored.findings if not each.is_kept]
    assert flags == ["-revive-policy ops", "-revive-binding-rule second"]
    assert save(load(save(cluster.state))) == save(cluster.state)


@pytest.mark.ci
@pytest.mark.parametrize("taking", [each for each in TAKINGS if each != "the links are removed"])
async def test_a_token_has_its_permissions_again(taking):
    cluster = Cluster("a")
    cluster.policy("p")
    cluster.role("r", "p")
    cluster.token("t", roles=["r"])
    file = cluster.backup()
    TAKINGS[taking](cluster)
    restored = await cluster.restore(file, names=Revived(roles=("r",)) if "role" in taking or "new" in taking else Revived(("p",)))
    assert (cluster.rules("t"), restored.findings) == ({WRITE}, ())


async def test_a_role_brings_its_deleted_policy_for_itself_alone():
    cluster = with_permissions()
    file = cluster.backup()
    cluster.delete("r", kind=AccessKind.ROLE)
    cluster.delete("p", kind=AccessKind.POLICY)
    await cluster.restore(file, names=Revived(roles=("r",)))
    assert (cluster.rules("t"), cluster.rules("direct")) == ({WRITE}, set())


async def test_a_policy_that_was_made_anew_gets_the_rules_of_the_file():
    cluster = with_permissions()
    file = cluster.backup()
    cluster.delete("p", kind=AccessKind.POLICY)
    cluster.policy("anew", READ, name="config")
    cluster.token("direct", "anew")
    await cluster.restore(file, names=Revived(policies=("config",)))
    assert (cluster.rules("direct"), cluster.access.policies.find("config").id) == ({WRITE}, "anew")


async def test_a_binding_rule_needs_its_auth_method():
    cluster = with_permissions()
    file = cluster.backup()
    cluster.delete("sso", kind=AccessKind.AUTH_METHOD)
    with pytest.raises(BadRequest, match="Add -revive-auth-method sso"):
        await cluster.restore(file, names=Revived(binding_rules=("rule",)))
    await cluster.restore(file, names=Revived(auth_methods=("sso",), binding_rules=("rule",)))
    assert (cluster.access.auth_methods.keys(), cluster.access.binding_rules.keys()) == (["sso"], ["rule"])


@pytest.mark.ci
@pytest.mark.parametrize(
    ("names", "text"),
    [
        (Revived(policies=("config", "confg")), 'revive-policy: the file does not contain "confg"'),
        (Revived(roles=("config",)), 'revive-role: the file does not contain "config"'),
        (Revived(auth_methods=("",)), "revive-auth-method: the file does not contain"),
        (Revived(policies=("global-management",)), "built in"),
    ],
)
async def test_a_refusal_comes_before_anything_is_in_the_log(names, text):
    cluster = with_permissions()
    index = cluster.state.applied_index
    with pytest.raises(BadRequest, match=text):
        await cluster.restore(cluster.backup(), names=names)
    assert cluster.state.applied_index == index
