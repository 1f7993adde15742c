"""The processes of a node, as the one with gossip knows them. Pure.

Time is counted in looks, one each second. So a pause of this process does not make the others look dead.
"""

from __future__ import annotations

import itertools
import math
from collections.abc import Collection, Iterable, Mapping
from typing import Final

from msgspec import Struct

from rostra.common.model.addresses import reachable_ip
from rostra.common.model.processes import ProcessState
from rostra.common.model.troubles import Trouble
from rostra.common.rpc.targets import UNIX
from rostra.errors import Busy
from rostra.v1.processes_pb2 import NodeProcess

OBSERVER: Final = "observer"
ROLES: Final = ("gossip", "consensus", "catalog", "local", "dns", "gateway", OBSERVER)
"""In the order of the list."""
_UP: Final = frozenset(state.value for state in ProcessState if state.is_up)
MAX_PROCESSES: Final = 64
MAX_DESCRIPTION_BYTES: Final = 4096
SILENT_LOOKS: Final = 10
"""A process that is silent for so long is down."""
UNCHECKED_LOOKS: Final = 20
"""The node becomes critical if no local role has run for so long. A restart takes less."""
FIRST_REPORT_LOOKS: Final = 60
"""The same after gossip's start, if local has another data directory. It may have cached gossip's former address for 30 s."""
SPARE_LOOKS: Final = 600
"""A process that is down is listed for so long if others have its roles."""


def listed_roles(run: Iterable[str], *, is_observer: bool) -> list[str]:
    """The roles of a process, as the list has them."""
    return sorted((OBSERVER if role == "catalog" and is_observer else role for role in run), key=ROLES.index)


def troubles_of(process: NodeProcess) -> tuple[Trouble, ...]:
    """The troubles of a process. Those that it had before it ended or fell silent no longer count."""
    is_up = process.state in (ProcessState.RUNNING.value, ProcessState.WAITING.value)
    return tuple(Trouble(each.kind, each.about, each.details) for each in process.troubles) if is_up else ()


def tcp_address(process: NodeProcess) -> str:
    """Returns the address at which other hosts reach the process, or an empty string if it has only a socket."""
    if not process.address or process.address.startswith(UNIX):
        return ""
    host, _, port = process.address.rpartition(":")
    return f"{host if reachable_ip(host.strip('[]')) else process.host}:{port}"


class _Entry(Struct):
    process: NodeProcess
    silent: int = 0

    @property
    def is_up(self) -> bool:
        return self.process.state in _UP


