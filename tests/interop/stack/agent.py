"""The agent below the programs, at the default ports: a client of a secure cluster, or a server without access control.

With ``STACK_AGENT=consul`` that server is the real Consul, to check a test.
"""

import json
import os
import shlex
from collections.abc import Generator
from contextlib import AbstractContextManager, closing, contextmanager
from typing import Final

import pytest

from tests.support.consul import agent_command
from tests.support.ports import Ports
from tests.support.waiting import eventually

from ...process.admission.granted import Grant, SecureCluster, secure_cluster
from ...process.harness.http import Api
from ...process.harness.names import Resolver
from ...process.harness.program import Program, this_rostra
from ...process.harness.running import Running
from .isolation import own_directory
from .programs import AGENT, LIMIT_S, from_guide

DNS: Final = Resolver("127.0.0.1", 8600)
with_and_without_acl: Final = pytest.mark.parametrize("has_acl", [False, True], ids=["open", "secure"])


def cluster_of_init(*flags: str, servers: int = 1) -> AbstractContextManager[SecureCluster]:
    """Its client is at ``AGENT``."""
    ports = Ports(http=8500, dns=8600, grpc=8502, server=8300, serf_lan=8301, serf_wan=8302)
    return secure_cluster(own_directory() / "cluster", *flags, servers=servers, client_host="127.0.0.1", ports=ports)


def grant_by_guide(cluster: SecureCluster, name: str) -> Grant:
    """Runs the block of the guide to programs that ends with ``rostra grant NAME``."""
    _, *before, last = map(shlex.split, from_guide(f"rostra grant {name} ").splitlines())
    for words in before:
        cluster.client.cli(*words[1:])
    return cluster.grant(*last[last.index("-program") + 1 :], name=name)


@contextmanager
def agent_for(program: str, has_acl: bool) -> Generator[tuple[Api, str]]:
    """Yields the agent's API, which may do everything, and the program's token from ``rostra grant``."""
    if has_acl:
        with cluster_of_init() as cluster:
            yield cluster.client.api, cluster.grant(program).token
    else:
        with running_agent() as api:
            yield api, ""


@contextmanager
def running_agent(*, is_consul: bool = False) -> Generator[Api]:
    """Yields the API of a server without access control."""
    directory = own_directory() / "agent"
    directory.mkdir()
    (directory / "agent.json").write_text(json.dumps({"performance": {"raft_multiplier": 1}}))
    flags = ("-server", "-bootstrap", f"-data-dir={directory}/data", f"-config-file={directory}/agent.json")
    program = Program(["consul"]) if is_consul or os.environ.get("STACK_AGENT") == "consul" else this_rostra()
    process = Running(program, directory, agent_command(*flags, node="n1", program=()))
    try:
        with closing(Api(AGENT)) as api:
            eventually(lambda: api.get("/v1/health/node/n1").json(), LIMIT_S, "the agent is registered")
            yield api
    except BaseException as error:
        error.add_note(f"--- agent\n{process.output[-6000:]}")
        raise
    finally:
        process.kill()


def token_for(api: Api, name: str, rules: str) -> str:
    """The secret of a new token with these rules."""
    api.put("/v1/acl/policy", {"Name": name, "Rules": rules}).raise_for_status()
    return str(api.put("/v1/acl/token", {"Policies": [{"Name": name}]}).raise_for_status().json()["SecretID"])


def allow_dns(api: Api) -> None:
    """Lets requests without a token, and so DNS, read nodes and services."""
    if api.token:
        rules = 'node_prefix "" { policy = "read" }\nservice_prefix "" { policy = "read" }'
        api.put("/v1/acl/policy", {"Name": "dns", "Rules": rules}).raise_for_status()
        api.put("/v1/acl/token/00000000-0000-0000-0000-000000000002", {"Policies": [{"Name": "dns"}]}).raise_for_status()
