"""What binding rules grant to a verified identity."""

import pytest

from rostra.catalog.acl.logins.bindings import Binder
from rostra.catalog.store.access_tables import AccessTables, access_key
from rostra.catalog.store.undo import Journal
from rostra.common.filters.logins import Identity, MappedClaims
from rostra.common.model.access import BindingRule, Link, NodeIdentity, Role, ServiceIdentity, TemplatedPolicy, Token
from rostra.errors import PermissionDenied

BOB: Identity = {"value": {"user": "Bob"}, "list": {"groups": ("ops",)}}
REGISTERED = {("service", "svc-Bob"), ("node", "n-Bob")}


def bound(*rules: tuple[str, ...], identity: Identity = BOB, registered: set[tuple[str, str]] = REGISTERED) -> Token:
    tables = AccessTables(Journal())
    role = Role("r1", "Ops")
    tables.roles.set(access_key(role), role)
    binder = Binder(tables, identity, "dc1", lambda kind, name: (kind, name) in registered)
    for kind, name, *more in rules:
        binder.add(BindingRule("", "sso", kind, name, selector=next(iter(more), ""), template_variable="".join(more[1:])))
    return binder.links()


def test_names_are_in_lower_case_unless_the_catalog_has_them_as_they_are() -> None:
    token = bound(("service", "svc-${value.user}"), ("service", "api-${value.user}"), ("node", "n-${ value.user }"))
    assert token.service_identities == (ServiceIdentity("svc-Bob"), ServiceIdentity("api-bob"))
    assert token.node_identities == (NodeIdentity("n-Bob", "dc1"),)


def test_only_rules_with_a_matching_selector_count() -> None:
    token = bound(("service", "a", '"ops" in list.groups'), ("service", "b", "value.user == x"), ("role", "ops"), ("role", "absent"))
    assert (token.service_identities, token.roles) == ((ServiceIdentity("a"),), (Link("r1"),))


def test_a_templated_policy_gets_a_computed_name() -> None:
    token = bound(("templated-policy", "builtin/service", "", "${value.user}"), ("templated-policy", "builtin/dns"))
    assert token.templated_policies == (TemplatedPolicy("builtin/service", "bob"), TemplatedPolicy("builtin/dns"))


def test_no_name_is_computed_from_a_claim_that_cannot_be_read() -> None:
    identity = {"value": MappedClaims({}, {"user": "it is odd"})}
    for kind in ("service", "node", "role", "policy"):
        with pytest.raises(PermissionDenied, match=r"cannot compute the bind name ops\$\{value.user\}: it is odd"):
            bound((kind, "ops${value.user}"), identity=identity)


def test_a_login_without_permissions_or_with_an_impossible_name_is_refused() -> None:
    with pytest.raises(PermissionDenied, match=r"^Permission denied$"):
        bound(("role", "absent"), ("later", "x"))
    with pytest.raises(PermissionDenied, match='computed "service" bind name for bind target is invalid: "svc-a b"'):
        bound(("service", "svc-${value.user}"), identity={"value": {"user": "A b"}})
    with pytest.raises(PermissionDenied, match='"svc-"'):
        bound(("service", "svc-${value.user}"), identity={})


@pytest.mark.parametrize(("prefix", "name"), [("n", "n-Bob"), ("svc", "svc-bob")])
def test_the_template_for_nodes_gets_the_same_name_as_a_node_identity(prefix: str, name: str) -> None:
    token = bound(("templated-policy", "builtin/node", "", prefix + "-${value.user}"))
    assert token.templated_policies == (TemplatedPolicy("builtin/node", name),)
