"""Starts twins, and gives them the same management token: one by gRPC, the other by HTTP."""

import re
from collections.abc import Callable, Generator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from random import Random
from typing import Final

from tests.support.ports import Ports, free_port
from tests.support.waiting import eventually

from ..harness.defaults import SOON_S
from ..harness.deployment import HOST, Deployment, durable_agent
from .comparison import Comparison
from .ledger import Ledger
from .records import create_narrow_token
from .twins import NODE, Twins
from .wire import ROOT, Agent

_ACL: Final = f'-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ agent = "{ROOT}" dns = "{ROOT}" }} }}'
_CLIENT_ID: Final = "dddddddd-0000-4000-8000-000000000006"
_SAME_ID: Final = '-hcl=node_id = "dddddddd-0000-4000-8000-000000000005"'


@contextmanager
def _running(deployments: list[Deployment], random: Random, ledger: Ledger) -> Generator[Comparison]:
    with ExitStack() as stack:
        for deployment in deployments:
            stack.callback(deployment.stop)
            for name in deployment.commands:
                deployment.start_one(name)
        for deployment in deployments:
            _wait_for_http(deployment)
        first, second = (stack.enter_context(closing(Agent(deployment))) for deployment in deployments)
        yield Comparison(Twins(first, second, random), ledger)


def _wait_for_http(deployment: Deployment) -> None:
    eventually(lambda: deployment.assert_running_or_say_why() or deployment.api.get("/v1/agent/version"), SOON_S)


def _wait_for(deployment: Deployment, path: str) -> None:
    eventually(lambda: deployment.api.get(path).json(), SOON_S, path)


@contextmanager
def with_acls(directory: Path, layout: Callable[..., Deployment], random: Random, ledger: Ledger) -> Generator[Comparison]:
    deployments = [layout(directory / name, _ACL, _SAME_ID, node=NODE) for name in "ab"]
    with _running(deployments, random, ledger) as comparison:
        for deployment in deployments:
            _wait_for(deployment, "/v1/status/leader")
        comparison.must("AclService/BootstrapAclWithSecret", token="", secret_id=ROOT)
        for deployment in deployments:
            deployment.api.act_for(ROOT)
            deployment.wait_until_ready()
            _wait_for(deployment, "/v1/catalog/nodes?node-meta=consul-network-segment:")
        create_narrow_token(comparison.twins)
        yield comparison


@contextmanager
def with_admission(directory: Path, random: Random, ledger: Ledger) -> Generator[Comparison]:
    deployments = [durable_agent(directory / name, "-init", f"-admission-port={free_port(HOST)}", node=NODE) for name in "cd"]
    for deployment in deployments:
        deployment.commands["agent"].remove("-bootstrap")
    with _running(deployments, random, ledger) as comparison:
        secrets = [_admin_token(deployment) for deployment in deployments]
        comparison.twins.equate(*secrets)
        comparison.must("SecretsService/ReplaceManagementSecret", token=secrets[0], secret_id=ROOT)
        create_narrow_token(comparison.twins)
        comparison.twins.write("PUT /v1/acl/policy", {"Name": "web", "Rules": 'service "web" { policy = "read" }'})
        yield comparison


def _admin_token(deployment: Deployment) -> str:
    secret = eventually(lambda: re.findall("TOKEN=(.*)", (deployment.data / "admin.env").read_text())[0], SOON_S)
    deployment.api.act_for(secret)
    eventually(
        lambda: [(each["Server"], each["State"]) for each in deployment.api.get("/v1/acl/nodes").json()] == [(True, "alive")], SOON_S
    )
    eventually(lambda: deployment.api.get("/v1/acl/nodes").json()[0]["RenewalTime"], SOON_S)
    eventually(lambda: deployment.api.get("/v1/operator/secrets").is_success, SOON_S)
    return secret


@contextmanager
def clients_of(directory: Path, servers: Comparison) -> Generator[Comparison]:
    """Starts two client agents that have not joined yet."""
    deployments = []
    for name in "ef":
        ports = Ports.free()
        command = [
            "agent",
            f"-data-dir={directory / name / 'data'}",
            f"-bind={HOST}",
            "-node=guest",
            f"-node-id={_CLIENT_ID}",
            _ACL,
            *ports.flags(),
        ]
        deployments.append(Deployment(directory / name, "guest", ports, {"agent": command}))
    with _running(deployments, servers.twins.random, servers.ledger) as clients:
        yield Comparison(servers.twins.through(clients.twins.first, clients.twins.second), servers.ledger)
