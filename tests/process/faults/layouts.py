"""Agents whose processes have a host and a directory each: a split server, and a pair of replicas."""

import shutil
import time
from collections.abc import Mapping, Sequence
from typing import Any, Final

from .agent import SETTINGS, Agent

ROLE_PORT: Final = 8503
SPLIT_ROLES: Final = {"gossip": "gossip,local,dns,gateway", "consensus": "consensus", "catalog": "catalog"}
"""The roles of each process of a split server. The first one has DNS and a gateway too, so that the test can ask this very server."""


class SplitServer(Agent):
    """A server on three hosts. Its own host is that of gossip."""

    ELSEWHERE = ("consensus", "catalog")

    def commands(self) -> Mapping[str, Sequence[str]]:
        return {name: self._command_of(name) for name in SPLIT_ROLES}

    def _command_of(self, name: str) -> list[str]:
        location = self.location_of(name)
        address = location.host.address
        siblings = [f"-{other}={self.location_of(other).host.address}:{ROLE_PORT}" for other in SPLIT_ROLES if other != name]
        own = [f"-roles={SPLIT_ROLES[name]}", f"-advertise={address}", f"-grpc-addr={address}:{ROLE_PORT}"]
        return [*self._command_at(location), *own, *siblings]


class Replicas(Agent):
    """A replica of the gateway and one of DNS. They share nothing and are no node, but together they answer what an agent is asked."""

    ELSEWHERE = ("dns",)

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._started_at: dict[str, float] = {}
        self._forgotten: set[str] = set()

    def commands(self) -> Mapping[str, Sequence[str]]:
        flags = [*SETTINGS, *self._flags()]
        return {role: [role, f"-client={self.location_of(role).host.client_address}", *flags] for role in ("gateway", "dns")}

    def note_rollback(self, lost_s: float) -> None:
        """Notes that the servers have lost their last seconds, and with them the record of each replica that started then."""
        self._forgotten |= {name for name, started_at in self._started_at.items() if started_at > time.monotonic() - lost_s}

    def supervise(self) -> None:
        """Replaces a replica that has exited because its record was rolled back. None must end for any other reason."""
        for name, process in list(self._processes.items()):
            if process in self._ended():
                code, output = process.wait(), process.output
                is_right = name in self._forgotten and code == 1 and "Start the replica again" in output
                assert is_right, f"{name} of {self.name} ended by itself with {code}:\n{output[-2000:]}"
                self.kill(name)
                self._start(name, self.commands()[name])

    def _start(self, name: str, command: Sequence[str]) -> None:
        """Starts a new replica, which has no file of the one before."""
        for directory in ("home", "tmp", "work"):
            shutil.rmtree(self.location_of(name).directory / directory, ignore_errors=True)
        self._started_at[name] = time.monotonic()
        self._forgotten.discard(name)
        super()._start(name, command)
