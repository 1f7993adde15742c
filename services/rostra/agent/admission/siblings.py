"""Checks whether the other processes of a split server have the current cluster secrets. The module performs no I/O.

A split server runs its roles on several hosts, each with its own copy of the secrets. It may confirm an *epoch* (a generation of the
secrets) only when all its running processes have it. Otherwise a rotation could lock one of them out.
"""

from collections.abc import Callable, Sequence

from rostra.common.model.processes import ProcessState
from rostra.v1.processes_pb2 import NodeProcess

_UP = (ProcessState.RUNNING.value, ProcessState.WAITING.value)


class Siblings:
    """The other processes of this node. ``list_processes`` returns the node's current process list."""

    def __init__(self, list_processes: Callable[[], Sequence[NodeProcess]] = tuple) -> None:
        self._list_processes = list_processes

    def are_behind(self, epoch: int) -> bool:
        """Whether a running process with its own directory may lack this epoch. One that is down fetches the secrets when it returns."""
        return any(
            each.state == ProcessState.UNKNOWN.value or (each.state in _UP and each.keeps_secrets and each.secrets_epoch < epoch)
            for each in self._list_processes()
        )

    @property
    def is_gossip_unreachable(self) -> bool:
        """Whether the gossip process is not responding. It may have stopped trusting the certificate of this process."""
        return any("gossip" in each.roles and each.state not in _UP for each in self._list_processes())
