"""Whether the state of a backup fits into the memory that this process can still get. A restore builds it beside the present state."""

from __future__ import annotations

import contextlib
import resource
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from rostra.common.backup.archive import Summary
from rostra.errors import BadRequest

MIB: Final = 1 << 20
KEY_BYTES: Final = 150
RECORD_BYTES: Final = 500
"""What a record takes in the store beyond its size in the file. Measured: 125 for a key, 310 for a check, 360 for a node, 620 for an
instance."""
WORK_BYTES: Final = 64 * MIB
"""Most memory for the parts that are on their way through the log."""

_CGROUPS: Final = {
    "": ("sys/fs/cgroup", "memory.max", "memory.current", ("active_file", "inactive_file")),
    "memory": ("sys/fs/cgroup/memory", "memory.limit_in_bytes", "memory.usage_in_bytes", ("total_active_file", "total_inactive_file")),
}
"""For version 2 and version 1: the directory, the files with the limit and the usage, and the figures of the page cache, which the kernel
gives back."""


def require_memory(summary: Summary, root: Path = Path("/")) -> None:
    """Raises ``BadRequest`` with the figures if the state does not fit. Reads files, so do not call it in the event loop."""
    size = sum(each.size for each in summary.records.values())
    needed = size + min(size, WORK_BYTES)
    needed += sum(each.count * (KEY_BYTES if name == "keys" else RECORD_BYTES) for name, each in summary.records.items())
    free, limit = min(_free_memory(root), default=(needed, ""))
    if needed > free:
        raise BadRequest(
            f"nothing was restored: the snapshot needs about {needed // MIB} MiB of memory on each server, and {limit} leaves this server "
            f"{max(0, free) // MIB} MiB. Give the servers more memory",
            field="body",
        )


def _free_memory(root: Path) -> Iterator[tuple[int, str]]:
    """The free bytes under each limit that can be read, and the name of the limit."""
    machine, own = _figures(root / "proc/meminfo"), _figures(root / "proc/self/status")
    if "MemAvailable" in machine:
        yield machine["MemAvailable"] + machine.get("SwapFree", 0), "the machine"
    for kind, used, name in ((resource.RLIMIT_AS, "VmSize", "ulimit -v"), (resource.RLIMIT_DATA, "VmData", "ulimit -d")):
        if (limit := resource.getrlimit(kind)[0]) != resource.RLIM_INFINITY:
            yield limit - own.get(used, 0), f"the limit of {limit // MIB} MiB ({name})"
    for line in _lines(root / "proc/self/cgroup"):
        _, controllers, group = line.split(":", 2)
        if controllers in _CGROUPS:
            yield from _free_in_cgroups(root, controllers, Path(group.lstrip("/")))


def _free_in_cgroups(root: Path, controllers: str, group: Path) -> Iterator[tuple[int, str]]:
    """The limits of all groups above also hold. In a container, only the top one may be visible."""
    mount, limit_file, usage_file, caches = _CGROUPS[controllers]
    for each in (group, *group.parents):
        directory = root / mount / each
        with contextlib.suppress(OSError, ValueError):  # a group without a limit has no such file, or "max" in it
            limit, used = int((directory / limit_file).read_text()), int((directory / usage_file).read_text())
            figures = _figures(directory / "memory.stat")
            yield limit - used + sum(figures.get(name, 0) for name in caches), f"the limit of {limit // MIB} MiB (cgroup)"


def _figures(path: Path) -> dict[str, int]:
    """The numbers of a file with lines such as ``VmData: 12 kB``, in bytes."""
    rows = [row for row in map(str.split, _lines(path)) if len(row) > 1 and row[1].isdecimal()]
    return {row[0].rstrip(":"): int(row[1]) * (1024 if row[2:] == ["kB"] else 1) for row in rows}


def _lines(path: Path) -> list[str]:
    try:
        return path.read_text(errors="replace").splitlines()
    except OSError:
        return []
