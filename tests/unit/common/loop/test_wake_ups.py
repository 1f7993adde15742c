"""The socket by which gRPC wakes the event loop does not fill up while the turns are long."""

import sys
from pathlib import Path

import pytest

from tests.support.wake_ups import unread_wake_ups

pytestmark = pytest.mark.ci


@pytest.mark.parametrize("takes_all", [True, False])
def test_the_wake_ups_of_a_long_turn_are_gone_in_the_next(takes_all: bool, tmp_path: Path) -> None:
    """If only the second case fails, grpcio now empties the socket itself."""
    assert (unread_wake_ups(sys.executable, tmp_path, takes_all=takes_all) == 0) is takes_all
