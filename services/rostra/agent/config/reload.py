"""Decides which changes of the configuration a reload can apply, and which need a restart."""

from __future__ import annotations

from typing import NamedTuple

from rostra.agent.config.keys import SETTINGS
from rostra.agent.config.load import Loaded


class Changes(NamedTuple):
    """Paths of the settings whose effective value has changed."""

    reloadable: tuple[str, ...]
    refused: tuple[str, ...]
    """These settings keep their old value until a restart. The caller must name them to the operator."""


def changes(old: Loaded, new: Loaded) -> Changes:
    """Compares two configurations of one process."""
    changed = [path for path in SETTINGS if old.values[path] != new.values[path]]
    if old.settings.public_grpc.follows_http != new.settings.public_grpc.follows_http and "ports.grpc" not in changed:
        changed.append("ports.grpc")  # a mention changes the port, even with the default value
    return Changes(
        tuple(path for path in changed if SETTINGS[path].reloadable),
        tuple(path for path in changed if not SETTINGS[path].reloadable),
    )
