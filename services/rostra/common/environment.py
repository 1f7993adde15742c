"""Tracks the environment variables that rostra sets or hides for its own libraries, so that child processes get the original ones."""

import os
from typing import Final

INTERNAL_PREFIX: Final = "_ROSTRA_"
"""Marks the variables that one process of rostra sets for another."""
IMAGE_VARIABLE: Final = f"{INTERNAL_PREFIX}IMAGE"
"""Set by the entry point of the container image. It is a variable so that it survives a restart of the process."""

_originals: Final[dict[tuple[str, str], str | None]] = {}
"""The original value of each variable that the agent has set, by name and new value. None means that the variable was unset."""
_hidden: Final[dict[str, str]] = {}
"""The variables that were removed from this process's environment."""


def set_own_variable(name: str, value: str, *, overrides: bool = False) -> None:
    """Sets a variable for this process only. The operator's value takes precedence, unless ``overrides`` is set."""
    if overrides or name not in os.environ:
        _originals.setdefault((name, value), initial_environment().get(name))
        os.environ[name] = value


def hide_prometheus_directory() -> None:
    """Hides another application's ``PROMETHEUS_MULTIPROC_DIR`` from this process. Call it before ``prometheus_client`` is imported, which
    would keep rostra's metrics in that directory, and fail if it is missing."""
    for name in ("PROMETHEUS_MULTIPROC_DIR", "prometheus_multiproc_dir"):
        if name in os.environ:
            _hidden[name] = os.environ.pop(name)


def initial_environment() -> dict[str, str]:
    """Returns the environment for a restart of this process."""
    restored = {name: _originals.get((name, value), value) for name, value in os.environ.items()}
    return _hidden | {name: value for name, value in restored.items() if value is not None}


def child_environment() -> dict[str, str]:
    """Returns the environment for a child process: the operator's, without rostra's internal variables."""
    return {name: value for name, value in initial_environment().items() if not name.startswith(INTERNAL_PREFIX)}
