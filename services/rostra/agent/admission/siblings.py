"""What a process of a server on several hosts knows of the secrets of the others. Pure."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from rostra.common.model.processes import ProcessState
from rostra.v1.processes_pb2 import NodeProcess

_UP = (ProcessState.RUNNING.value, ProcessState.WAITING.value)


class Siblings:
    """``listed`` returns the processes of the node."""

    def __init__(self, listed: Callable[[], Sequence[NodeProcess]] = tuple) -> None:
        self._listed = listed

    def are_behind(self, epoch: int) -> bool:
        """Whether a running process with its own directory may lack this epoch. One that is down fetches the secrets when it returns."""
        return any(
            each.state == ProcessState.UNKNOWN.value or (each.state in _UP and each.keeps_secrets and each.secrets_epoch < epoch)
            for each in self._listed()
        )

    @property
    def lack_gossip(self) -> bool:
        """Whether the process with gossip does not answer. It may have stopped trusting this one."""
        return any("gossip" in each.roles and each.state not in _UP for each in self._listed())
