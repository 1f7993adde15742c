"""The programs that contend for locks through one node, and what they have recorded.

Each retries until it holds its lock, and gives up when it is told of the loss. Only Vault then contends again.
"""

import re
import signal
import sys
from collections.abc import Collection, Generator, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from datetime import datetime
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from tests.interop.sdks.toolchains import go_program
from tests.interop.stack.programs import Apart, Vault
from tests.process.harness.lan import Host
from tests.process.harness.machines import DEFAULT_PORTS
from tests.process.harness.program import Program
from tests.process.harness.running import Running

from .cluster import Node
from .contest import Term
from .scenes import GO_PROGRAM, PYTHON_CLIENT, Kind

HERE: Final = Path(__file__).parent
GO_MODULE: Final = HERE.parent / "sdks" / "consul_go" / "client"
RECORD: Final = re.compile(r"([\d.]+) (\S+) (holds|stops)")
"""A line of our programs. All read the wall clock, which is the only one in Vault's log."""
VAULT_RECORD: Final = re.compile(r"(?m)^(\S+) .* core: (?:(acquired lock)|.*stopping active operation|pre-seal teardown starting)")
VAULT_DEFAULTS: Final = {"session_ttl_s": 15, "lock_wait_s": 15}


class Contenders:
    """One program of each kind, on ``host``. Their keys are below ``prefix``."""

    def __init__(self, kinds: Collection[Kind], prefix: str, host: Host, node: Node, token: str, directory: Path) -> None:
        self._kinds = kinds
        self._prefix = prefix
        self._host = host
        self._node = node
        self._token = token
        self._directory = directory / host.name
        self._programs: list[tuple[Program, Sequence[str]]] = []
        self._processes: list[Running] = []
        """The current process of each program."""
        self._earlier_output: list[str] = []
        self.vault: Vault | None = None

    @contextmanager
    def running(self, rostra: Program, holders: Contenders | None = None) -> Generator[Contenders]:
        """Rivals pass their ``holders``, whose Vault they join. The output is in the directory after leaving."""
        with ExitStack() as stack:
            self._programs = list(self._commands(rostra))
            stack.callback(self._kill)
            for program, arguments in self._programs:
                self._processes.append(self._start(program, arguments))
            if Kind.VAULT in self._kinds:
                self.vault = stack.enter_context(self._running_vault(holders.vault if holders else None))
            yield self

    def supervise(self) -> None:
        """Restarts each ``lock`` command that has failed while it waited. The other programs retry, and must not fail."""
        for number, process in enumerate(self._processes):
            if process.is_running or process.wait() == 0:
                continue
            if process.arguments[0] != "lock":
                raise RuntimeError(f"a program at {self._host.name} has failed:\n{process.output}")
            if not any(map(RECORD.fullmatch, process.lines)):
                self._earlier_output.append(process.output)
                self._processes[number] = self._start(*self._programs[number])

    def terms(self, kind: Kind, origin: float) -> list[Term]:
        """Returns the terms so far, in seconds after the time ``origin``."""
        terms: list[Term] = []
        for time, holds in self._events(kind):
            if holds:
                terms.append(Term(round(time - origin, 3)))
            elif terms and terms[-1].end_s is None:
                terms[-1] = Term(terms[-1].start_s, round(time - origin, 3))
        return terms

    def _events(self, kind: Kind) -> list[tuple[float, bool]]:
        if kind is Kind.VAULT:
            assert self.vault
            found = VAULT_RECORD.findall(self.vault.log.read_text(errors="replace"))
            return [(datetime.fromisoformat(time).timestamp(), bool(acquired)) for time, acquired in found]
        records = [RECORD.fullmatch(line) for process in self._processes for line in process.lines]
        return [(float(record[1]), record[3] == "holds") for record in records if record and record[2] == kind]

    def _commands(self, rostra: Program) -> Iterator[tuple[Program, Sequence[str]]]:
        if GO_PROGRAM.intersection(self._kinds):
            yield Program([str(go_program(GO_MODULE, "./holder"))]), [self._prefix]
        if in_python := [kind for kind in self._kinds if kind in PYTHON_CLIENT or kind is Kind.ELECT]:
            grpc_address = f"{self._node.client_address}:{DEFAULT_PORTS.grpc}"
            yield Program([sys.executable, "-P", str(HERE / "python_holder.py")]), [self._prefix, grpc_address, *in_python]
        for kind, program in ((Kind.CONSUL_LOCK, Program(["consul"])), (Kind.ROSTRA_LOCK, replace(rostra, is_prepared=False))):
            if kind in self._kinds:
                yield program, ["lock", "-shell=false", f"{self._prefix}/{kind}", str(HERE / "work.sh"), kind]

    def _start(self, program: Program, arguments: Sequence[str]) -> Running:
        environment = {**program.environment, "CONSUL_HTTP_ADDR": self._node.api.address, "CONSUL_HTTP_TOKEN": self._token}
        return Running(self._host.program(replace(program, environment=environment)), self._directory, arguments)

    def _kill(self) -> None:
        for process in self._processes:
            process.send(signal.SIGKILL)
        for process in self._processes:
            process.wait()
        output = [*self._earlier_output, *(process.output for process in self._processes)]
        self._directory.with_suffix(".log").write_text("\n".join(output))

    @contextmanager
    def _running_vault(self, first: Vault | None) -> Generator[Vault]:
        with TemporaryDirectory(prefix="vault-") as scratch:  # Vault's user cannot enter the test's directory
            Path(scratch).chmod(0o755)
            with Vault(self._token, host=self._host.client_address, apart=Apart(Path(scratch), self._host.namespace)) as vault:
                try:
                    vault.start(self._node.api.address, prefix=f"{self._prefix}/{Kind.VAULT}", **VAULT_DEFAULTS)
                    if first is None:
                        vault.initialize()
                    vault.unseal(like=first)
                    yield vault
                finally:
                    vault.log.copy(self._directory.with_suffix(".vault.log"))
