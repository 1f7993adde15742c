"""The agent below the programs: a server at the default ports. With ``STACK_AGENT=consul`` it is the real Consul, to check a test."""

from __future__ import annotations

import json
import os
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import Final

import pytest

from tests.support.consul import agent_command
from tests.support.waiting import eventually

from ...process.harness.http import Api
from ...process.harness.names import Resolver
from ...process.harness.program import Program, this_rostra
from ...process.harness.running import Running
from .isolation import own_folder
from .programs import AGENT, LIMIT_S

MANAGEMENT: Final = "7d1c0a52-93b4-4f0e-8c55-1b6f0e2a9d41"
DNS: Final = Resolver("127.0.0.1", 8600)
with_and_without_acl: Final = pytest.mark.parametrize("has_acl", [False, True], ids=["open", "acl"])


@contextmanager
def running_agent(has_acl: bool, *, is_consul: bool = False) -> Iterator[Api]:
    """Yields its API, which has the management token. With access control, a request without a token may do nothing."""
    folder = own_folder() / "agent"
    folder.mkdir()
    tokens = {"master": MANAGEMENT, "agent": MANAGEMENT}
    acl = {"acl": {"enabled": True, "default_policy": "deny", "tokens": tokens}} if has_acl else {}
    (folder / "agent.json").write_text(json.dumps({"performance": {"raft_multiplier": 1}, **acl}))
    flags = ("-server", "-bootstrap", f"-data-dir={folder}/data", f"-config-file={folder}/agent.json")
    program = Program(["consul"]) if is_consul or os.environ.get("STACK_AGENT") == "consul" else this_rostra()
    process = Running(program, folder, agent_command(*flags, node="n1", program=()))
    try:
        with closing(Api(AGENT)) as api:
            if has_acl:
                api.act_for(MANAGEMENT)
            eventually(lambda: api.get("/v1/health/node/n1").json(), LIMIT_S, "the agent is registered")
            yield api
    except BaseException as error:
        error.add_note(f"--- agent\n{process.output[-6000:]}")
        raise
    finally:
        process.kill()


def token_for(api: Api, name: str, rules: str) -> str:
    """The secret of a new token with these rules. Empty without access control."""
    if not api.token:
        return ""
    api.put("/v1/acl/policy", {"Name": name, "Rules": rules}).raise_for_status()
    return str(api.put("/v1/acl/token", {"Policies": [{"Name": name}]}).raise_for_status().json()["SecretID"])


def allow_dns(api: Api) -> None:
    """Lets requests without a token, and so DNS, read nodes and services."""
    if api.token:
        rules = 'node_prefix "" { policy = "read" }\nservice_prefix "" { policy = "read" }'
        api.put("/v1/acl/policy", {"Name": "dns", "Rules": rules}).raise_for_status()
        api.put("/v1/acl/token/00000000-0000-0000-0000-000000000002", {"Policies": [{"Name": "dns"}]}).raise_for_status()
