"""The rule by which ``benchmarks/soak.py`` calls a process flat."""

import runpy
from pathlib import Path

import pytest

SOAK = runpy.run_path(str(Path(__file__).parents[2] / "benchmarks" / "soak.py"))
Usage, is_flat = SOAK["Usage"], SOAK["is_flat"]


def test_filling_in_the_first_half_and_short_peaks_are_flat() -> None:
    assert is_flat([Usage(60 + min(at, 45) + 30 * (at % 10 == 9), 50 + 40 * (at == 89), 12) for at in range(90)])


@pytest.mark.parametrize("step", [Usage(0.2, 0, 0), Usage(0, 0.2, 0), Usage(0, 0, 0.2)])
def test_steady_growth_of_any_kind_is_not(step: Usage) -> None:
    assert not is_flat([Usage(*(50 + at * each for each in step)) for at in range(90)])
