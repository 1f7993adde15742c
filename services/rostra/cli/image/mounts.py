"""Inspects the container's mounts, and raises errors that explain how to make an unusable one work.

The image runs without root, so it cannot change their owner itself.
"""

import os
import re
from pathlib import Path
from typing import Final

from rostra.errors import RostraError

MOUNT_TABLE: Final = Path("/proc/self/mountinfo")
_ANONYMOUS_VOLUME: Final = re.compile(r"/[0-9a-f]{64}(/_data)?$")


def is_on_volume(path: Path) -> bool:
    """Whether the path is on a named volume or a bind mount, which outlive the container."""
    is_lasting = {}
    for line in MOUNT_TABLE.read_text(errors="replace").splitlines():
        source, target = line.split(" ")[3:5]
        is_tmpfs = source == "/" and " - tmpfs " in line
        is_lasting[Path(target.replace(r"\040", " "))] = target != "/" and not is_tmpfs and not _ANONYMOUS_VOLUME.search(source)
    path = Path(os.path.realpath(path))
    return next((is_lasting[each] for each in (path, *path.parents) if each in is_lasting), False)


def is_writable(directory: Path) -> bool:
    """Whether this user can write to the directory, or create it."""
    return os.access(_nearest_existing(directory), os.W_OK | os.X_OK)


def require_writable(directory: Path) -> None:
    """Raises ``RostraError`` with the fix if this user cannot store data in the directory."""
    if is_writable(directory):
        return
    existing = _nearest_existing(directory)
    if not existing.is_dir():
        advice = f"{existing} is a file. Mount a directory instead"
    elif not is_on_volume(existing):
        advice = "Mount a volume there that this user owns"
    elif os.statvfs(existing).f_flag & os.ST_RDONLY:
        advice = "The mount is read-only. Remove its ro option"
    else:
        advice = _ownership_advice(existing)
    raise RostraError(f"user {os.geteuid()} cannot write to the data directory {directory}. {advice}")


def require_readable(path: Path) -> None:
    """Raises ``RostraError`` with the fix if the path is a broken link, or if this user may not read it. A missing path passes."""
    try:
        path.stat()
    except FileNotFoundError:
        if path.is_symlink():
            raise RostraError(f"{path} links to {path.readlink()}, which is not in the container. Mount that path too") from None
        return
    except PermissionError:
        pass
    if not os.access(path, os.R_OK | os.X_OK if os.path.isdir(path) else os.R_OK):
        raise RostraError(f"user {os.geteuid()} cannot read {path}. {_ownership_advice(_nearest_existing(path))}")


def _ownership_advice(path: Path) -> str:
    owner = path.stat()
    if owner.st_uid == os.geteuid():
        return f"Run `chmod -R u+rwX` on the host path of {path}. With SELinux, add the mount option z"
    return (
        f"Run `chown -R {os.geteuid()}:{os.getegid()}` on the host path of {path}, "
        f'or run the container as its owner: --user {owner.st_uid}:{owner.st_gid} ("user:" in Compose)'
    )


def _nearest_existing(path: Path) -> Path:
    return next(each for each in (path, *path.absolute().parents) if os.path.exists(each))
