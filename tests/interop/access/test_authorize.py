"""The same policies and questions for a real Consul and for ``rostra.common.access``. Consul answers them at
``/v1/internal/acl/authorize``."""

from __future__ import annotations

import itertools
import json
import random
import urllib.error
import urllib.request
from collections.abc import Iterator
from typing import Any

import pytest

from rostra.common.access import Level, Permissions, Policy, Resource, read_rules
from rostra.common.access.identities import node_identity, service_identity
from rostra.common.access.levels import NAMED
from rostra.errors import BadRequest
from tests.support.consul import knows_token, running_consul

pytestmark = pytest.mark.interop("consul")

HOST = "127.51.0.10"
MANAGEMENT = "management"
TOKENS = 120
QUESTIONS_MAX = 64
"""Consul refuses more in one request."""
NEWER = {Resource.MESH, Resource.PEERING}
"""Resources that Consul 1.8.7 does not know."""
LEVELS = {"read": Level.READ, "list": Level.LIST, "write": Level.WRITE}


class Consul:
    """A Consul with ACLs."""

    def __init__(self, port: int, default: Level) -> None:
        self.default = default
        self._url = f"http://{HOST}:{port}/v1/"
        self._numbers = itertools.count()

    def ask(self, method: str, path: str, body: object = None, token: str = MANAGEMENT) -> Any:
        """Returns the decoded answer. Raises ``HTTPError`` if there is an error."""
        request = urllib.request.Request(self._url + path, json.dumps(body).encode(), {"X-Consul-Token": token}, method=method)
        with urllib.request.urlopen(request, timeout=60) as answer:
            return json.load(answer)

    def error_of(self, text: str) -> str:
        """Writes a policy. Returns the text of the error, or nothing."""
        try:
            self.ask("PUT", "acl/policy", {"Name": f"p{next(self._numbers)}", "Rules": text})
        except urllib.error.HTTPError as error:
            with error:
                return error.read().decode()
        return ""

    def answers(self, texts: list[str], questions: list[tuple[str, str, str]], **links: object) -> list[bool]:
        """Asks with a new token that has these policies."""
        names = [f"p{next(self._numbers)}" for _ in texts]
        for name, text in zip(names, texts, strict=True):
            self.ask("PUT", "acl/policy", {"Name": name, "Rules": text})
        token = self.ask("PUT", "acl/token", {"Policies": [{"Name": name} for name in names], **links})["SecretID"]
        asked = [{"Resource": resource, "Segment": name, "Access": access} for resource, access, name in questions]
        parts = (asked[start : start + QUESTIONS_MAX] for start in range(0, len(asked), QUESTIONS_MAX))
        return [answer["Allow"] for part in parts for answer in self.ask("POST", "internal/acl/authorize", part, token)]


@pytest.fixture(scope="module", params=["deny", "allow"])
def consul(request: pytest.FixtureRequest) -> Iterator[Consul]:
    acl = f'-hcl=acl {{ enabled = true default_policy = "{request.param}" tokens {{ master = "{MANAGEMENT}" }} }}'
    with running_consul("-dev", acl, node="itself", host=HOST, token=MANAGEMENT, ready=knows_token) as agent:
        yield Consul(agent.ports.http, Level.DENY if request.param == "deny" else Level.WRITE)


def ours(granted: Permissions, resource: str, access: str, name: str) -> bool:
    """Answers a question of Consul's endpoint."""
    if access == "write-prefix":
        return granted[Resource(resource)].allows_all(name, Level.WRITE)
    return granted.allows(Resource(resource), LEVELS[access], name)


def all_questions(names: list[str]) -> list[tuple[str, str, str]]:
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
    questions = all_questions(names)
    for _ in range(TOKENS):
        texts = [random_policy(source) for _ in range(source.randint(0, 3))]
        policies = [Policy("p", read_rules(text).rules) for text in texts]
        granted = Permissions(policies, datacenter="dc1", default=consul.default)
        answers = dict(zip(questions, consul.answers(texts, questions), strict=True))
        different = {question: allowed for question, allowed in answers.items() if ours(granted, *question) is not allowed}
        assert not different, texts


def test_identities_grant_the_same(consul: Consul) -> None:
    questions = all_questions(["web", "web-sidecar-proxy", "n1", "x", "*"])
    for link, policy in (
        ({"ServiceIdentities": [{"ServiceName": "web"}]}, service_identity("web")),
        ({"NodeIdentities": [{"NodeName": "n1", "Datacenter": "dc1"}]}, node_identity("n1", "dc1")),
        ({"NodeIdentities": [{"NodeName": "n1", "Datacenter": "dc2"}]}, node_identity("n1", "dc2")),
    ):
        granted = Permissions([policy], datacenter="dc1", default=consul.default)
        assert consul.answers([], questions, **link) == [ours(granted, *question) for question in questions]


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
