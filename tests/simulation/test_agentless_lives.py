"""A few seeds of ``agentless_lives`` and ``agentless_delays``. tests/fuzz/test_agentless_seeds.py plays more."""

import pytest

from . import agentless_delays
from .agentless_lives import play


@pytest.mark.parametrize("seed", range(4))
def test_discovery_and_locks_agree(seed):
    play(seed=seed)


@pytest.mark.parametrize("seed", range(3))
def test_delays_fail_no_live_instance_and_save_no_dead_one(seed):
    agentless_delays.play(seed=seed)
