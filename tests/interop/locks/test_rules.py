"""The rules find what they forbid, and their exceptions are narrow."""

import pytest

from .contest import Contest, Term
from .rules import violations
from .scenes import SCENES, Fault, Kind, Place, Scene

pytestmark = pytest.mark.ci

PARTITION, FREEZE = Scene(Fault.PARTITIONED, Place.CLIENT), Scene(Fault.FROZEN, Place.CLIENT)
FROZEN_GOSSIP = Scene(Fault.FROZEN, Place.CLIENT, process="gossip")
ELECTION = Scene(Fault.KILLED, Place.LEADER, (Place.CLIENT,))


def contest(kind: Kind, told_s: float | None, rival_s: float | None) -> Contest:
    return Contest(Place.CLIENT, kind, [Term(-5.0, told_s)], [] if rival_s is None else [Term(rival_s)])


def broken_rules(scene: Scene, *contests: Contest) -> list[str]:
    return [violation.partition(":")[0] for violation in violations(scene, contests)]


@pytest.mark.parametrize(
    ("scene", "kind", "told_s", "rival_s", "broken"),
    [
        (PARTITION, Kind.GO_LOCK, 8, 21, []),
        (PARTITION, Kind.GO_LOCK, 21.1, 21, ["two holders"]),
        (PARTITION, Kind.VAULT, None, 21, ["two holders"]),
        (PARTITION, Kind.GO_LOCK, 8, None, ["not handed over"]),
        (PARTITION, Kind.GO_SEMAPHORE, 8, 5, []),
        (PARTITION, Kind.GO_SEMAPHORE, 31, 5, ["two holders"]),
        (FREEZE, Kind.GO_LOCK, None, 21, []),
        (FREEZE, Kind.ROSTRA_LOCK, None, 21, ["two holders"]),
        (FREEZE, Kind.ELECT, 22, 21, ["two holders"]),
        (FROZEN_GOSSIP, Kind.GO_LOCK, None, 21, ["two holders"]),
        (FROZEN_GOSSIP, Kind.PYTHON_LOCK, 6, 21, ["lost needlessly"]),
        (ELECTION, Kind.ELECT, None, None, []),
        (ELECTION, Kind.ELECT, 0, None, ["lost needlessly"]),
    ],
)
def test_a_contest_is_judged_by_its_scene(scene: Scene, kind: Kind, told_s: float | None, rival_s: float | None, broken: list[str]) -> None:
    assert broken_rules(scene, contest(kind, told_s, rival_s)) == broken


def test_an_overlap_in_a_later_term_counts() -> None:
    again = Contest(Place.CLIENT, Kind.VAULT, [Term(-5, 8), Term(30, 31)], [Term(21)])
    assert broken_rules(PARTITION, again) == ["two holders"]


def test_elect_is_compared_with_the_quickest_lock() -> None:
    others = contest(Kind.GO_SEMAPHORE, 4, 5), contest(Kind.GO_LOCK, 8, 21), contest(Kind.PYTHON_LOCK, 14, 45)
    assert broken_rules(PARTITION, *others, contest(Kind.ELECT, 8, 25)) == []
    assert broken_rules(PARTITION, *others, contest(Kind.ELECT, 8, 44)) == ["handed over later than over HTTP"]


def test_each_scene_has_a_name_of_its_own() -> None:
    assert len(set(map(str, SCENES))) == len(SCENES)
