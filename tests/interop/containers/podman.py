"""Real Podman engines for tests. Each runs on a ``Machine`` with network, mount and PID namespaces of its own, on one bridge.

    @with_podman
    def test_a_server() -> None:
        with machines(2) as (one, two):
            one.podman("run", "-d", "-p", "8080:80", one.busybox(), "httpd", "-f")

The test reaches each machine at its ``address``. Nothing reaches another network, and all processes and mounts end with the test.
"""

import contextlib
import io
import os
import resource
import shutil
import subprocess
import tarfile
from collections.abc import Callable, Generator, Mapping
from pathlib import Path
from typing import Final

import psutil
import pytest

from tests.support.pressure import stretched
from tests.support.waiting import eventually

from ..stack.isolation import FIRST_PROCESS, NAMESPACES, in_namespaces, own_directory, require_namespaces

HERE: Final = Path(__file__).parent
ENCLOSE: Final = (str(HERE / "enclose"),)
RUNC: Final = HERE / "runc-without-cgroups"
COMPOSE: Final = Path(os.environ.get("ROSTRA_CONTAINERS") or "/opt/rostra-containers", "bin", "docker-compose")
BUSYBOX: Final = "localhost/busybox:latest"
BRIDGE: Final = "machines"
NETWORK: Final = "10.77.0"
"""The test has the address 1, and the machines have those from 11 on."""
LIMIT_S: Final = 120.0
KERNEL_FEATURES: Final = "iptables -t nat -N tried && cd /run && mkdir a b c && mount -n -t overlay -o lowerdir=a:b tried c"
"""Fails where the machine refuses what published ports and images need."""


def with_podman[**Arguments](test: Callable[Arguments, None]) -> Callable[Arguments, None]:
    """Decorates a test that uses ``machines``. Its fixtures also run outside of the namespaces, so they must not start anything."""
    return in_namespaces(test, require_podman, ENCLOSE)


def require_podman() -> None:
    missing = [name for name in ("podman", "runc", "iptables", "busybox", "nsenter", str(COMPOSE)) if not shutil.which(name)]
    if missing:
        pytest.skip(f"needs {', '.join(missing)}: {HERE / 'install'}")
    require_namespaces((*ENCLOSE, "sh", "-c", KERNEL_FEATURES))


def machines(count: int = 1) -> contextlib.AbstractContextManager[list[Machine]]:
    """Starts machines with Podman."""
    return machines_of(Machine, count)


@contextlib.contextmanager
def machines_of[Kind: "Machine"](kind: type[Kind], count: int = 1) -> Generator[list[Kind]]:
    """Starts machines whose engines answer. Use it once in a test, and call ``own_directory`` before it."""
    directory = own_directory()
    _ip(f"link add {BRIDGE} type bridge", f"address add {NETWORK}.1/24 dev {BRIDGE}", f"link set {BRIDGE} up")
    with contextlib.ExitStack() as stack:
        started = [kind(number, directory) for number in range(1, count + 1)]
        for machine in started:
            stack.callback(machine.kill)
            machine.start()
        yield started


