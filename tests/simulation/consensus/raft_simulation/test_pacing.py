"""The simulation with leaders that keep back what no commit needs, as those of real servers do."""

from dataclasses import replace

import pytest
from msgspec import structs

from . import run

PROFILES = tuple(replace(each, options=structs.replace(each.options, max_delay_s=0.15)) for each in run.PROFILES)


@pytest.mark.parametrize("seed", range(len(PROFILES)))
def test_every_invariant_holds_and_the_history_is_linearizable(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(run, "PROFILES", PROFILES)
    run.run_seed(seed)
