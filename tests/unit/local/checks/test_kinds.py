"""Every kind of check that agents run has a runner."""

from rostra.common.model.check_kinds import CHECK_KINDS
from rostra.local.checks.kinds import RUNNERS


def test_each_kind_that_is_run_has_a_runner() -> None:
    assert set(RUNNERS) == {kind.field for kind in CHECK_KINDS if kind.is_run}