class Machine:
    """A host with Podman. It has its own ``/run`` and ``/var/lib``, and shares all other files with the test."""

    program = "podman"

    def __init__(self, number: int, parent: Path) -> None:
        self.name = f"machine-{number}"
        self.address = f"{NETWORK}.{10 + number}"
        self.directory = parent / self.name
        self.socket = self.directory / f"{self.program}.sock"
        self.environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(self.directory),
            "CONTAINERS_CONF": str(self.directory / "containers.conf"),
            "BUILDAH_ISOLATION": "chroot",
            "DOCKER_HOST": f"unix://{self.socket}",
        }
        self._first: psutil.Process | None = None
        self._processes: list[subprocess.Popen[bytes]] = []
        self._engine: psutil.Process | None = None

    def start(self) -> None:
        self.directory.mkdir()
        Path(self.environment["CONTAINERS_CONF"]).write_text(_configuration())
        words = [
            *NAMESPACES,
            "--uts",
            "--ipc",
            *ENCLOSE,
            *FIRST_PROCESS,
            "sh",
            "-c",
            f"hostname {self.name} && echo && exec sleep infinity",
        ]
        holder = subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        self._processes.append(holder)
        assert holder.stdout is not None
        with holder.stdout:
            assert (said := holder.stdout.readline()) == b"\n", f"{self.name} did not start: {said!r}"
        [self._first] = psutil.Process(holder.pid).children()
        link = f"link add {self.name} type veth peer name eth0 netns {self._first.pid}"
        _ip(link, f"link set {self.name} master {BRIDGE} up")
        self.run("sh", "-c", f"ip address add {self.address}/24 dev eth0 && ip link set eth0 up")
        self.start_engine()

    def kill(self) -> None:
        """Ends all processes of the machine at once, like a power cut."""
        if self._first is not None:
            self._first.kill()
            self._first = None
        while self._processes:
            self._processes.pop().wait(stretched(LIMIT_S))

    def start_engine(self) -> None:
        """Returns when the API's socket is there."""
        self.socket.unlink(missing_ok=True)
        entered = self.spawn("podman", "system", "service", "--time=0", self.environment["DOCKER_HOST"])
        eventually(lambda: self.socket.exists() or entered.poll() is not None, LIMIT_S, "Podman listens")
        if entered.poll() is not None:
            pytest.skip(f"Podman does not start here: {(self.directory / 'podman.log').read_text().strip()}")
        [self._engine] = psutil.Process(entered.pid).children()

    def stop_engine(self) -> None:
        """Kills the process of the API. The containers go on."""
        assert self._engine is not None
        self._engine.kill()
        self._engine.wait(stretched(LIMIT_S))

    def inside(self, *words: str | Path) -> list[str]:
        """Returns the command line that runs ``words`` on this machine, in its directory."""
        assert self._first is not None, f"{self.name} is off"
        namespaces = ("--net", "--mount", "--pid", "--uts", "--ipc")
        return ["nsenter", f"--target={self._first.pid}", *namespaces, "env", f"--chdir={self.directory}", *map(str, words)]

    def run(self, *words: str | Path, stdin: bytes = b"", variables: Mapping[str, str] | None = None, limit_s: float = LIMIT_S) -> str:
        """Runs a command, which must succeed, and returns its output."""
        environment = {**self.environment, **(variables or {})}
        done = subprocess.run(
            self.inside(*words), input=stdin, env=environment, capture_output=True, timeout=stretched(limit_s), check=False
        )
        assert done.returncode == 0, f"{self.name}: {words}: {(done.stdout + done.stderr).decode(errors='replace')}"
        return done.stdout.decode().strip()

    def spawn(self, *words: str | Path, variables: Mapping[str, str] | None = None) -> subprocess.Popen[bytes]:
        """Starts a program that logs to ``directory/PROGRAM.log``. The result is ``nsenter``; its only child is the program."""
        environment = {**self.environment, **(variables or {})}
        with (self.directory / f"{Path(words[0]).name}.log").open("ab") as log:
            self._processes.append(subprocess.Popen(self.inside(*words), env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log))
        return self._processes[-1]

    def engine(self, *words: str | Path) -> str:
        """Runs the command line of this machine's engine."""
        return self.run(self.program, *words)

    def podman(self, *words: str | Path) -> str:
        """Without systemd, no timer runs a ``HEALTHCHECK``: call ``podman("healthcheck", "run", NAME)``."""
        return self.run("podman", *words)

    def compose(self, file: Path, *words: str | Path) -> str:
        """Podman 4.3 can deadlock if it creates containers with common volumes concurrently (its issue 20313). ``--parallel`` does not
        prevent that, so they are created one by one."""
        if self.program == "podman" and words == ("up", "--detach"):
            for service in self.compose(file, "config", "--services").split():
                self.compose(file, "create", service)
        return self.run(COMPOSE, "--file", file, *words)

    def busybox(self) -> str:
        """Imports an image with all programs of BusyBox in ``/bin``, and returns its name."""
        program = shutil.which("busybox")
        assert program is not None
        archive = io.BytesIO()
        with tarfile.open(fileobj=archive, mode="w", dereference=True) as files:
            files.add(program, "bin/busybox")
            for name in set(self.run(program, "--list").split()) - {"busybox"}:
                link = tarfile.TarInfo(f"bin/{name}")
                link.type, link.linkname = tarfile.SYMTYPE, "busybox"
                files.addfile(link)
        self.run(self.program, "import", "--change", "ENV PATH=/bin", "-", BUSYBOX, stdin=archive.getvalue())
        return BUSYBOX


def _ip(*commands: str) -> None:
    done = subprocess.run(["ip", "-batch", "-"], input="\n".join(commands), capture_output=True, text=True, check=False)
    if done.returncode != 0:
        pytest.skip(f"a network of our own is not allowed here: {done.stderr.strip()}")


def _configuration() -> str:
    limits = {"nofile": resource.RLIMIT_NOFILE, "nproc": resource.RLIMIT_NPROC}
    within_ours = [f"{name}={hard}:{hard}" for name, limit in limits.items() for _, hard in [resource.getrlimit(limit)]]
    return f"""
        [containers]
        cgroups = "disabled"
        default_ulimits = {within_ours}
        log_driver = "k8s-file"
        [network]
        network_backend = "netavark"
        network_config_dir = "/var/lib/containers/networks"
        [engine]
        cgroup_manager = "cgroupfs"
        events_logger = "file"
        runtime = "{RUNC.name}"
        runtime_supports_nocgroup = ["{RUNC.name}"]
        [engine.runtimes]
        {RUNC.name} = ["{RUNC}"]
    """
