"""A cluster that refuses what no rule allows, and tokens for it. Every secret is remembered, so that the logs can be searched for it."""

import uuid
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import httpx

from tests.support.pressure import stretched
from tests.support.waiting import eventually

from ..harness.deployment import Deployment
from ..harness.fleet import AGENTS, Fleet, Node
from ..harness.http import PLAIN, Json

ROOT: Final = "secret of the management token"
RECOVERY: Final = "secret that only agents know"
AGENT: Final = str(uuid.uuid4())
DNS: Final = str(uuid.uuid4())
UNKNOWN: Final = str(uuid.uuid4())
SETTINGS: Final = f"""
log_level = "trace"
acl {{
  enabled = true
  default_policy = "deny"
  enable_token_persistence = true
  tokens {{ initial_management = "{ROOT}" agent_recovery = "{RECOVERY}" agent = "{AGENT}" dns = "{DNS}" }}
}}
"""
FIND: Final = 'node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }'
REFUSED: Final = 403
UNCHECKED: Final = 500
"""The status for a token that no server can check."""


@dataclass(frozen=True, slots=True)
class Token:
    accessor: str
    secret: str


class Guarded(Fleet):
    """Three servers, and a client agent for each policy of what happens without servers: ``extend-cache``, ``deny``, ``allow``."""

    def __init__(
        self,
        directory: Path,
        block: int,
        *,
        form: str = AGENTS,
        servers: int = 3,
        datacenter: str = "dc1",
        settings: str = SETTINGS,
        down_policies: Sequence[str] = ("extend-cache", "deny", "allow"),
        apart: Sequence[str] = (),
    ) -> None:
        file = directory / "acl.hcl"
        file.write_text(settings)
        flags = [f"-config-file={file}"]
        super().__init__(directory, form, block=block, servers=servers, datacenter=datacenter, flags=flags, token=ROOT, apart=apart)
        self.secrets = {ROOT, RECOVERY, AGENT, DNS, UNKNOWN}
        self._said_before = ""
        for policy in down_policies:
            self.add_client(policy, f'-hcl=acl {{ down_policy = "{policy}" }}')

    def create(self, rules: str, secret: str = "", **more: Json) -> Token:
        """A token with these rules."""
        api = self.up[0].api
        policy = api.put("/v1/acl/policy", {"Name": f"p-{uuid.uuid4()}", "Rules": rules})
        assert policy.status_code == 200, policy.text
        found = api.put("/v1/acl/token", {"SecretID": secret, "Policies": [{"ID": policy.json()["ID"]}], **more})
        assert found.status_code == 200, found.text
        token = Token(found.json()["AccessorID"], found.json()["SecretID"])
        self.secrets.add(token.secret)
        return token

    def delete(self, token: Token, node: Node | None = None) -> None:
        response = (node or self.up[0]).api.ask("DELETE", f"/v1/acl/token/{token.accessor}")
        assert response.status_code == 200, response.text

    def start(self) -> None:
        """Keeps what those said that have ended."""
        self._said_before += "".join(node.output for node in self.nodes.values() if not node.is_up)
        super().start()

    @property
    def output(self) -> str:
        return self._said_before + super().output

    @property
    def clients(self) -> list[Node]:
        return [node for node in self.nodes.values() if not node.is_server]


def ask(node: Deployment, secret: str, path: str, body: Json = None, *, method: str = "GET", within_s: float = 10.0) -> httpx.Response:
    """A request with this token. An empty secret: without one."""
    return node.api.ask(method, path, body, within_s=within_s, headers={"X-Consul-Token": secret})


def status(node: Deployment, secret: str, path: str) -> int:
    return ask(node, secret, path).status_code


def waits(node: Deployment) -> float:
    """How many blocking queries wait at the node."""
    port = node.metrics_ports.get("gateway") or node.metrics_ports["agent"]
    lines = httpx.get(f"http://127.0.0.1:{port}/metrics", timeout=stretched(10.0), **PLAIN).text.split("\n")
    return next(float(line.split()[1]) for line in lines if line.startswith('rostra_views_queue_depth{queue="waits"}'))


def wait_for_agents(fleet: Guarded) -> None:
    """Creates the tokens that the agents have in their configuration, and waits until each has registered its node with it."""
    fleet.create(f'{FIND} node_prefix "" {{ policy = "write" }} service "consul" {{ policy = "write" }}', AGENT)
    fleet.create(FIND, DNS)
    for node in fleet.nodes.values():
        path = f"/v1/catalog/node/{node.node}"
        eventually(lambda path=path: fleet.up[0].api.get(path).json()["Node"]["TaggedAddresses"], 30, f"{node.node} is registered")
