"""After each step, a failed instance leaves DNS, a revoked token stays revoked, a healthy node keeps its locks, and ``rostra status``
passes only if all that holds. ``losses`` has the only exceptions.

``ROSTRA_FAULTS_SEEDS=1,2`` runs these seeds in every layout. ``ROSTRA_SEQUENCE="client-hosts empty:gossip wait"`` plays given steps.
"""

import os
import shlex

import pytest

from ..operations.launch import MARKS, play
from .plan import LAYOUTS, generate

pytestmark = MARKS

LENGTH = 12
DEFAULT_SEEDS = {
    "server-shared": 189,
    "server-shared-full": 164,
    "server-shared-bare": 140,
    "server-hosts": 136,
    "server-hosts-full": 40,
    "server-hosts-bare": 89,
    "server-hosts-three": 28,
    "server-hosts-secure": 29,
    "server-hosts-etcd": 101,
    "client-shared": 110,
    "client-shared-bare": 26,
    "client-hosts": 121,
    "client-hosts-full": 12,
    "client-hosts-bare": 48,
}
"""Each gives a sequence with one wait. Together they have many different steps, with different processes down."""


def sequences():
    if given := os.environ.get("ROSTRA_SEQUENCE"):
        layout, *steps = given.split()
        yield pytest.param(layout, steps, id="given")
        return
    for name, layout in LAYOUTS.items():
        marks = [pytest.mark.interop("etcd")] if layout.is_on_etcd else []
        for seed in os.environ.get("ROSTRA_FAULTS_SEEDS", str(DEFAULT_SEEDS[name])).split(","):
            yield pytest.param(name, [str(step) for step in generate(int(seed), layout, LENGTH)], id=f"{name}-seed-{seed}", marks=marks)


@pytest.mark.parametrize(("layout", "steps"), list(sequences()))
def test_a_sequence(layout, steps, tmp_path):
    print(f"The logs are in {tmp_path}. To replay, or to try fewer steps:")
    print(f"ROSTRA_SEQUENCE={shlex.quote(' '.join([layout, *steps]))} pytest -s tests/process/sequences/test_sequences.py")
    play(tmp_path, layout, steps, "run", __package__)
