"""The trials of ``lock_holders.py``, and their rows in the page."""

import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

import msgspec

sys.path.insert(0, str(Path(__file__).parents[1]))

from tests.interop.locks.contest import Contest
from tests.interop.locks.scenes import SCENES, Fault, Kind, Mode, Place, Scene, for_consul

PAGE: Final = "docs/benchmarks/locks.md"
SAMPLES: Final = "docs/benchmarks/locks.json"
OURS, CONSUL = SYSTEMS = ("rostra", "Consul")
KINDS: Final = {
    Kind.GO_LOCK: "Go `Lock`",
    Kind.GO_LOCK_RETRIES: "Go `Lock`, retries",
    Kind.GO_SEMAPHORE: "Go `Semaphore`",
    Kind.CONSUL_LOCK: "`consul lock`",
    Kind.VAULT: "Vault",
    Kind.ROSTRA_LOCK: "`rostra lock`",
    Kind.PYTHON_LOCK: "Python lock",
    Kind.PYTHON_ELECTION: "Python election",
    Kind.ELECT: "`Elect`",
}
FAULTS_IN_TURN: Final = {
    Fault.STALLS: "stalls of 2 s",
    Fault.SHORT_PARTITIONS: "partitions of 2 s",
    Fault.ROLLING_RESTART: "rolling restart",
}
MODES: Final = {Mode.DEFAULT: "", Mode.ACLS: ", with ACLs", Mode.ETCD: ", on etcd"}
SHOWN: Final = tuple(
    scene
    for scene in SCENES
    if scene.mode is Mode.DEFAULT
    and not scene.split
    and scene.target in (Place.CLIENT, Place.LEADER, None)
    and scene.fault != Fault.STOPPED
)
"""The scenes of the page. The samples have all."""


class Trial(msgspec.Struct, frozen=True):
    system: str
    scene: Scene
    contests: list[Contest]


class Results(msgspec.Struct):
    about: dict[str, str]
    trials: list[Trial]

    def of(self, system: str, scene: Scene) -> list[Contest] | None:
        """Returns None if the system has no such scene, and no contests if the scene was not measured."""
        played = scene if system == OURS else for_consul(scene)
        if played is None:
            return None
        return next((trial.contests for trial in self.trials if (trial.system, trial.scene) == (system, played)), [])


def read(root: Path) -> Results:
    return msgspec.json.decode((root / SAMPLES).read_bytes(), type=Results)


def tables(results: Results, scenes: Sequence[Scene]) -> dict[str, list[list[str]]]:
    """Returns the rows of each table by its title. The first row is the head."""
    return {
        "The holder's node fails": [["Failure", "System", *KINDS.values()], *_failures(results, scenes)],
        "Faults that must cost no lock": [
            ["Fault", "Holders use", *(f"Lost with {system}" for system in SYSTEMS)],
            *_harmless(results, scenes),
        ],
    }


def _failures(results: Results, scenes: Sequence[Scene]) -> Iterator[list[str]]:
    for scene in scenes:
        if scene.target is None or not _is_costly(scene, scene.target):
            continue
        for system in SYSTEMS:
            if (contests := results.of(system, scene)) is not None:
                cells = {contest.kind: _times(contest) for contest in contests if contest.place is scene.target}
                row = [cells.get(kind, "") for kind in KINDS] if contests else ["not measured"]
                yield [_title(scene) if system == OURS else "", system, *row]


def _harmless(results: Results, scenes: Sequence[Scene]) -> Iterator[list[str]]:
    for scene in scenes:
        if places := [place for place in scene.places if not _is_costly(scene, place)]:
            nodes = ", ".join(_node(scene, place) for place in places)
            yield [_title(scene), nodes, *(_losses(results.of(system, scene), places) for system in SYSTEMS)]


def _is_costly(scene: Scene, place: Place) -> bool:
    return any(scene.costs(place, kind) for kind in Kind)


def _node(scene: Scene, place: Place) -> str:
    return f"split {place}" if place is scene.split else place.value


def _title(scene: Scene) -> str:
    if scene.target is None:
        text = FAULTS_IN_TURN[scene.fault]
    else:
        text = f"{_node(scene, scene.target)}{f': {scene.process}' if scene.process else ''} {scene.fault}"
        text += f", beside a split {scene.split}" if scene.split not in (None, scene.target) else ""
    return text.capitalize() + MODES[scene.mode]


def _times(contest: Contest) -> str:
    if contest.is_kept:
        return "kept"
    text = " / ".join("never" if seconds is None else f"{seconds:.0f}" for seconds in (contest.told_s, contest.rival_s))
    return f"**{text}**" if contest.overlap_s else text


def _losses(contests: Sequence[Contest] | None, places: Sequence[Place]) -> str:
    if not contests:
        return "" if contests is None else "not measured"
    judged = [contest for contest in contests if contest.place in places]
    lost = [contest for contest in judged if not contest.is_kept]
    text = f"{len(lost)} of {len(judged)}"
    return f"**{text}**" if any(contest.overlap_s for contest in lost) else text
