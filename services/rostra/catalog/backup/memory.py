"""Checks that a backup's state fits into the memory available to this process. A restore builds it next to the current state."""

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
"""Memory that a record takes in the store beyond its size in the file. Measured: 125 bytes for a key, 310 for a check, 360 for a node, 620
for an instance."""
WORK_BYTES: Final = 64 * MIB
"""Maximum memory for the restore parts that are in flight through the log."""

_CGROUPS: Final = {
    "": ("sys/fs/cgroup", "memory.max", "memory.current", ("active_file", "inactive_file")),
    "memory": ("sys/fs/cgroup/memory", "memory.limit_in_bytes", "memory.usage_in_bytes", ("total_active_file", "total_inactive_file")),
}
"""For cgroup v2 and v1: the mount directory, the limit file, the usage file, and the memory.stat counters of the reclaimable page cache."""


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
    """Yields the free bytes under each readable memory limit, with a description of that limit."""
    machine, own = _read_counters(root / "proc/meminfo"), _read_counters(root / "proc/self/status")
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
    """Yields the free bytes in the cgroup and in each of its ancestors, whose limits also apply. A container may see only the top one."""
    mount, limit_file, usage_file, caches = _CGROUPS[controllers]
    for each in (group, *group.parents):
        directory = root / mount / each
        with contextlib.suppress(OSError, ValueError):  # a group without a limit has no such file, or "max" in it
            limit, used = int((directory / limit_file).read_text()), int((directory / usage_file).read_text())
            counters = _read_counters(directory / "memory.stat")
            yield limit - used + sum(counters.get(name, 0) for name in caches), f"the limit of {limit // MIB} MiB (cgroup)"


def _read_counters(path: Path) -> dict[str, int]:
    """Returns the values in a file with lines such as ``VmData: 12 kB``, in bytes."""
    rows = [row for row in map(str.split, _lines(path)) if len(row) > 1 and row[1].isdecimal()]
    return {row[0].rstrip(":"): int(row[1]) * (1024 if row[2:] == ["kB"] else 1) for row in rows}


def _lines(path: Path) -> list[str]:
    try:
        return path.read_text(errors="replace").splitlines()
    except OSError:
        return []
