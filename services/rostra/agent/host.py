"""Facts about the machine, in the format of Consul's ``/v1/agent/host``
(https://developer.hashicorp.com/consul/api-docs/agent#retrieve-host-information).

They come from ``/proc`` and ``/sys`` of Linux. A part that cannot be read is null, and ``Errors`` names it.
"""

import os
import platform
import socket
import sys
import time
import uuid
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final

from rostra.common.system import IS_MACOS

_MEMORY: Final = {
    "total": "MemTotal", "available": "MemAvailable", "free": "MemFree", "active": "Active", "inactive": "Inactive", "buffers": "Buffers",
    "writeback": "Writeback", "dirty": "Dirty", "writebacktmp": "WritebackTmp", "shared": "Shmem", "slab": "Slab",
    "sreclaimable": "SReclaimable", "sunreclaim": "SUnreclaim", "pagetables": "PageTables", "swapcached": "SwapCached",
    "commitlimit": "CommitLimit", "committedas": "Committed_AS", "swaptotal": "SwapTotal", "swapfree": "SwapFree", "mapped": "Mapped",
    "vmalloctotal": "VmallocTotal", "vmallocused": "VmallocUsed", "vmallocchunk": "VmallocChunk", "hugepagestotal": "HugePages_Total",
    "hugepagesfree": "HugePages_Free", "hugepagesize": "Hugepagesize", "hightotal": "HighTotal", "highfree": "HighFree",
    "lowtotal": "LowTotal", "lowfree": "LowFree", "wired": "", "laundry": "",
}  # fmt: skip
"""Maps Consul's field names to those of ``/proc/meminfo``. A value that this kernel does not have is reported as 0."""

_CPU: Final = {
    "vendorId": "vendor_id", "family": "cpu family", "model": "model", "physicalId": "physical id", "coreId": "core id",
    "modelName": "model name", "microcode": "microcode",
}  # fmt: skip
"""Maps Consul's field names to those of ``/proc/cpuinfo``."""

_HOST_IDS: Final = ("/sys/class/dmi/id/product_uuid", "/etc/machine-id", "/proc/sys/kernel/random/boot_id")


def host_facts(directory: str) -> dict[str, Any]:
    """Returns all facts. ``Disk`` is the disk of ``directory``. Reads files, so do not call it in the event loop."""
    errors: list[str] = []

    def read(part: Callable[[], Any]) -> Any:
        try:
            return part()
        except (OSError, ValueError, KeyError) as error:
            errors.append(f"{part.__name__.strip('_')}: {error}")
            return None

    if IS_MACOS:
        facts = dict.fromkeys(("Memory", "CPU", "Host"))
        errors.append("Memory, CPU and Host require Linux")
    else:
        facts = {"Memory": read(_memory), "CPU": read(_processors), "Host": read(_host)}
    return {**facts, "Disk": read(lambda: _disk(directory)), "CollectionTime": time.time_ns(), "Errors": errors or None}


def _memory() -> Mapping[str, Any]:
    lines = (line.split() for line in Path("/proc/meminfo").read_text().splitlines())
    known = {line[0].rstrip(":"): int(line[1]) * (1024 if line[2:] else 1) for line in lines}
    found: dict[str, Any] = {name: known.get(key, 0) for name, key in _MEMORY.items()}
    found["cached"] = known["Cached"] + known.get("SReclaimable", 0)
    found["used"] = found["total"] - found["free"] - found["buffers"] - found["cached"]
    return found | {"usedPercent": 100 * found["used"] / found["total"]}


def _processors() -> list[Mapping[str, Any]]:
    found: list[Mapping[str, Any]] = []
    for block in Path("/proc/cpuinfo").read_text().split("\n\n"):
        known = {key.strip(): value.strip() for key, _, value in (line.partition(":") for line in block.splitlines())}
        if "processor" in known:
            numbers = {
                "cpu": int(known["processor"]),
                "stepping": int(known["stepping"]) if known.get("stepping", "").isdigit() else 0,
                "cores": 1,
                "mhz": float(known.get("cpu MHz", "0")),
                "cacheSize": int(known.get("cache size", "0").split()[0]),
                "flags": known.get("flags", known.get("Features", "")).split(),
            }
            found.append(numbers | {name: known.get(key, "") for name, key in _CPU.items()})
    return found


def _host() -> Mapping[str, Any]:
    release = platform.freedesktop_os_release()
    uptime = int(float(Path("/proc/uptime").read_text().split()[0]))
    return {
        "hostname": socket.gethostname(),
        "uptime": uptime,
        "bootTime": int(time.time()) - uptime,
        "procs": sum(name.isdigit() for name in os.listdir("/proc")),
        "os": sys.platform,
        "platform": release["ID"],
        "platformFamily": (release.get("ID_LIKE", "").split() or [release["ID"]])[0],
        "platformVersion": release.get("VERSION_ID", ""),
        "kernelVersion": platform.release(),
        "kernelArch": platform.machine(),
        "virtualizationSystem": "",
        "virtualizationRole": "",
        "hostid": _host_id(),
    }


def _host_id() -> str:
    for path in _HOST_IDS:
        try:
            return str(uuid.UUID(Path(path).read_text().strip()))
        except OSError, ValueError:
            continue
    return ""


def _disk(directory: str) -> Mapping[str, Any]:
    disk = os.statvfs(directory)
    used = (disk.f_blocks - disk.f_bfree) * disk.f_frsize
    free = disk.f_bavail * disk.f_frsize
    inodes_used = disk.f_files - disk.f_ffree
    return {
        "path": directory,
        "fstype": "" if IS_MACOS else _file_system(directory),
        "total": disk.f_blocks * disk.f_frsize,
        "free": free,
        "used": used,
        "usedPercent": 100 * used / (used + free) if used + free else 0.0,
        "inodesTotal": disk.f_files,
        "inodesUsed": inodes_used,
        "inodesFree": disk.f_ffree,
        "inodesUsedPercent": 100 * inodes_used / disk.f_files if disk.f_files else 0.0,
    }


def _file_system(directory: str) -> str:
    """Returns the file system type of the mount that contains ``directory``."""
    path = os.path.realpath(directory)
    mounts = (line.split()[1:3] for line in Path("/proc/self/mounts").read_text().splitlines())
    containing = [(len(mount_point), kind) for mount_point, kind in mounts if f"{path}/".startswith(f"{mount_point.rstrip('/')}/")]
    return max(containing, default=(0, ""))[1]
