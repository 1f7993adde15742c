"""A few seeds of ``agentless_lives``. tests/fuzz/test_agentless_seeds.py plays more."""

import pytest

from .agentless_lives import play


@pytest.mark.parametrize("seed", range(4))
def test_discovery_and_locks_agree(seed):
    play(seed=seed)
