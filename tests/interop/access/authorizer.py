"""A real Consul that evaluates ACL rules."""

import itertools
import json
import urllib.error
import urllib.request
from collections.abc import Iterator
from typing import Any

import pytest

from rostra.common.access import Level
from tests.support.consul import knows_token, running_consul

HOST = "127.51.0.10"
MANAGEMENT = "management"
MAX_CHECKS = 64
"""Consul refuses more in one request."""


class Consul:
    """A Consul with ACLs."""

    def __init__(self, port: int, default: Level) -> None:
        self.default = default
        self._url = f"http://{HOST}:{port}/v1/"
        self._numbers = itertools.count()

    def ask(self, method: str, path: str, body: object = None, token: str = MANAGEMENT) -> Any:
        """Returns the decoded answer. Raises ``HTTPError`` if there is an error."""
        request = urllib.request.Request(self._url + path, json.dumps(body).encode(), {"X-Consul-Token": token}, method=method)
        with urllib.request.urlopen(request, timeout=60) as response:
            return json.load(response)

    def error_of(self, text: str) -> str:
        """Writes a policy. Returns the text of the error, or nothing."""
        try:
            self.ask("PUT", "acl/policy", {"Name": f"p{next(self._numbers)}", "Rules": text})
        except urllib.error.HTTPError as error:
            with error:
                return error.read().decode()
        return ""

    def answers(self, texts: list[str], checks: list[tuple[str, str, str]], **links: object) -> list[bool]:
        """Asks with a new token that has these policies."""
        names = [f"p{next(self._numbers)}" for _ in texts]
        for name, text in zip(names, texts, strict=True):
            self.ask("PUT", "acl/policy", {"Name": name, "Rules": text})
        token = self.ask("PUT", "acl/token", {"Policies": [{"Name": name} for name in names], **links})["SecretID"]
        asked = [{"Resource": resource, "Segment": name, "Access": access} for resource, access, name in checks]
        parts = (asked[start : start + MAX_CHECKS] for start in range(0, len(asked), MAX_CHECKS))
        return [response["Allow"] for part in parts for response in self.ask("POST", "internal/acl/authorize", part, token)]


@pytest.fixture(scope="module", params=["deny", "allow"])
def consul(request: pytest.FixtureRequest) -> Iterator[Consul]:
    acl = f'-hcl=acl {{ enabled = true default_policy = "{request.param}" tokens {{ master = "{MANAGEMENT}" }} }}'
    with running_consul("-dev", acl, node="itself", host=HOST, token=MANAGEMENT, ready=knows_token) as agent:
        yield Consul(agent.ports.http, Level.DENY if request.param == "deny" else Level.WRITE)
