"""Starts the agents of one test run."""

import itertools
import json
import os
import shutil
import sys
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from rostra.common.system import IS_MACOS
from rostra.testing.addresses import NETWORK, addresses
from rostra.testing.agent import Agent, AgentFailed
from rostra.testing.forked import Forked, ForkServer
from rostra.testing.spawned import Spawned, Spawner

FLAGS: Final = ("-dev", "-log-level=debug")
_AGENT_VARIABLE_PREFIXES: Final = ("CONSUL_", "ROSTRA_", "NOTIFY_SOCKET", "WATCHDOG_")
"""Variables of this process that would configure an agent."""


class Launcher:
    """Starts agents with addresses of ``network``. They are killed and their directories deleted at ``close``, or when this process
    exits."""

    def __init__(self, network: str = NETWORK) -> None:
        self._addresses = addresses(network)
        self._numbers = itertools.count(1)
        self._directory = Path(tempfile.mkdtemp(prefix="rostra-test-"))
        self._environment = {name: value for name, value in os.environ.items() if not name.startswith(_AGENT_VARIABLE_PREFIXES)}
        self._errors = self._directory / "errors"
        command = [sys.executable, "-P", "-m", "rostra.testing.fork_server", str(self._directory)]
        with self._errors.open("wb") as errors:
            self._server = Spawner() if IS_MACOS else ForkServer(command, self._environment, errors.fileno())

    def start(self, flags: Sequence[str] = (), *, name: str = "agent", token: str = "") -> Agent:
        """Starts a ``-dev`` agent, and does not wait for it. With a ``token``, access control is on, and the token may do
        everything."""
        return self.fork((*FLAGS, *flags), name, token)

    def fork(self, flags: Sequence[str], name: str, token: str = "") -> Agent:
        """Like ``start``, but without the default flags, so it can start any kind of agent."""
        flags = (*_access_control(token), *flags)
        return Agent(self._fork, self._directory / str(next(self._numbers)), name, next(self._addresses), flags, token)

    def close(self) -> None:
        self._server.close()
        shutil.rmtree(self._directory, ignore_errors=True)  # a fork server has removed it, unless it was killed

    def _fork(self, directory: Path, arguments: Sequence[str], variables: Mapping[str, str], standard: Sequence[int]) -> Forked | Spawned:
        try:
            return self._server.start(directory, {**self._environment, **variables}, arguments, standard)
        except OSError as error:
            raise AgentFailed(f"{error}\n{self._errors.read_text(errors='backslashreplace')}") from None


def _access_control(token: str) -> list[str]:
    if not token:
        return []
    secret = json.dumps(token)
    return [f'-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ initial_management = {secret} agent = {secret} }} }}']
