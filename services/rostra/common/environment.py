"""Tracks the environment variables that the agent sets for its own libraries, so that child processes do not inherit them."""

import os
from typing import Final

INTERNAL_PREFIX: Final = "_ROSTRA_"
"""Marks the variables that one process of rostra sets for another."""
IMAGE_VARIABLE: Final = f"{INTERNAL_PREFIX}IMAGE"
"""Set by the entry point of the container image. It is a variable so that it survives a restart of the process."""

_originals: Final[dict[tuple[str, str], str | None]] = {}
"""The original value of each variable that the agent has set, by name and new value. None means that the variable was unset."""


def set_own_variable(name: str, value: str, *, overrides: bool = False) -> None:
    """Sets a variable for this process only. The operator's value takes precedence, unless ``overrides`` is set."""
    if overrides or name not in os.environ:
        _originals.setdefault((name, value), os.environ.get(name))
        os.environ[name] = value


def initial_environment() -> dict[str, str]:
    """Returns the environment for a restart of this process."""
    restored = {name: _originals.get((name, value), value) for name, value in os.environ.items()}
    return {name: value for name, value in restored.items() if value is not None}


def child_environment() -> dict[str, str]:
    """Returns the environment for a child process: the operator's, without rostra's internal variables."""
    return {name: value for name, value in initial_environment().items() if not name.startswith(INTERNAL_PREFIX)}
