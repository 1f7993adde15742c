"""Recognizes a server's data directory that Consul or rostra up to 0.12 has used. Their default ACL policy was ``allow``, so users may
depend on it although no configuration says so."""

import contextlib
import os
from pathlib import Path
from typing import Final

from rostra.common.files.durable import replace_file
from rostra.common.files.shared_directory import is_inside_consul_directory

MARKER: Final = "deny-by-default"
"""An empty file. It says that the directory is new, or that a catalog has accepted its configuration under today's default policy."""
_SERVER_FILES: Final = ("consensus", "consensus.lock", "catalog.lock")


def has_earlier_data(directory: Path) -> bool:
    is_used = is_inside_consul_directory(directory) or any(os.path.lexists(directory / name) for name in _SERVER_FILES)
    return is_used and not os.path.lexists(directory / MARKER)  # in this order: another process may be creating both


def mark_as_current(directory: Path) -> None:
    """Must precede the creation of a server's other files."""
    if not os.path.lexists(directory / MARKER):
        with contextlib.suppress(OSError):  # a server must start on a full disk
            replace_file(directory / MARKER, b"")
