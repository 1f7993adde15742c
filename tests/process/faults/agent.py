"""An agent on a host of its own, with its clock and its small disk."""

from __future__ import annotations

import contextlib
import shutil
import subprocess
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

import httpx

from ..harness.hardware import Hardware
from ..harness.http import PLAIN, Json
from ..harness.lan import Host
from ..harness.program import Program
from . import access
from .machine import Machine

DISK_BYTES: Final = 300_000_000
TIMING: Final = "performance { raft_multiplier = 1 }"
HTTP_PORT: Final = 8500
BALLAST: Final = "ballast"


class Agent(Machine):
    """One node. ``name`` is that of the machine, and stays; ``node`` is the name in the cluster. ``flags`` is called at each start.
    ``apart`` are its roles, if each has its own process. ``is_far``: it belongs to the second datacenter."""

    def __init__(
        self, host: Host, program: Program | None, folder: Path, flags: Callable[[], Sequence[str]], apart: Sequence[str], *, is_far: bool
    ) -> None:
        command = [
            "agent",
            f"-data-dir={folder / 'data'}",
            f"-client={host.client_address}",
            "-retry-interval=1s",
            f"-hcl={TIMING}",
            "-hcl=dns_config { compat { all_critical_nxdomain = false } }",  # so that NXDOMAIN always denies the service
        ]
        self.hardware = Hardware(folder / "hardware")
        super().__init__(host, self.hardware.under(host.program(program)), folder, command)
        self.node = host.name
        self.is_far = is_far
        self.http = f"http://{host.client_address}:{HTTP_PORT}"
        self._flags = flags
        self._apart = apart
        self._fills = 0

    def commands(self) -> Mapping[str, Sequence[str]]:
        command = [*self._command, f"-node={self.node}", f"-bind={self.host.address}", *self._flags()]
        return {roles: [*command, f"-roles={roles}"] for roles in self._apart} or {"": command}

    @contextlib.contextmanager
    def with_disk(self) -> Iterator[None]:
        """Mounts the data folder. On leaving, kills the processes and discards the folder."""
        self.data.mkdir(parents=True)
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES},mode=0700", "tmpfs", str(self.data)], check=True, timeout=60)
        try:
            yield
        finally:
            self.kill()
            subprocess.run(["umount", "--lazy", str(self.data)], check=False, timeout=60)

    def supervise(self) -> None:
        """A process may refuse to start on a full disk, and is started again when there is room. It must not end for any other reason."""
        ended = self._ended()
        for process in ended:
            code, output = process.wait(), process.output
            has_refused = "No space left" in output and not process.lines
            assert has_refused, f"{self.name} ended by itself with {code}:\n{output[-2000:]}"
        if ended and not self._fills:
            self.kill()
            self.start()

    @contextlib.contextmanager
    def disk_full(self) -> Iterator[None]:
        """No byte is left for anybody on entering."""
        self._fills += 1
        self._fill()
        yield
        self._fills -= 1
        if not self._fills:
            _resize(self.data, DISK_BYTES)
            (self.data / BALLAST).unlink()

    def _fill(self) -> None:
        """The disk shrinks first, because to write hundreds of MB takes seconds. If the data has just grown, it keeps its size."""
        _resize(self.data, min(DISK_BYTES, shutil.disk_usage(self.data).used + (1 << 20)), check=False)
        with (self.data / BALLAST).open("ab", buffering=0) as file, contextlib.suppress(OSError):
            while file.write(bytes(1 << 16)):
                pass

    def put_data_back(self) -> None:
        _resize(self.data, DISK_BYTES)
        super().put_data_back()
        if self._fills:
            self._fill()

    def operate(self, method: str, path: str, body: Json = None, secret: str = access.secret_of("operator")) -> httpx.Response:
        """A request of the operator, which must succeed."""
        answer = httpx.request(method, f"{self.http}{path}", json=body, headers={"X-Consul-Token": secret}, timeout=30.0, **PLAIN)
        assert answer.status_code == 200, f"{path} at {self.name}: {answer.status_code} {answer.text}"
        return answer


def _resize(folder: Path, size_bytes: int, *, check: bool = True) -> None:
    subprocess.run(["mount", "-o", f"remount,size={size_bytes}", str(folder)], check=check, timeout=60)
