"""An agent on a host of its own, with its clock and its small disk."""

import contextlib
import os
import shutil
import subprocess
from collections.abc import Callable, Generator, Mapping, Sequence
from pathlib import Path
from typing import ClassVar, Final

import httpx

from ..harness.defaults import QUICK_ELECTIONS
from ..harness.hardware import Hardware
from ..harness.http import PLAIN, Json
from ..harness.lan import Host
from ..harness.program import Program
from ..harness.volume import Volume
from . import access
from .machine import Location, Machine

DISK_BYTES: Final = 300_000_000
SETTINGS: Final = (
    QUICK_ELECTIONS,
    "-hcl=dns_config { compat { all_critical_nxdomain = false } }",  # so that NXDOMAIN always denies the service
)
HTTP_PORT: Final = 8500
BALLAST: Final = "ballast"


class Agent(Machine):
    """One node. ``name`` is that of the machine, and stays; ``node`` is the name in the cluster. ``flags`` is called at each start.
    ``apart`` are its roles, if each has its own process. ``is_far``: it belongs to the second datacenter."""

    ELSEWHERE: ClassVar[Sequence[str]] = ()
    """The processes that have a host of their own. ``hosts`` has these after the agent's own one."""

    def __init__(
        self,
        hosts: Sequence[Host],
        program: Program | None,
        directory: Path,
        flags: Callable[[], Sequence[str]],
        apart: Sequence[str] = (),
        *,
        is_far: bool = False,
    ) -> None:
        self.hardware = {host: Hardware(directory / host.name / "hardware") for host in hosts}
        own, *others = (Location(host, self.hardware[host].under(host.program(program)), directory / host.name) for host in hosts)
        host = own.host
        super().__init__(host, own.program, own.directory, ["agent", "-retry-interval=1s", *SETTINGS])
        self._elsewhere = dict(zip(self.ELSEWHERE, others, strict=True))
        self.node = host.name
        self.is_far = is_far
        self.http = f"http://{host.client_address}:{HTTP_PORT}"
        self._flags = flags
        self._apart = apart
        self._fills = 0
        self._filled_in_pause = set()
        """The processes that may have been paused between their check for free space and their write."""
        self.volumes: list[Volume] = []
        """The disks, if they can be frozen. Otherwise they are in memory."""

    @classmethod
    def host_names(cls, name: str) -> list[str]:
        """Returns the hosts that the machine with this name needs."""
        return [name, *(f"{name}-{process}" for process in cls.ELSEWHERE)]

    @property
    def server_address(self) -> str:
        """The address with a server's port 8300."""
        return self.location_of("consensus").host.address

    def commands(self) -> Mapping[str, Sequence[str]]:
        command = self._command_at(self._own_location)
        return {roles: [*command, f"-roles={roles}"] for roles in self._apart} or {"": command}

    def _command_at(self, location: Location) -> list[str]:
        where = [f"-data-dir={location.data}", f"-client={location.host.client_address}", f"-bind={location.host.address}"]
        return [*self._command, f"-node={self.node}", *where, *self._flags()]

    @contextlib.contextmanager
    def with_disk(self, *, as_volume: bool) -> Generator[None]:
        """Mounts the data directories. On leaving, kills the processes and discards the directories."""
        with contextlib.ExitStack() as stack:
            for location in self.locations:
                location.data.mkdir(parents=True)
                if as_volume:
                    self.volumes.append(Volume(location.data, DISK_BYTES))
                else:
                    options = f"size={DISK_BYTES},mode=0700"
                    subprocess.run(["mount", "-t", "tmpfs", "-o", options, "tmpfs", location.data], check=True, timeout=60)
                stack.callback(subprocess.run, ["umount", "--lazy", location.data], check=False, timeout=60)
            stack.callback(self.kill)
            yield

    def supervise(self) -> None:
        """A process may refuse to start on a full disk, or exit after a write that it had begun before. It is started again when there is
        room. It must not end for any other reason."""
        ended = self._ended()
        for process in ended:
            code, output = process.wait(), process.output
            has_refused = "No space left" in output and (not process.lines or process in self._filled_in_pause)
            assert has_refused, f"{self.name} ended by itself with {code}:\n{output[-2000:]}"
        if ended and not self._fills:
            self.kill()
            self.start()

    @contextlib.contextmanager
    def disk_full(self) -> Generator[None]:
        """No byte is left for anybody on entering."""
        self._fills += 1
        self._fill()
        self._filled_in_pause.update(process for name, process in self._processes.items() if self._pauses[name])
        yield
        self._fills -= 1
        if not self._fills:
            for location in self.locations:
                self._resize(location.data, DISK_BYTES)
                (location.data / BALLAST).unlink()

    def _fill(self) -> None:
        """The disk shrinks first, because to write hundreds of MB takes seconds. If the data has just grown, it keeps its size."""
        for location in self.locations:
            self._resize(location.data, min(DISK_BYTES, shutil.disk_usage(location.data).used + (1 << 20)), check=False)
            with (location.data / BALLAST).open("ab", buffering=0) as file:
                if self.volumes:
                    with contextlib.suppress(OSError):
                        os.posix_fallocate(file.fileno(), 0, DISK_BYTES)
                with contextlib.suppress(OSError):
                    while file.write(bytes(1 << 16)):
                        pass

    def put_data_back(self) -> None:
        for location in self.locations:
            self._resize(location.data, DISK_BYTES)
        super().put_data_back()
        if self._fills:
            self._fill()

    def operate(self, method: str, path: str, body: Json = None, secret: str = access.secret_of("operator")) -> httpx.Response:
        """A request of the operator, which must succeed."""
        response = httpx.request(method, f"{self.http}{path}", json=body, headers={"X-Consul-Token": secret}, timeout=30.0, **PLAIN)
        assert response.status_code == 200, f"{path} at {self.name}: {response.status_code} {response.text}"
        return response

    def _resize(self, directory: Path, size_bytes: int, *, check: bool = True) -> None:
        if not self.volumes:
            subprocess.run(["mount", "-o", f"remount,size={size_bytes}", str(directory)], check=check, timeout=60)
