"""What a process learns from the rostra process that has started it, such as a DNS worker from its agent."""

import os
from typing import Final

from rostra.common.system import terminate_with_parent
from rostra.errors import ConfigError

PARENT_VARIABLE: Final = "_ROSTRA_PARENT"
WORKER_VARIABLE: Final = "_ROSTRA_WORKER"
"""Marks a process as a worker. A worker does not count as a process of the node: its parent reloads it and provides its token."""
PRELOADING: Final = "preloading"
"""The value of ``WORKER_VARIABLE`` if the parent preloads the views of all names, so that DNS works without the catalog. The worker then
does the same."""


def exit_with_parent() -> None:
    """Makes a worker receive SIGTERM when the parent process exits for any reason. In other processes, does nothing."""
    parent = os.environ.get(PARENT_VARIABLE)
    if parent is None:
        return
    terminate_with_parent(int(parent))
    if os.getppid() != int(parent):  # the parent exited before that call
        raise ConfigError([f"{PARENT_VARIABLE}: process {parent} has exited"])
