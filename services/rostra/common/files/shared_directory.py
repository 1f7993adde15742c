"""Locates rostra's files in a data directory that a Consul agent has used.

Both programs have the files ``node-id``, ``acl-tokens.json``, ``acl-bootstrap-reset`` and ``raft/peers.json``, and change or remove them.
rostra therefore keeps all of its files in a subdirectory, so that Consul can start on the data directory again.
"""

import os
from pathlib import Path
from typing import Final

SUBDIRECTORY: Final = "rostra-data"
_ROLES: Final = ("gossip", "consensus", "local")


def own_directory(data_dir: str) -> str:
    """Returns the directory for rostra's files: ``data_dir``, or the subdirectory ``SUBDIRECTORY`` if Consul has used ``data_dir``. If
    rostra's files are already beside Consul's, they stay there."""
    own = os.path.join(data_dir, SUBDIRECTORY)
    if os.path.isdir(own):
        return own
    is_used = any(os.path.lexists(os.path.join(data_dir, name)) for role in _ROLES for name in (role, f"{role}.lock"))
    return own if is_consul_directory(Path(data_dir)) and not is_used else data_dir


def is_consul_directory(directory: Path) -> bool:
    """Whether a Consul agent has run on the directory."""
    return os.path.isdir(directory / "serf")


def is_inside_consul_directory(directory: Path) -> bool:
    """Whether ``directory`` is rostra's part of a data directory that still has Consul's files."""
    return directory.name == SUBDIRECTORY and is_consul_directory(directory.parent)
