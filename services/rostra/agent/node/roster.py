"""The list of a node's processes and their states, which the gossip process keeps. The module performs no I/O.

It also tracks the local role, which runs the node's health checks. If local is down for too long, the node is *unchecked*, and its check
results can no longer be trusted.

Time is counted in ticks of one second rather than read from a clock, so that a pause of this process does not make the others seem dead. An
*observer* is an additional, read-only catalog.
"""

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
"""All roles, in the order in which their processes are listed."""
_UP: Final = frozenset(state.value for state in ProcessState if state.is_up)
MAX_PROCESSES: Final = 64
MAX_DESCRIPTION_BYTES: Final = 4096
MAX_SILENT_TICKS: Final = 10
"""A process that is silent for more than this many ticks is down."""
UNCHECKED_AFTER_TICKS: Final = 20
"""The node becomes critical if no local role has run for this many ticks. A restart takes less time."""
FIRST_REPORT_TICKS: Final = 60
"""The same limit after gossip starts, if local has another data directory. Local may have cached gossip's former address for 30 s."""
REDUNDANT_ENTRY_TICKS: Final = 600
"""How long a process that is down stays in the list if other processes run its roles, which makes it *redundant*."""


def listed_roles(run: Iterable[str], *, is_observer: bool) -> list[str]:
    """Returns a process's roles as they appear in the list: sorted, and with an observing catalog named ``observer``."""
    return sorted((OBSERVER if role == "catalog" and is_observer else role for role in run), key=ROLES.index)


def troubles_of(process: NodeProcess) -> tuple[Trouble, ...]:
    """Returns the troubles (persistent problems) that a process reports. Those of a stopped or silent process no longer count."""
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
    silent_ticks: int = 0

    @property
    def is_up(self) -> bool:
        return self.process.state in _UP


