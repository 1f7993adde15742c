"""Processes under the conditions that Kubernetes gives a pod, without Kubernetes.

Each has the user and the limits of its manifest, no capabilities, a read-only root, and at its mount path a volume that belongs to another
user and to the pod's group. All pods share one network of their own, where each has an address of 127.0.0.0/8: ``0.0.0.0`` and
``127.0.0.1`` become that address. The memory limit is one of the process's data, not a cgroup's. Where only root can use this Python, the
user is root without capabilities.
"""

import os
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from tests.interop.kubernetes.chart import Started

from ..harness.program import Program, this_rostra
from ..harness.running import Running

TOOLS: Final = ("unshare", "nsenter", "setpriv", "prlimit", "mount", "ip", "curl")
UNITS: Final = {"Mi": 1 << 20, "Gi": 1 << 30}
PREPARE: Final = """
set -e
mount --bind "$POD_HOSTS" /etc/hosts
mount -t tmpfs -o mode=0755 tmpfs /var/lib
mkdir /var/lib/rostra /var/lib/files
mount --bind -o ro "$POD_FILES" /var/lib/files
mount --bind "$POD_VOLUME" /var/lib/rostra
mkdir /var/lib/backups
mount --bind "$POD_BACKUPS" /var/lib/backups
mkdir /var/lib/outer
mount --rbind /tmp /var/lib/outer
mount -t tmpfs -o mode=1777 tmpfs /tmp
for kept in "$POD_SOURCE" "$POD_PYTHON"; do
  case "$kept" in /tmp/*) mkdir -p "$kept"; mount --rbind "/var/lib/outer/${kept#/tmp/}" "$kept";; esac
done
umount -l /var/lib/outer
mount -o remount,bind,ro /var/lib
mount -o remount,bind,ro /
cd /tmp
if touch /etc/probe 2>/dev/null; then echo "the root is writable" >&2; exit 1; fi
exec "$@"
"""
"""The new /tmp would hide a copy of the repository, or a virtual environment, that lies there."""
FILES: Final = "/var/lib/files"
"""ConfigMaps and Secrets are below this directory: their own mount paths would have to be made on the machine."""
BACKUPS: Final = "/var/lib/backups"
"""A volume that all pods share: the directory ``backups`` beside theirs."""
ROOT: Final = Path(__file__).parents[3]


class Network:
    """A network without anything but its own loopback."""

    def __init__(self) -> None:
        script = "ip link set lo up && echo && exec sleep 600"
        self._holder = subprocess.Popen(["unshare", "--net", "sh", "-c", script], stdout=subprocess.PIPE)
        assert self._holder.stdout is not None
        assert self._holder.stdout.readline(), "no network"
        self.prefix: Sequence[str] = ["nsenter", "--net", f"--target={self._holder.pid}"]

    def close(self) -> None:
        self._holder.kill()
        self._holder.wait()
        if self._holder.stdout is not None:
            self._holder.stdout.close()


def as_user(user: int) -> list[str]:
    """What runs the rest of a command line as this user and group, without capabilities."""
    return ["setpriv", f"--reuid={user}", f"--regid={user}", "--clear-groups", "--bounding-set=-all", "--inh-caps=-all", "--no-new-privs"]


def user_of(pod: Mapping[str, Any]) -> int:
    """The pod's, who is alone in the group of the same number; or root."""
    context = pod["securityContext"]
    assert context["runAsUser"] == context["runAsGroup"] == context["fsGroup"]
    rostra = this_rostra()
    # Not by setpriv itself: it still has its capabilities when it starts a program.
    trial = [*as_user(context["runAsUser"]), "env", *rostra.command, "version"]
    can_run = subprocess.run(trial, env={"PATH": os.defpath, **rostra.environment}, capture_output=True, check=False).returncode == 0
    return int(context["runAsUser"]) if can_run else 0


def start_pod(directory: Path, pod: Any, start: Callable[[Any], Started], network: Network, address: str, hosts: Path) -> list[Running]:
    """Starts the pod's containers. ``directory`` keeps its volume."""
    volume, user = directory / "volume", user_of(pod)
    backups = directory.with_name("backups")
    for each in (volume, backups):
        each.mkdir(parents=True, exist_ok=True)
        os.chown(each, user + 1, user)
        each.chmod(0o2775)
    replacements = {"0.0.0.0": address, " 127.0.0.1": "", "127.0.0.1": address, "/etc/": f"{FILES}/etc/", "/run/": f"{FILES}/run/"}
    running = []
    for container in pod["containers"]:
        assert container["securityContext"] == {
            "allowPrivilegeEscalation": False,
            "readOnlyRootFilesystem": True,
            "capabilities": {"drop": ["ALL"]},
        }
        own = directory / container["name"]
        started = start(container).replaced(replacements)
        started.write_files(own)
        for path in started.files:
            os.chown(f"{own}{path}", user + 1, user)
        limit = container["resources"]["limits"]["memory"]
        size = int(limit[:-2]) * UNITS[limit[-2:]]
        rostra = this_rostra()
        confined = [*as_user(user), "prlimit", f"--data={size}", "--", *rostra.command]
        command = [*network.prefix, "unshare", "--mount", "sh", "-c", PREPARE, "pod", *confined]
        paths = {"POD_HOSTS": str(hosts), "POD_VOLUME": str(volume), "POD_FILES": f"{own}{FILES}", "POD_SOURCE": str(ROOT)}
        paths |= {"POD_BACKUPS": str(backups), "POD_PYTHON": sys.prefix}
        environment = {**rostra.environment, **started.environment, **paths, "HOME": "/", "TMPDIR": "/tmp", "ROSTRA_BIND_ADDR": address}
        running.append(Running(Program(command, environment), own, started.arguments))
    return running
