"""Starts a real Consul. rostra takes the same flags, so a comparison can start both in this way."""

import subprocess
import tempfile
from collections.abc import Callable, Generator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any, Final

import httpx

from .ports import Ports
from .waiting import eventually

CONSUL: Final = ("consul",)
HOST: Final = "127.0.0.1"
START_S: Final = 60.0


@dataclass(frozen=True)
class Agent:
    """An agent that runs."""

    node: str
    host: str
    ports: Ports
    process: subprocess.Popen[bytes]
    token: str = ""

    @property
    def http_address(self) -> str:
        return f"{self.host}:{self.ports.http}"

    def get(self, target: str) -> Any:
        """Returns the JSON of a response. Raises ``httpx.HTTPError`` for every other status than 2xx."""
        headers = {"X-Consul-Token": self.token} if self.token else {}
        # There is no TLS. With `verify`, httpx would load the system's certificates for each request.
        response = httpx.get(f"http://{self.http_address}{target}", headers=headers, timeout=30, trust_env=False, verify=False)
        return response.raise_for_status().json()


def agent_command(*flags: str, node: str, host: str = HOST, ports: Ports | None = None, program: Sequence[str] = CONSUL) -> list[str]:
    """The command line of an agent that uses only ``host``, and does not check for updates. Without ``ports``, it has the default ones."""
    binding = [f"-node={node}", f"-bind={host}", f"-client={host}", *(ports.flags() if ports else ())]
    return [*program, "agent", *binding, "-hcl=disable_update_check = true", *flags]


def is_registered(agent: Agent) -> bool:
    """Whether the catalog has the agent's node, complete and healthy. The leader registers it first; the agent adds the rest later."""
    found = agent.get(f"/v1/catalog/node/{agent.node}")
    return bool(found and found["Node"]["TaggedAddresses"] and agent.get(f"/v1/health/node/{agent.node}"))


def knows_token(agent: Agent) -> bool:
    """Whether access control has begun, and has the agent's token."""
    return bool(agent.get("/v1/acl/token/self"))


@contextmanager
def running_consul(
    *flags: str,
    node: str = "n1",
    host: str = HOST,
    ports: Ports | None = None,
    token: str = "",
    ready: Callable[[Agent], object] | None = is_registered,
    program: Sequence[str] = CONSUL,
) -> Generator[Agent]:
    """Runs ``consul agent`` until the end of the block, and waits until it is ``ready``. ``Agent.get`` sends ``token``."""
    ports = ports or Ports.free(host)
    command = agent_command(*flags, node=node, host=host, ports=ports, program=program)
    with tempfile.TemporaryFile("a+") as log, subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log) as process:
        agent = Agent(node, host, ports, process, token)
        try:
            try:
                eventually(lambda: ready is None or process.poll() is not None or ready(agent), START_S, f"{node} is ready")
                assert process.poll() is None, f"{node} has ended"
            except AssertionError as error:
                log.seek(0)
                error.add_note(log.read())
                raise
            yield agent
        finally:
            process.kill()