class Roster:
    """The process list, starting with ``own``, the description of the gossip process.

    ``expected`` has the roles that the node must have, and for each whether it was down when gossip last ran. ``first_report_ticks`` is the
    number of ticks that local has for its first report. The existing check results stay valid for ``valid_ticks`` ticks.
    """

    def __init__(
        self, own: NodeProcess, expected: Mapping[str, bool], first_report_ticks: int = UNCHECKED_AFTER_TICKS, valid_ticks: float = math.inf
    ) -> None:
        self.version = 0
        """Increases with each change of the list. Free disk space does not count, because it changes constantly."""
        self._own_roles = frozenset(own.roles)
        self._entries: dict[str, _Entry] = {}
        self._ticks_until_unchecked = 0 if expected.get("local") else first_report_ticks
        """The ticks that remain until the node is unchecked."""
        self._ticks_until_outdated = valid_ticks
        """The ticks that remain until the check results from before gossip's start are outdated. Infinite once local has started in time,
        or has become ready."""
        self._ticks_for_sync = math.inf
        """The ticks that remain for local to replace the results from before its outage. Infinite until it has started."""
        self.report(own)
        for role, was_lacking in expected.items():
            self.expect(role, is_down=was_lacking)

    @property
    def processes(self) -> list[NodeProcess]:
        return sorted((entry.process for entry in self._entries.values()), key=lambda each: (ROLES.index(each.roles[0]), each.name))

    @property
    def is_unchecked(self) -> bool:
        """Whether no local role has reported in time."""
        return self._ticks_until_unchecked <= 0

    @property
    def awaits_local(self) -> bool:
        """Whether local has not become ready yet (since gossip started, or since the node was unchecked), but still has time."""
        return self._ticks_for_sync > 0 and not self.is_unchecked

    @property
    def has_outdated_results(self) -> bool:
        """Whether local has yet to replace outdated check results. This is time-limited, in case local runs but never becomes ready."""
        return -FIRST_REPORT_TICKS < self._ticks_until_outdated <= 0 and not self.is_unchecked

    @property
    def lacking(self) -> list[str]:
        """The roles that are down, among those that the servers must know about (catalog and local)."""
        lacks = {
            "catalog": self.has_lost("catalog"),
            "local": self.is_unchecked and "local" in self._roles(self._entries.values()),
        }
        return [role for role, is_lacking in lacks.items() if is_lacking]

    @property
    def to_expect(self) -> dict[str, bool]:
        """The roles of the other processes, and for each whether it is down. This is stored, and becomes ``expected`` at the next start."""
        lacking = self.lacking
        return {role: role in lacking for role in sorted(self._roles(self._entries.values()) - self._own_roles - {OBSERVER})}

    def has_lost(self, role: str) -> bool:
        """Whether the node has had this role, and all its processes are down or stopped."""
        states = {entry.process.state for entry in self._entries.values() if role in entry.process.roles}
        return bool(states) and states <= {ProcessState.DOWN.value, ProcessState.STOPPED.value}

    def is_reported(self, role: str) -> bool:
        """Whether a running process with this role reports."""
        return any(role in entry.process.roles and entry.is_up for entry in self._entries.values())

    def expect(self, role: str, *, is_down: bool = False) -> None:
        """Adds a placeholder for the role, unless a listed process has it."""
        if role not in self._roles(self._entries.values()):
            state = ProcessState.DOWN if is_down else ProcessState.UNKNOWN
            reason = "it has not reported since gossip started"
            self._entries[role] = _Entry(NodeProcess(id=role, name=role, roles=[role], state=state.value, reason=reason))
            self.version += 1

    def report(self, described: NodeProcess) -> None:
        """Adds or updates a running process. A new process replaces a dead one with its roles. Raises ``Busy`` if the list is full."""
        process, known = NodeProcess(), self._entries.get(described.id)
        process.CopyFrom(described)
        if known is None:
            if "local" in process.roles and "local" not in self._roles(self._entries.values()):
                # a node's first local gets time to start
                self._ticks_until_unchecked = max(self._ticks_until_unchecked, UNCHECKED_AFTER_TICKS)
            self._replace(process.roles)
            if len(self._entries) >= MAX_PROCESSES:
                raise Busy(f"the limit of {MAX_PROCESSES} processes per node is reached")
        process.name = known.process.name if known is not None else self._free_name(process.roles[0])
        # Copies the disk figures first, so that they do not count as a change.
        if known is not None and known.process.HasField("disk") and process.HasField("disk"):
            known.process.disk.CopyFrom(process.disk)
        self.version += known is None or known.process != process
        self._entries[process.id] = _Entry(process)
        if "local" in process.roles and process.has_started:
            if is_ready := process.state == ProcessState.RUNNING.value:
                self._ticks_for_sync = 0
            elif self.is_unchecked or self._ticks_for_sync == math.inf:
                self._ticks_for_sync = FIRST_REPORT_TICKS
            self._ticks_until_unchecked = UNCHECKED_AFTER_TICKS
            if self._ticks_until_outdated > 0 or is_ready:
                self._ticks_until_outdated = math.inf

    def mark_gone(self, process_id: str, state: ProcessState, reason: str) -> None:
        """Marks a process as stopped or down, unless it already is."""
        entry = self._entries.get(process_id)
        if entry is not None and (entry.is_up or entry.process.state == ProcessState.UNKNOWN.value):
            entry.process.state, entry.process.reason = state.value, reason
            self.version += 1
            if state is ProcessState.STOPPED and self._is_redundant(entry):
                del self._entries[process_id]

    def tick(self) -> None:
        """Advances the time by one second, and marks silent processes as down."""
        self._ticks_until_unchecked -= 1
        self._ticks_for_sync -= 1
        self._ticks_until_outdated -= 1
        for process_id, entry in tuple(self._entries.items()):
            entry.silent_ticks += 1
            if entry.silent_ticks > MAX_SILENT_TICKS:
                self.mark_gone(process_id, ProcessState.DOWN, "it is not responding")
            if entry.silent_ticks > REDUNDANT_ENTRY_TICKS and self._is_redundant(entry):
                del self._entries[process_id]
                self.version += 1

    def _replace(self, roles: Collection[str]) -> None:
        """Removes each of these roles from one entry that is dead or has never reported, because a new process now has the role."""
        for role in roles:
            for process_id, entry in self._entries.items():
                if role in entry.process.roles and not (entry.is_up and entry.process.version):
                    entry.process.roles.remove(role)
                    if not entry.process.roles:
                        del self._entries[process_id]
                    elif not entry.process.name.startswith(entry.process.roles[0]):
                        entry.process.name = self._free_name(entry.process.roles[0])
                    break

    def _is_redundant(self, entry: _Entry) -> bool:
        return set(entry.process.roles) <= {OBSERVER, *self._roles(each for each in self._entries.values() if each.is_up)}

    def _free_name(self, role: str) -> str:
        taken = {entry.process.name for entry in self._entries.values()}
        return next(name for number in itertools.count(1) if (name := role if number == 1 else f"{role}-{number}") not in taken)

    @staticmethod
    def _roles(entries: Iterable[_Entry]) -> set[str]:
        return {role for entry in entries for role in entry.process.roles}
