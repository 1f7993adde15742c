"""The same policies and checks for a real Consul and for ``rostra.common.access``. Consul answers them at
``/v1/internal/acl/authorize``."""

import itertools
import json
import random
from typing import Any

import pytest

from rostra.common.access import Level, Permissions, Policy, Resource, read_rules
from rostra.common.access.identities import node_identity, service_identity
from rostra.common.access.levels import NAMED
from rostra.errors import BadRequest

from .authorizer import Consul
from .authorizer import consul as consul

pytestmark = pytest.mark.interop("consul")

TOKENS = 120
NEWER = {Resource.MESH, Resource.PEERING}
"""Resources that Consul 1.8.7 does not know."""
LEVELS = {"read": Level.READ, "list": Level.LIST, "write": Level.WRITE}


def ours(granted: Permissions, resource: str, access: str, name: str) -> bool:
    """Decides an authorization check of Consul's endpoint."""
    if access == "write-prefix":
        return granted[Resource(resource)].allows_all(name, Level.WRITE)
    return granted.allows(Resource(resource), LEVELS[access], name)


def all_checks(names: list[str]) -> list[tuple[str, str, str]]:
    """Each resource with each access to each name."""
    return [
        (resource.value, access, name)
        for resource in sorted(set(Resource) - NEWER)
        for access in ("read", "write", *(("list", "write-prefix") if resource is Resource.KEY else ()))
        for name in names
    ]


def random_policy(source: random.Random) -> str:
    """A few rules, in HCL or JSON."""
    document: dict[str, Any] = {}
    for _ in range(source.randint(0, 8)):
        resource = source.choice([Resource.KEY, Resource.SERVICE, *sorted(NAMED)])
        body = {"policy": source.choice(resource.levels).word}
        if resource is Resource.SERVICE and source.random() < 0.5:
            body["intentions"] = source.choice(resource.levels).word
        name = "".join(source.choices("ab", k=source.randint(0, 3)))
        document.setdefault(resource + source.choice(["", "_prefix"]), {})[name] = body
    for whole in source.sample(["acl", "keyring", "operator"], source.randint(0, 2)):
        document[whole] = source.choice(["deny", "read", "write"])
    if source.random() < 0.5:
        return json.dumps(document)
    lines = []
    for form, rules in document.items():
        if isinstance(rules, str):
            lines.append(f'{form} = "{rules}"')
            continue
        for name, body in rules.items():
            lines.append(f'{form} "{name}" {{ {" ".join(f"{field} = {json.dumps(value)}" for field, value in body.items())} }}')
    return "\n".join(lines)


def test_random_policies_grant_the_same(consul: Consul) -> None:
    source = random.Random(1)
    names = ["", "*", "c", *("".join(letters) for length in (1, 2, 3) for letters in itertools.product("ab", repeat=length))]
    checks = all_checks(names)
    for _ in range(TOKENS):
        texts = [random_policy(source) for _ in range(source.randint(0, 3))]
        policies = [Policy("p", read_rules(text).rules) for text in texts]
        granted = Permissions(policies, datacenter="dc1", default=consul.default)
        responses = dict(zip(checks, consul.answers(texts, checks), strict=True))
        different = {check: allowed for check, allowed in responses.items() if ours(granted, *check) is not allowed}
        assert not different, texts


def test_identities_grant_the_same(consul: Consul) -> None:
    checks = all_checks(["web", "web-sidecar-proxy", "n1", "x", "*"])
    for link, policy in (
        ({"ServiceIdentities": [{"ServiceName": "web"}]}, service_identity("web")),
        ({"NodeIdentities": [{"NodeName": "n1", "Datacenter": "dc1"}]}, node_identity("n1", "dc1")),
        ({"NodeIdentities": [{"NodeName": "n1", "Datacenter": "dc2"}]}, node_identity("n1", "dc2")),
    ):
        granted = Permissions([policy], datacenter="dc1", default=consul.default)
        assert consul.answers([], checks, **link) == [ours(granted, *check) for check in checks]


@pytest.mark.parametrize(
    "text",
    [
        "", "# x", "{}", "{", 'foo = "read"', "key {}", 'acl = ""', '{"acl": null}', 'acl = "READ"', 'acl = "x"', "acl = 5", "acl = true",
        'acl { policy = "read" }', '{"acl": ["read"]}', 'key = "read"', '{"key": null}', '{"key": {"a": null}}', '{"key": {"a": "read"}}',
        'key "a" {}', 'key "a" { policy = "" }', 'key "a" { policy = "x" }', 'key "a" { policy = "read" foo = 1 }',
        'key "a" { policy = ["read"] }', 'key "a" "b" { policy = "read" }', 'key_prefix "a" { policy = "x" }',
        'node "a" { policy = "list" }', 'service "a" { intentions = "read" }', 'service "a" { policy = "read" intentions = "x" }',
        'service_prefix "a" { policy = "read" intentions = "list" }', '{"service": {"a": {"policy": "write", "intentions": null}}}',
        'key "a" { policy = "read" } }', 'key "a" { policy = "read"', 'key "a" { policy = read }', "key 'a' { policy = 'read' }", "[]",
        '{"key": {"a": {"policy": "read"}', '{"key": {"a": {"policy": "read",},},}', '{"key": [[{"a": {"policy": "read"}}]]}',
    ],
)  # fmt: skip
def test_the_same_texts_are_valid_and_errors_begin_alike(consul: Consul, text: str) -> None:
    try:
        read_rules(text)
        error = ""
    except BadRequest as refused:
        error = str(refused)
    assert error.partition(":")[0] == consul.error_of(text).partition(":")[0]
