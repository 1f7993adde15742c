"""An upgrade, from the last version to this one and from this one to itself: three servers replaced under load."""

from pathlib import Path

import pytest

from ..harness.program import prepared_rostra
from .previous import LAST, NoHistory, commit_of, prepared_version
from .rolling import Writers, restart_all

pytestmark = [pytest.mark.ci, pytest.mark.process]


def test_three_servers_are_replaced_without_a_failed_write(tmp_path: Path) -> None:
    _assert_unharmed(restart_all(tmp_path, prepared_rostra(), prepared_rostra()))


def test_the_last_version_is_replaced_by_this_one_without_a_failed_write(tmp_path: Path) -> None:
    try:
        version = commit_of(LAST)
    except NoHistory as error:
        pytest.skip(str(error))
    old = prepared_version(version)
    print(f"from {version}:", old.run(tmp_path, "version").stdout)
    _assert_unharmed(restart_all(tmp_path, old, prepared_rostra()))


def _assert_unharmed(load: Writers) -> None:
    assert load.failed == []
    assert len(load.acknowledged) > 20
    assert load.handed_over
