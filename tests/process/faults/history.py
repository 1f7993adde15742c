"""What was done and what came of it, in the time of one clock."""

import enum
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace
from typing import Final

from tests.support.pressure import stretched


class Kind(enum.Enum):
    """What a call was."""

    REGISTER = "register"
    WRITE = "write"
    READ = "read"
    STALE_READ = "stale read"
    WATCH = "watch"
    DNS = "dns"
    TOKEN = "change of a token"
    HOLD = "lock is held"
    LOSS = "lock is lost"
    DELAY = "from the end of a session until another one has its lock"
    RENEWAL = "renewal of a session"
    USE = "use of a token"
    REVOCATION = "a token loses its permissions"
    ATTEMPT = "write with such a token"
    INTRUSION = "difference while an intruder runs"
    LEADER = "who leads"
    STATUS = "status"
    COMPARISON = "difference from the truth"


CHANGES: Final = (Kind.REGISTER, Kind.WRITE, Kind.TOKEN)


@dataclass(frozen=True, slots=True)
class Call:
    """One call to one agent. Seconds since the run began.

    ``subject`` is the node, key, token or lock. ``is_certain``: it was answered as done; a write that was not may have been done all the
    same. ``value`` is what was written or seen, ``position`` the log index that a read saw it at (0: none).
    """

    kind: Kind
    agent: str
    subject: str
    began_s: float
    ended_s: float
    is_certain: bool
    value: str = ""
    position: int = 0
    problem: str = ""

    def __str__(self) -> str:
        outcome = " ".join(filter(None, [repr(self.value), self.position and f"at index {self.position}", self.problem]))
        return f"[{self.began_s:.2f} to {self.ended_s:.2f} s at {self.agent}: {self.kind.value}, {self.subject}: {outcome}]"


@dataclass(frozen=True, slots=True)
class Fault:
    """Something bad, from its beginning until it was repaired and every agent was correct again; ``wanting`` is the last thing that was
    not yet as it should be after repairing. ``agents`` are the victims."""

    name: str
    agents: tuple[str, ...]
    began_s: float
    repaired_s: float
    whole_s: float
    wanting: str = ""


@dataclass(frozen=True, slots=True)
class Absence:
    """A time in which DNS must not name an address: its agent was off and every living agent had shown that, or it is an intruder's."""

    agent: str
    address: str
    known_s: float
    until_s: float


@dataclass(frozen=True, slots=True)
class Stall:
    """A time in which a server could not store or apply entries, and so must not lead. ``fault`` names the reason."""

    fault: str
    agent: str
    began_s: float
    ended_s: float


@dataclass(frozen=True, slots=True)
class Term:
    """When a token was asked for, and the date at which it ends."""

    began_s: float
    ends_s: float


@dataclass(frozen=True, slots=True)
class Rollback:
    """The storage of the log was copied at one moment, and replaced by this copy at a later one."""

    copied_s: float
    put_back_s: float

    def undoes(self, call: Call) -> bool:
        """Whether the call was done, and all of it between the two moments."""
        return call.is_certain and self.copied_s < call.began_s and call.ended_s < self.put_back_s

    def before(self, calls: Iterable[Call]) -> Iterator[Call]:
        """The calls as they count for the storage that was thrown away."""
        for call in calls:
            if call.ended_s < self.put_back_s:
                yield call
            elif call.kind in CHANGES and call.began_s <= self.put_back_s:
                yield replace(call, is_certain=False)

    def after(self, calls: Iterable[Call]) -> Iterator[Call]:
        """The calls as they count for the storage that was put back. A change that was under way at either moment may be in it."""
        for call in calls:
            if call.ended_s < self.copied_s or call.began_s > self.put_back_s:
                yield call
            elif call.kind in CHANGES and not self.undoes(call):
                yield replace(call, is_certain=False)


@dataclass(frozen=True, slots=True)
class Shift:
    """From this second half of all calls go to whom the label names; ``all``: none is preferred."""

    at_s: float
    label: str


@dataclass
class History:
    """Calls in order of their end, all else in order. ``under_way``: changes that are sent and not answered yet. ``pressure``: how overrun
    the machine was at its worst (1: not at all)."""

    began: float = field(default_factory=time.monotonic)
    calls: list[Call] = field(default_factory=list)
    faults: list[Fault] = field(default_factory=list)
    shifts: list[Shift] = field(default_factory=list)
    pressure: float = 1.0
    under_way: list[Call] = field(default_factory=list)
    absences: list[Absence] = field(default_factory=list)
    rollbacks: list[Rollback] = field(default_factory=list)
    stalls: list[Stall] = field(default_factory=list)
    terms: dict[str, Term] = field(default_factory=dict)
    findings: dict[str, list[str]] = field(default_factory=dict)
    """The problems of each rule that a scene has judged while it ran."""

    def now_s(self) -> float:
        return time.monotonic() - self.began

    def note_pressure(self) -> None:
        self.pressure = max(self.pressure, stretched(1.0))

    def of(self, *kinds: Kind) -> list[Call]:
        return [call for call in self.calls if call.kind in kinds]

    def eras(self, *kinds: Kind) -> list[list[Call]]:
        """One list of calls for each state of the storage, up to the next rollback. Within one list, indexes never go back."""
        calls = self.of(*kinds) + [call for call in self.under_way if call.kind in kinds]
        eras = []
        for rollback in self.rollbacks:
            eras.append(list(rollback.before(calls)))
            calls = list(rollback.after(calls))
        return [*eras, calls]
