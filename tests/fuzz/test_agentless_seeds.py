"""Many seeds of the model of agentless applications. ``ROSTRA_LIVES`` sets their number."""

import os

import pytest

from tests.simulation import agentless_delays
from tests.simulation.agentless_lives import play


@pytest.mark.parametrize("seed", range(int(os.environ.get("ROSTRA_LIVES", "60"))))
def test_discovery_and_locks_agree(seed):
    play(seed=seed)


@pytest.mark.parametrize("seed", range(int(os.environ.get("ROSTRA_LIVES", "60"))))
def test_delays_fail_no_live_instance_and_save_no_dead_one(seed):
    agentless_delays.play(seed=seed)
