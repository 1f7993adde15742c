"""The trials of ``lost_leader.py``, and their rows in the pages."""

from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

PAGE: Final = "docs/benchmarks/parts.md"
SAMPLES: Final = "docs/benchmarks/patroni.json"
OURS, CONSUL, TUNED = CONTENDERS = ("rostra", "Consul", "Consul, `raft_multiplier = 1`")
KILLED, FROZEN, CUT_OFF = FAULTS = ("killed", "frozen", "partitioned")


class Trial(msgspec.Struct, frozen=True):
    contender: str
    fault: str
    is_demoted: bool
    outage_s: int


class Results(msgspec.Struct):
    about: dict[str, str]
    trials: list[Trial]

    def of(self, contender: str, *faults: str) -> list[Trial]:
        return [trial for trial in self.trials if trial.contender == contender and trial.fault in faults]


def read(root: Path) -> Results:
    return msgspec.json.decode((root / SAMPLES).read_bytes(), type=Results)


def lines(results: Results) -> list[list[str]]:
    """A row for each fault, with a cell for each contender."""
    return [[fault, *(_with_outages(results.of(contender, fault)) for contender in CONTENDERS)] for fault in FAULTS]


def _demotions(trials: Sequence[Trial]) -> str:
    return f"{sum(trial.is_demoted for trial in trials)} of {len(trials)}"


def _with_outages(trials: Sequence[Trial]) -> str:
    outages = ", ".join(map(str, sorted(trial.outage_s for trial in trials if trial.outage_s)))
    return _demotions(trials) + (f" ({outages} s)" if outages else "")
