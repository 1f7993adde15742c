"""Selects the data directory of an agent in the container image.

Consul's image uses its volume even if a configuration file sets ``data_dir``, so many files name a path that was never used. Earlier
releases of rostra's image did use that path if the command line named the file. The selection must find the existing data in both cases.
"""

import os
from pathlib import Path
from typing import Final

from rostra.cli.image.mounts import is_on_volume, is_writable, require_writable
from rostra.common.files.shared_directory import is_consul_directory, own_directory
from rostra.errors import RostraError

CONSUL_VOLUME: Final = Path("/consul/data")
ROSTRA_VOLUME: Final = Path("/var/lib/rostra")


def select(configured: Path | None, volume: Path | None, *, is_explicit: bool) -> Path:
    """Returns the data directory for an agent without ``-data-dir``.

    ``configured`` is the ``data_dir`` from a file, and ``is_explicit`` says whether the command line names that file. ``volume`` is the
    value of ``CONSUL_DATA_DIR``.
    """
    default = volume or CONSUL_VOLUME
    if configured is not None:
        if _has_rostra_data(configured) or (is_explicit and is_consul_directory(configured)):
            return configured
        is_intended = is_on_volume(configured) or (is_explicit and is_writable(configured))
        if is_intended and not is_consul_directory(default):
            return _reject_consul_data(configured)
    if volume is None and not _has_rostra_data(default) and not is_consul_directory(default):
        is_only_mount = is_on_volume(ROSTRA_VOLUME) and not is_on_volume(default)
        if is_only_mount or _has_rostra_data(ROSTRA_VOLUME):
            return _reject_consul_data(ROSTRA_VOLUME)
    return _reject_consul_data(default)


def require_usable(directory: Path) -> None:
    """Raises ``RostraError`` with the fix if the directory is not writable."""
    if not is_writable(own := Path(own_directory(str(directory)))):
        _reject_consul_data(directory)
        require_writable(own)


def _has_rostra_data(directory: Path) -> bool:
    own = Path(own_directory(str(directory)))
    return any(os.path.exists(own / name) for name in ("gossip", "gossip.lock", "consensus", "local"))


def _reject_consul_data(directory: Path) -> Path:
    """Returns the directory. Raises ``RostraError`` if it holds Consul's data that has not been migrated."""
    if is_consul_directory(directory) and not _has_rostra_data(directory):
        owner = (directory / "serf").stat()
        raise RostraError(
            f"{directory} contains Consul's data, which was not changed. To migrate it, follow docs/guides/operate/from-consul.md, and run "
            f"the container with --user {owner.st_uid}:{owner.st_gid} and the agent with -data-dir={directory}. "
            "To start without that data, mount a new volume (for an anonymous one: docker compose up --renew-anon-volumes)"
        )
    return directory
