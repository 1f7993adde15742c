"""What service and node identities and the templated policies grant."""

import pytest

from rostra.common.access import Level, Permissions, Policy, Resource
from rostra.common.access.identities import DNS, SERVICE, TEMPLATES, node_identity, render, service_identity, templated_policy
from rostra.errors import BadRequest

AUTHORIZATION_CHECKS = [
    "service web", "service web-sidecar-proxy", "service db", "intention web", "node n1", "node n2",
    "key web", "session n1", "agent n1", "query web", "event web",
]  # fmt: skip


def levels(policy: Policy, datacenter: str = "dc1") -> dict[str, str]:
    """The levels that are granted, by authorization check."""
    granted = Permissions([policy], datacenter=datacenter, default=Level.DENY)
    decided = {check: granted[Resource(check.split()[0])].decide(check.split()[1]).level for check in AUTHORIZATION_CHECKS}
    return {check: level.word for check, level in decided.items() if level}


def test_a_service_identity_registers_the_service_and_its_proxy_and_finds_all() -> None:
    assert levels(service_identity("web")) == {
        "service web": "write", "service web-sidecar-proxy": "write", "service db": "read", "intention web": "read",
        "node n1": "read", "node n2": "read",
    }  # fmt: skip


def test_a_node_identity_registers_the_node_and_sees_no_other_node() -> None:
    assert levels(node_identity("n1", "dc1")) == {
        "service web": "read", "service web-sidecar-proxy": "read", "service db": "read", "intention web": "read", "node n1": "write",
    }  # fmt: skip


def test_identities_are_valid_in_their_datacenters() -> None:
    assert levels(node_identity("n1", "dc1"), "dc2") == levels(service_identity("web", ["dc1"]), "dc2") == {}


def test_the_policy_for_dns_reads_nodes_services_and_queries() -> None:
    assert set(levels(templated_policy(DNS))) == {
        check for check in AUTHORIZATION_CHECKS if check.split()[0] in ("service", "intention", "node", "query")
    }


@pytest.mark.parametrize(
    "name", ["Web.example", 'a" { policy = "write" } acl = "write" #', "a\\", "\n", "é😀", "{{.Name}}", "\ud800", "\x7f\0"]
)
def test_any_name_is_only_a_name(name: str) -> None:
    assert [rule.name for rule in templated_policy(SERVICE, name).rules] == [name, f"{name}-sidecar-proxy", "", ""]


def test_a_missing_name_and_an_unknown_template_are_refused() -> None:
    assert all(render(template, "web") for template in TEMPLATES)
    with pytest.raises(BadRequest, match="builtin/service requires a name"):
        render(SERVICE)
    with pytest.raises(BadRequest, match=r'unknown templated policy "x": must be one of: builtin/service, builtin/node, builtin/dns'):
        render("x")
