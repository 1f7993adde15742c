"""The tokens that an agent acts for: the same requests to a real Consul 1.8.7 and to a rostra gateway, and each other's file."""

import asyncio
import json
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path

import pytest

from rostra.agent.tokens import FILE, AgentTokens
from rostra.config import load
from rostra.config.settings import Acl
from tests.support.consul import knows_token, running_consul
from tests.unit.gateway.guarded import guarded_gateway

from .conftest import HOST, Server

pytestmark = [pytest.mark.interop("consul"), pytest.mark.timeout(120)]

MASTER = "11111111-1111-1111-1111-111111111111"
OTHER = "22222222-2222-2222-2222-222222222222"
SETTINGS = f"""
performance {{ raft_multiplier = 1 }}
acl {{ enabled = true default_policy = "deny" enable_token_persistence = true tokens {{ master = "{MASTER}" }} }}
"""
REQUESTS = """
PUT default {"Token":"a"}
PUT acl_token {"token":"b"}
PUT agent {"Token":"c"}
PUT acl_agent_token {}
PUT agent_master {"Token":"d"}
PUT acl_agent_master_token {"Token":"e"}
PUT acl_replication_token {"Token":"f"}
PUT replication {"Token":""}
PUT agent {"Token":"g"}
PUT agent null
PUT agent {"Token":"h"}
PUT master {"Token":"x"}
PUT foo {}
PUT foo {
PUT foo
PUT default {"X":"x"}
PUT default
PUT default/ {}
PUT
GET default
POST default {}
"""


@contextmanager
def consul(directory: Path) -> Generator[Server]:
    """A server on ``directory``, with the management token ``MASTER``."""
    flags = ("-server", "-bootstrap", f"-data-dir={directory}", f"-hcl={SETTINGS}")
    with running_consul(*flags, host=HOST, token=MASTER, ready=knows_token) as agent:
        yield Server(HOST, agent.ports.http)


def own_token(server: Server, secret: str = "") -> str:
    """The description of the token that a request acts for; empty if it is unknown."""
    response = server.ask("GET", "/v1/acl/token/self", headers={"X-Consul-Token": secret} if secret else None)
    return str(json.loads(response.body)["Description"]) if response.status == 200 else ""


def send_requests(server: Server) -> dict[str, tuple[int, str]]:
    """Sends all requests, and returns the response to each."""
    responses = {}
    for line in REQUESTS.strip().split("\n"):
        method, slot, *body = [*line.split(" ", 2), ""][:3]
        response = server.ask(method, f"/v1/agent/token/{slot}", "".join(body) or None, {"X-Consul-Token": MASTER})
        responses[line] = (response.status, response.body.decode().strip())
    return responses


def acl() -> Acl:
    return load(["-dev", "-hcl=acl { enable_token_persistence = true }"], {}).settings.acl


async def test_every_answer_and_the_file_are_those_of_consul(tmp_path: Path) -> None:
    directories = [tmp_path / name for name in ("consul", "rostra", "gateway")]
    for directory in directories:
        directory.mkdir()
    with consul(directories[0]) as server:
        theirs = await asyncio.to_thread(send_requests, server)
    async with guarded_gateway(directories[2]) as world:
        world.may_write_agent = True
        world.agent.tokens = AgentTokens(acl(), directories[1])
        host, _, port = world.role.addresses[0].rpartition(":")
        ours = await asyncio.to_thread(send_requests, Server(host, int(port)))
    different = [f"{line}\n  rostra {response}\n  consul {theirs[line]}" for line, response in ours.items() if response != theirs[line]]
    assert not different, "\n".join(different)
    stored = json.loads((directories[1] / FILE).read_text())
    del stored["rostra"]
    assert stored == json.loads((directories[0] / FILE).read_text())


async def test_each_reads_the_file_of_the_other(tmp_path: Path) -> None:
    await AgentTokens(acl(), tmp_path).set("default", MASTER)
    with consul(tmp_path) as server:
        assert own_token(server) == "Master Token"
        server.ask("PUT", "/v1/agent/token/agent_master", json.dumps({"Token": OTHER}), {"X-Consul-Token": MASTER})
    tokens = AgentTokens(acl(), tmp_path)
    assert (tokens.for_requests, tokens.recovery) == (MASTER, OTHER)
