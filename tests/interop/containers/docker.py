"""Debian's ``dockerd`` on the machines of ``podman.py``: decorate the test with ``with_docker``, and use ``machines_of(DockerMachine)``."""

import json
import os
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Final

import psutil
import pytest

from tests.support.pressure import stretched
from tests.support.waiting import eventually

from ..stack.isolation import in_namespaces
from .podman import ENCLOSE, HERE, LIMIT_S, Machine, require_podman

UNPACKED: Final = Path(os.environ.get("ROSTRA_DOCKER") or Path.home() / ".cache" / "rostra-docker")
SOCKET_GROUP: Final = 4242
CONTAINERD: Final = """
    version = 2
    disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
"""
"""``opt`` would write to ``/opt``, and ``aufs`` would load a module of the kernel."""


def with_docker[**Arguments](test: Callable[Arguments, None]) -> Callable[Arguments, None]:
    return in_namespaces(test, require_docker, ENCLOSE)


def require_docker() -> None:
    if not (UNPACKED / "usr/sbin/dockerd").exists() or not shutil.which("jq"):
        pytest.skip(f"needs dockerd and jq: {HERE / 'install'}")
    require_podman()


class DockerMachine(Machine):
    """A host with Docker, which owns its socket."""

    program = "docker"

    def __init__(self, number: int, parent: Path) -> None:
        super().__init__(number, parent)
        self.environment["PATH"] = f"{UNPACKED}/usr/sbin:{UNPACKED}/usr/bin:{os.environ['PATH']}"
        self.environment["container"] = "test"  # Docker then loads no AppArmor profile into the kernel

    def start_engine(self) -> None:
        """Returns when the API answers. Skips the test if Docker cannot run a container at its first start."""
        is_first = self._engine is None
        if is_first:
            (self.directory / "daemon.json").write_text(json.dumps(self._settings()))
            (self.directory / "containerd.toml").write_text(CONTAINERD)
            self.spawn("containerd", "--config=containerd.toml")
        entered = self.spawn("dockerd", "--config-file=daemon.json")
        eventually(lambda: entered.poll() is not None or self.engine("version"), LIMIT_S, "Docker answers")
        if entered.poll() is not None:
            last_line = (self.directory / "dockerd.log").read_text().strip().rpartition("\n")[2]
            assert is_first, last_line
            pytest.skip(f"Docker does not start here: {last_line}")
        [self._engine] = psutil.Process(entered.pid).children()
        if is_first:
            self._require_containers()

    def shut_down_engine(self) -> None:
        """Stops Docker as an update does. It closes its socket, and then stops all containers."""
        assert self._engine is not None
        self._engine.terminate()
        self._engine.wait(stretched(LIMIT_S))

    def _require_containers(self) -> None:
        words = self.inside("docker", "run", "--rm", self.busybox(), "true")
        tried = subprocess.run(words, env=self.environment, capture_output=True, text=True, timeout=stretched(LIMIT_S), check=False)
        if tried.returncode != 0:
            pytest.skip(f"Docker runs no container here: {tried.stderr.strip()}")

    def _settings(self) -> dict[str, object]:
        return {
            "hosts": [self.environment["DOCKER_HOST"]],
            "group": str(SOCKET_GROUP),
            "containerd": "/run/containerd/containerd.sock",
            "deprecated-key-path": str(self.directory / "key.json"),  # by default in /etc
            "exec-opts": ["native.cgroupdriver=cgroupfs"],
            "default-runtime": "enclosed",
            "runtimes": {"enclosed": {"path": str(HERE / "runc-for-docker")}},
        }