class Roster:
    """``expected`` has the roles that the node must have, and for each whether it was lacking when gossip last ran.
    ``first_looks`` is the time for the first report of local. The results of its checks count for ``valid_looks`` of these."""

    def __init__(
        self, own: NodeProcess, expected: Mapping[str, bool], first_looks: int = UNCHECKED_LOOKS, valid_looks: float = math.inf
    ) -> None:
        self.version = 0
        """Grows with each change of the list. Free disk space does not count, because it changes constantly."""
        self._own_roles = frozenset(own.roles)
        self._entries: dict[str, _Entry] = {}
        self._looks_for_local = 0 if expected.get("local") else first_looks
        """The looks that remain until the node is unchecked."""
        self._valid_looks = valid_looks
        """The looks that remain until the results from before gossip's start are outdated. Infinite once local has taken over."""
        self._looks_for_sync = math.inf
        """The looks that remain for local to replace the results from before its outage. Infinite until it has started."""
        self.report(own)
        for role, was_lacking in expected.items():
            self.expect(role, is_down=was_lacking)

    @property
    def processes(self) -> list[NodeProcess]:
        return sorted((entry.process for entry in self._entries.values()), key=lambda each: (ROLES.index(each.roles[0]), each.name))

    @property
    def is_unchecked(self) -> bool:
        """Whether no local role has reported in time."""
        return self._looks_for_local <= 0

    @property
    def awaits_local(self) -> bool:
        """Whether no local role has been ready since gossip's start or since the node was unchecked, but one still has time."""
        return self._looks_for_sync > 0 and not self.is_unchecked

    @property
    def has_outdated_results(self) -> bool:
        """Whether local has yet to replace outdated results. One that runs but never becomes ready gets a limited time."""
        return -FIRST_REPORT_LOOKS < self._valid_looks <= 0 and not self.is_unchecked

    @property
    def lacking(self) -> list[str]:
        """The roles whose absence the servers must know of."""
        lacks = {
            "catalog": self.has_lost("catalog"),
            "local": self.is_unchecked and "local" in self._roles(self._entries.values()),
        }
        return [role for role, is_lacking in lacks.items() if is_lacking]

    @property
    def to_expect(self) -> dict[str, bool]:
        """``expected`` for the next start."""
        lacking = self.lacking
        return {role: role in lacking for role in sorted(self._roles(self._entries.values()) - self._own_roles - {OBSERVER})}

    def has_lost(self, role: str) -> bool:
        """Whether the node has had this role, and all its processes are down or stopped."""
        states = {entry.process.state for entry in self._entries.values() if role in entry.process.roles}
        return bool(states) and states <= {ProcessState.DOWN.value, ProcessState.STOPPED.value}

    def is_reported(self, role: str) -> bool:
        """Whether a process with this role describes itself."""
        return any(role in entry.process.roles and entry.is_up and entry.process.version for entry in self._entries.values())

    def expect(self, role: str, *, is_down: bool = False) -> None:
        """Lists a role that no listed process has."""
        if role not in self._roles(self._entries.values()):
            state = ProcessState.DOWN if is_down else ProcessState.UNKNOWN
            reason = "it has not reported since gossip started"
            self._entries[role] = _Entry(NodeProcess(id=role, name=role, roles=[role], state=state.value, reason=reason))
            self.version += 1

    def report_older(self, role: str, address: str) -> None:
        """Takes a process that answers at the socket of a role, but does not report."""
        if not self.is_reported(role):
            self._entries.pop(role, None)
            self.report(NodeProcess(id=role, roles=[role], state=ProcessState.RUNNING.value, address=address, has_started=True))

    def report(self, described: NodeProcess) -> None:
        """Takes the description of a process that runs. A new one replaces one that has ended. Raises ``Busy`` if the list is full."""
        process, known = NodeProcess(), self._entries.get(described.id)
        process.CopyFrom(described)
        if known is None:
            if "local" in process.roles and "local" not in self._roles(self._entries.values()):
                self._looks_for_local = max(self._looks_for_local, UNCHECKED_LOOKS)  # a node's first local gets time to start
            self._replace(process.roles)
            if len(self._entries) >= MAX_PROCESSES:
                raise Busy(f"a node has at most {MAX_PROCESSES} processes")
        process.name = known.process.name if known is not None else self._free_name(process.roles[0])
        if known is not None and known.process.HasField("disk") and process.HasField("disk"):
            known.process.disk.CopyFrom(process.disk)
        self.version += known is None or known.process != process
        self._entries[process.id] = _Entry(process)
        if "local" in process.roles and process.has_started:
            if is_ready := process.state == ProcessState.RUNNING.value:
                self._looks_for_sync = 0
            elif self.is_unchecked or self._looks_for_sync == math.inf:
                self._looks_for_sync = FIRST_REPORT_LOOKS
            self._looks_for_local = UNCHECKED_LOOKS
            if self._valid_looks > 0 or is_ready:
                self._valid_looks = math.inf

    def end(self, process_id: str, state: ProcessState, reason: str) -> None:
        """Notes that a process is stopped or down, unless that is known."""
        entry = self._entries.get(process_id)
        if entry is not None and (entry.is_up or entry.process.state == ProcessState.UNKNOWN.value):
            entry.process.state, entry.process.reason = state.value, reason
            self.version += 1
            if state is ProcessState.STOPPED and self._is_spare(entry):
                del self._entries[process_id]

    def look(self) -> None:
        """Lets a second pass."""
        self._looks_for_local -= 1
        self._looks_for_sync -= 1
        self._valid_looks -= 1
        for process_id, entry in tuple(self._entries.items()):
            entry.silent += 1
            if entry.silent > SILENT_LOOKS:
                self.end(process_id, ProcessState.DOWN, "it does not answer")
            if entry.silent > SPARE_LOOKS and self._is_spare(entry):
                del self._entries[process_id]
                self.version += 1

    def _replace(self, roles: Collection[str]) -> None:
        """Takes each role from one process that has ended, or that has never described itself."""
        for role in roles:
            for process_id, entry in self._entries.items():
                if role in entry.process.roles and not (entry.is_up and entry.process.version):
                    entry.process.roles.remove(role)
                    if not entry.process.roles:
                        del self._entries[process_id]
                    elif not entry.process.name.startswith(entry.process.roles[0]):
                        entry.process.name = self._free_name(entry.process.roles[0])
                    break

    def _is_spare(self, entry: _Entry) -> bool:
        return set(entry.process.roles) <= {OBSERVER, *self._roles(each for each in self._entries.values() if each.is_up)}

    def _free_name(self, role: str) -> str:
        taken = {entry.process.name for entry in self._entries.values()}
        return next(name for number in itertools.count(1) if (name := role if number == 1 else f"{role}-{number}") not in taken)

    @staticmethod
    def _roles(entries: Iterable[_Entry]) -> set[str]:
        return {role for entry in entries for role in entry.process.roles}
