"""A real Consul server with ACLs."""

import json
from collections.abc import Iterator

import pytest

from tests.support.consul import START_S, running_consul
from tests.support.waiting import eventually

from .conftest import HOST, Server

SETTINGS = 'acl { enabled = true default_policy = "deny" }\nperformance { raft_multiplier = 1 }'


@pytest.fixture(scope="module")
def guarded_consul(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """A Consul server with access control. ``bootstrap`` waits for it."""
    flags = ("-server", "-bootstrap", f"-data-dir={tmp_path_factory.mktemp('consul')}", f"-hcl={SETTINGS}")
    with running_consul(*flags, host=HOST, ready=None) as agent:
        yield Server(HOST, agent.ports.http)


def bootstrap(server: Server) -> dict[str, str]:
    """The first management token, as soon as the server can make it."""

    def first_token() -> dict[str, str] | None:
        response = server.ask("PUT", "/v1/acl/bootstrap")
        return json.loads(response.body) if response.status == 200 else None

    return eventually(first_token, START_S, "access control has begun")
