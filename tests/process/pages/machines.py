"""Machines that cost nothing: network namespaces on one bridge, each with a host name, a loopback device and a /var/lib of its own.
Only /var/lib/shared is the same on all, like a directory of a file server."""

import contextlib
import os
import shlex
import signal
import subprocess
from collections.abc import Sequence
from pathlib import Path

from tests.process.harness.fork_server import call, end

KINDS = {"user": 0x10000000, "net": 0x40000000, "uts": 0x04000000, "mnt": 0x00020000, "pid": 0x20000000}
"""Namespaces of a page, and the flags of unshare(2)."""
PR_SET_PDEATHSIG = 1
BRIDGE = "docs0"
HOST_NAME = "laptop"
"""Of the machine on which a page begins."""


def enter_own() -> None:
    """The caller goes on in namespaces of its own, as root and as the first process: when it ends, so do all that it has started."""
    user, group = os.getuid(), os.getgid()
    call("unshare", sum(KINDS.values()))
    for name, text in (("setgroups", "deny"), ("uid_map", f"0 {user} 1"), ("gid_map", f"0 {group} 1")):
        Path("/proc/self", name).write_text(text)
    if pid := os.fork():
        end(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) & 0xFF)
    call("prctl", PR_SET_PDEATHSIG, signal.SIGKILL)
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)
    subprocess.run(["mount", "-t", "proc", "proc", "/proc"], check=True)


def ip(*arguments: str) -> None:
    subprocess.run(["ip", *arguments], check=True, capture_output=True, timeout=30)


class Machine:
    """Where commands run. The first is the namespace that this process is in; others are made when they are first named."""

    def __init__(self) -> None:
        self.prefix: Sequence[str] = ()
        self._holder: subprocess.Popen[bytes] | None = None

    def make(self, name: str, number: int, shared: Path) -> None:
        """Its address is 10.0.0.NUMBER, in the order in which a page names machines."""
        script = (
            f"hostname {name} && mount -t tmpfs tmpfs /var/lib && mkdir /var/lib/rostra /var/lib/shared && "
            f"mount --bind {shlex.quote(str(shared))} /var/lib/shared && ip link set lo up && echo && exec sleep infinity"
        )
        self._holder = subprocess.Popen(["unshare", "--net", "--uts", "--mount", "sh", "-c", script], stdout=subprocess.PIPE)
        assert self._holder.stdout is not None
        assert self._holder.stdout.readline(), f"no machine {name}"
        pid = str(self._holder.pid)
        self.prefix = ["nsenter", "--net", "--uts", "--mount", f"--target={pid}", f"--wdns={os.getcwd()}"]
        ip("link", "add", f"to-{number}", "type", "veth", "peer", "name", "eth0", "netns", pid)
        ip("link", "set", f"to-{number}", "master", BRIDGE, "up")
        for words in (["addr", "add", f"10.0.0.{number}/24", "dev", "eth0"], ["link", "set", "eth0", "up"]):
            subprocess.run([*self.prefix, "ip", *words], check=True, capture_output=True, timeout=30)

    def lose_disk(self) -> None:
        assert self._holder is not None, "only a machine with a name has a disk of its own"
        subprocess.run([*self.prefix, "find", "/var/lib/rostra", "-mindepth", "1", "-delete"], check=True, timeout=30)

    def close(self) -> None:
        if self._holder is not None:
            with contextlib.suppress(ProcessLookupError):
                self._holder.send_signal(signal.SIGKILL)
            self._holder.wait()


class Machines:
    """All of a page, by name; the one without a name is where it begins."""

    def __init__(self, shared: Path) -> None:
        shared.mkdir()
        self._shared = shared
        subprocess.run(["hostname", HOST_NAME], check=True)
        ip("link", "set", "lo", "up")
        self._by_name = {"": Machine()}

    def find(self, name: str) -> Machine:
        if name not in self._by_name:
            if len(self._by_name) == 1:
                ip("link", "add", BRIDGE, "type", "bridge")
                ip("link", "set", BRIDGE, "up")
            self._by_name[name] = Machine()
            self._by_name[name].make(name, len(self._by_name) - 1, self._shared)
        return self._by_name[name]

    def close(self) -> None:
        for machine in self._by_name.values():
            machine.close()
