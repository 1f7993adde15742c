"""A host with its processes and their data directory, and what may be done to it.

Two faults may hit the same machine. So each state is a context, and the machine stays in it until the last fault has left it.
"""

import contextlib
import shutil
import signal
import subprocess
from collections import Counter
from collections.abc import Generator, Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from ..harness.lan import Host
from ..harness.program import Program
from ..harness.running import Running


@dataclass(frozen=True, slots=True, eq=False)
class Location:
    """A host and a directory in which processes run."""

    host: Host
    program: Program
    directory: Path

    @property
    def data(self) -> Path:
        return self.directory / "data"


class Machine:
    """Its processes come and go; its directory stays. ``log`` has the output of every process that has ended."""

    def __init__(self, host: Host, program: Program, directory: Path, command: Sequence[str]) -> None:
        self.host = host
        self.name = host.name
        self.directory = directory
        self.data = directory / "data"
        self.log = directory / f"{host.name}.log"
        self._own_location = Location(host, program, directory)
        self._elsewhere: dict[str, Location] = {}
        """The locations of the processes that have a host of their own."""
        self._command = command
        self._processes: dict[str, Running] = {}
        self._offs = 0
        self._pauses: Counter[str] = Counter()
        self._kills: Counter[str] = Counter()

    @property
    def locations(self) -> list[Location]:
        return [self._own_location, *self._elsewhere.values()]

    def location_of(self, process: str) -> Location:
        return self._elsewhere.get(process, self._own_location)

    @property
    def is_on(self) -> bool:
        """Whether it should run."""
        return self._offs == 0

    @property
    def output(self) -> str:
        """Of the present processes."""
        return "\n".join(process.output for process in self._processes.values())

    def commands(self) -> Mapping[str, Sequence[str]]:
        """The processes of the next start, by their names."""
        return {"": self._command}

    def supervise(self) -> None:
        """No process must end by itself."""
        for process in self._ended():
            raise AssertionError(f"{self.name} ended by itself:\n{process.output[-2000:]}")

    def _ended(self) -> list[Running]:
        return [process for process in self._processes.values() if self.is_on and not process.is_running]

    def start(self) -> None:
        assert not self._processes
        for name, command in self.commands().items():
            if not self._kills[name]:
                self._start(name, command)

    def _start(self, name: str, command: Sequence[str]) -> None:
        location = self.location_of(name)
        self._processes[name] = Running(location.program, location.directory, command)

    def kill(self, *only: str) -> None:
        """Kills all processes, or only those with these names."""
        names = [name for name in self._processes if name in only or not only]
        self._send(signal.SIGKILL, *names)
        for name in names:
            process = self._processes.pop(name)
            process.kill()
            with self.log.open("a") as log:
                log.write(f"{process.output}\n--- the process {name and f'of {name} '}has ended\n")

    @contextlib.contextmanager
    def off(self, *, gently: bool = False) -> Generator[Sequence[Running]]:
        """Ends the processes with SIGKILL, and starts new ones on leaving. ``gently`` sends SIGTERM instead, at which a server stops and a
        client leaves; the caller waits for the end of the processes, which are given to it."""
        self.supervise()
        processes = list(self._processes.values())
        self._offs += 1
        if gently:
            self._send(signal.SIGTERM, *self._processes)
        else:
            self.kill()
        yield processes
        self._offs -= 1
        if self.is_on:
            self.kill()
            self.start()

    @contextlib.contextmanager
    def killed(self, name: str) -> Generator[None]:
        """Ends one process with SIGKILL, and starts a new one on leaving. The others run on."""
        self.supervise()
        self._kills[name] += 1
        self.kill(name)
        yield
        self._kills[name] -= 1
        if self.is_on and not self._kills[name]:
            self._start(name, self.commands()[name])

    @contextlib.contextmanager
    def paused(self, *only: str) -> Generator[None]:
        """All processes, or only those with these names."""
        names = only or tuple(self.commands())
        self._pauses.update(names)
        self._send(signal.SIGSTOP, *names)
        yield
        self._pauses.subtract(names)
        self._send(signal.SIGCONT, *(name for name in names if not self._pauses[name]))

    def output_unread(self) -> contextlib.AbstractContextManager[None]:
        """Returns the state in which nobody reads the log of any process."""
        return all_of(process.output_unread() for process in self._processes.values())

    def reload(self) -> None:
        """Every process reads its configuration again."""
        self._send(signal.SIGHUP, *self._processes)

    def _send(self, number: signal.Signals, *names: str) -> None:
        for name in names:
            if name in self._processes and self._processes[name].is_running:
                self._processes[name].send(number)

    def clone_to(self, other: Machine) -> None:
        """Gives the other machine a copy of the data directory."""
        with self.paused():
            _copy(self.data, other.data)

    def copy_data(self) -> None:
        """The processes must be paused or off."""
        for location in self.locations:
            _copy(location.data, location.directory / "copy")

    def put_data_back(self) -> None:
        """The processes must be off."""
        for location in self.locations:
            for path in location.data.iterdir():
                shutil.rmtree(path) if path.is_dir() else path.unlink()
            _copy(location.directory / "copy", location.data)
            shutil.rmtree(location.directory / "copy")


def hosts_of(machines: Iterable[Machine]) -> list[str]:
    """Returns the names of all their hosts."""
    return [location.host.name for machine in machines for location in machine.locations]


@contextlib.contextmanager
def all_of(states: Iterable[contextlib.AbstractContextManager[object]]) -> Generator[None]:
    with contextlib.ExitStack() as stack:
        for state in states:
            stack.enter_context(state)
        yield


def _copy(source: Path, target: Path) -> None:
    subprocess.run(["cp", "-a", f"{source}/.", str(target)], check=True, timeout=60)
