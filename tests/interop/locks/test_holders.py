"""No lock has two holders in a failure, and none is lost to an election or a short stall. ``-s`` prints what each program believed."""

from collections.abc import Callable
from pathlib import Path

import pytest

from tests.interop.stack.isolation import BINARIES
from tests.process.faults.subject import other_rostra
from tests.process.harness.lan import reason_against
from tests.process.harness.program import prepared_rostra

from .rules import violations
from .scenes import SCENES, Fault, Kind, Mode, Place, Scene
from .stage import play, staged

pytestmark = [pytest.mark.guard, pytest.mark.process, pytest.mark.interop("consul"), pytest.mark.timeout(600)]


@pytest.fixture(autouse=True)
def _needs_namespaces() -> None:
    if reason := reason_against():
        pytest.skip(reason)


@pytest.mark.parametrize("scene", SCENES, ids=str)
def test_a_lock_is_kept_or_passes_on_without_overlap(scene: Scene, tmp_path: Path, require: Callable[..., None]) -> None:
    require(str(BINARIES / "vault"), *(["etcd", "etcdctl"] if scene.mode is Mode.ETCD else []))
    rostra = other_rostra() or prepared_rostra()

    contests = play(scene, rostra, rostra, tmp_path)

    print("", *contests, sep="\n")
    assert list(violations(scene, contests)) == [], f"the logs are in {tmp_path}"


@pytest.mark.ci
def test_holders_at_a_partitioned_client_are_told_before_a_rival_holds(tmp_path: Path) -> None:
    """It ends as soon as the order is known."""
    scene, rostra = Scene(Fault.PARTITIONED, Place.CLIENT), other_rostra() or prepared_rostra()

    with staged(scene, rostra, rostra, tmp_path, (Kind.CONSUL_LOCK, Kind.ELECT)) as stage:
        contests = stage.watch(lambda contest: not contest.is_kept)

    assert [str(contest) for contest in contests if contest.told_s is None or contest.overlap_s] == []
