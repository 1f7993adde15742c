"""Plays every fault and every scene once, with a new seed. Other arguments go to pytest: -k MODE repeats the run of one mode."""

import argparse
import os
import random
import sys
from pathlib import Path

import pytest

COMMAND = "python -m tests.process.faults"


def main() -> int:
    parser = argparse.ArgumentParser(prog=COMMAND, description=__doc__, allow_abbrev=False)
    parser.add_argument("--seed", type=int, default=random.randrange(1, 1_000_000), help="repeats an earlier run")
    options, others = parser.parse_known_args()
    repeat = f"Seed {options.seed}. To repeat this run: {COMMAND} --seed {options.seed}"
    print(repeat, flush=True)
    # A run that is skipped would leave its faults out, so it fails.
    os.environ.update(ROSTRA_FAULTS_EVERY="1", ROSTRA_FAULTS_SEEDS=str(options.seed), REQUIRE_GUARDS="1", REQUIRE_REAL_PEERS="1")
    code = pytest.main(["-q", "-rfP", str(Path(__file__).with_name("test_faults.py")), *others])
    print(repeat)
    return code


if __name__ == "__main__":
    sys.exit(main())
