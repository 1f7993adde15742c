"""Fresh Debian machines with systemd as the first process. Each has its own namespaces, and reaches only a linked machine."""

import platform
import subprocess
import tempfile
import zlib
from collections.abc import Generator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import psutil
import pytest

from tests.support.waiting import eventually

from ..interop.containers.image import cached

BOOT: Final = ("unshare", "--net", "--mount", "--uts", "--ipc", "--pid", "--fork", "--kill-child", Path(__file__).with_name("boot"))
PACKAGES: Final = "systemd,systemd-sysv,dbus,python3,ca-certificates,curl,bind9-dnsutils,iproute2,needrestart,postgresql"
ENVIRONMENT: Final = {"PATH": "/usr/sbin:/usr/bin", "HOME": "/root", "DEBIAN_FRONTEND": "noninteractive"}


@dataclass(frozen=True)
class Machine:
    pid: int
    """The ID of its systemd, as the test sees it."""

    def run(self, script: str, *, fails: bool = False) -> str:
        """Runs a script as root, in the directory that the machines share. Returns its output and its errors."""
        command = ["nsenter", "--all", f"--target={self.pid}", "bash", "-euo", "pipefail", "-c", f"exec 2>&1; cd /mnt\n{script}"]
        done = subprocess.run(command, env=ENVIRONMENT, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        assert (done.returncode != 0) == fails, f"{script}: {done.stdout}{done.stderr}"
        return done.stdout.strip()

    def show(self, field: str, unit: str = "rostra") -> str:
        return self.run(f"systemctl show -P {field} {unit}")


def debian() -> Path:
    """Returns the files of this machine's release of Debian. Call it first outside of the namespaces."""
    suite = platform.freedesktop_os_release()["VERSION_CODENAME"]

    def make(target: Path) -> None:
        subprocess.run(["unshare", "--mount", "debootstrap", "--variant=minbase", f"--include={PACKAGES}", suite, target], check=True)

    return cached(f"server-{suite}-{zlib.crc32(PACKAGES.encode()):x}", make)


@contextmanager
def booted(directory: Path, shared: Path) -> Generator[Machine]:
    """Runs a machine with the name of the new ``directory``."""
    directory.mkdir()
    with _control_group() as group, subprocess.Popen([*BOOT, debian(), directory, group, shared], stdin=subprocess.DEVNULL) as process:
        try:
            first = eventually(lambda: psutil.Process(process.pid).children()[0], 10)
            eventually(lambda: first.name() == "systemd", 30)  # until then, a command would see the files of the test's own machine
            machine = Machine(first.pid)
            eventually(lambda: machine.run("systemctl is-active multi-user.target"), 60)
            try:
                yield machine
            except BaseException:
                print(machine.run("journalctl --lines 60"))
                raise
        finally:
            process.kill()


def link(*machines: Machine) -> None:
    """Connects the machines by a bridge in the first one. They get the addresses 10.0.0.1, 10.0.0.2 and so on."""
    first, *others = machines
    first.run("ip link add eth0 type bridge")
    for number, other in enumerate(others):
        subprocess.run(f"ip link add port{number} netns {first.pid} type veth peer name eth0 netns {other.pid}".split(), check=True)
        first.run(f"ip link set port{number} master eth0 up")
    for number, machine in enumerate(machines, start=1):
        machine.run(f"ip address add 10.0.0.{number}/24 dev eth0; ip link set eth0 up")


@contextmanager
def _control_group() -> Generator[Path]:
    """A temporary control group below that of the test. systemd does not start without one that it may write to."""
    mounts = [mount.mountpoint for mount in psutil.disk_partitions(all=True) if mount.fstype == "cgroup2" and mount.opts.startswith("rw")]
    if not mounts:
        pytest.skip("needs a writable cgroup2 file system")
    own = Path("/proc/self/cgroup").read_text().rpartition("0::/")[2].strip()
    group = Path(tempfile.mkdtemp(prefix="rostra-test-", dir=Path(mounts[0], own)))
    group.chmod(0o755)
    try:
        yield group
    finally:
        eventually(lambda: "populated 0" in (group / "cgroup.events").read_text(), 30)
        for directory in sorted(group.glob("**/"), reverse=True):
            directory.rmdir()
