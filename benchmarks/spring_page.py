"""The trials of ``spring_failures.py``, and their rows in the pages."""

import statistics
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

import msgspec

PAGE: Final = "docs/benchmarks/spring.md"
SAMPLES: Final = "docs/benchmarks/spring.json"
VERSIONS: Final = ("5.1", "5.0", "4.3")
OURS, CONSUL = "rostra", "Consul"
CLIENT_AGENT, FIVE_PROCESSES, REPLICA = LAYOUTS = ("agent", "five-processes", "replica")
AGENT_RESTARTED, AGENT_KILLED, INSTANCE_DRAINED, INSTANCE_STOPPED, INSTANCE_KILLED, LEADER_KILLED = SCENES = (
    "Agent restarted",
    "Agent killed",
    "Instance drained",
    "Instance stopped",
    "Instance killed",
    "Leader killed",
)


class Contender(msgspec.Struct, frozen=True):
    version: str
    """Of Spring Cloud Consul."""
    system: str
    layout: str

    def __str__(self) -> str:
        return f"{self.version}, {self.system}, {self.layout.replace('-', ' ')}"


class Trial(msgspec.Struct, frozen=True):
    """One scene in one round. The times count from the fault, and are zero if nothing went wrong."""

    contender: Contender
    scene: str
    failed_calls: int
    last_failure_s: float
    discovery_s: float
    """Until the agent lists exactly the instances that are in service, without delay."""


class Results(msgspec.Struct):
    about: dict[str, str]
    trials: list[Trial]


FAILED_CALLS: Final = "Failed calls"
MEASURES: Final[dict[str, Callable[[Trial], float]]] = {
    FAILED_CALLS: lambda trial: trial.failed_calls,
    "Seconds until the last failed call": lambda trial: trial.last_failure_s,
    "Seconds until discovery is correct": lambda trial: trial.discovery_s,
}


def read(root: Path) -> Results:
    return msgspec.json.decode((root / SAMPLES).read_bytes(), type=Results)


def lines(results: Results, measure: str) -> list[list[str]]:
    """Returns a row for each contender, with a cell for each scene. A median above Consul's whole range is bold."""

    def samples(contender: Contender, scene: str) -> list[float]:
        return [round(MEASURES[measure](trial), 1) for trial in results.trials if (trial.contender, trial.scene) == (contender, scene)]

    rows = []
    for contender in dict.fromkeys(trial.contender for trial in results.trials):
        consul = Contender(contender.version, CONSUL, CLIENT_AGENT)
        rows.append([str(contender), *(_cell(samples(contender, scene), samples(consul, scene)) for scene in SCENES)])
    return rows


def _cell(samples: Sequence[float], consuls: Sequence[float]) -> str:
    if not samples:
        return "not measured"
    median = statistics.median(samples)
    text = f"**{median:g}**" if consuls and median > max(consuls) else f"{median:g}"
    return text if min(samples) == max(samples) else f"{text} ({min(samples):g} to {max(samples):g})"
