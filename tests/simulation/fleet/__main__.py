"""Prints the outcome of each combination of the given values. ROSTRA_FLEET_SEEDS=N runs N seeds of each. ROSTRA_FLEET_WEIGHT=1 runs one
hub for each agent; by default a large fleet has 200 hubs, each of which costs the servers as much as its share of the agents."""

import argparse
import itertools
from dataclasses import astuple

from .rules import WITHOUT
from .scenarios import FAULTS, Scenario, seeds, simulate

COLUMNS = {
    "reads failed": ".1%", "read s": ".1f", "first read s": ".1f", "writes failed": ".0%", "write s": ".1f", "settled s": ".1f",
    "elections": "d", "left well": "d", "openings": "d", "active sees s": ".1f", "idle sees s": ".1f",
}  # fmt: skip
"""Title and format of each field of ``Outcome``."""


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.simulation.fleet", description=__doc__)
    parser.add_argument("--agents", nargs="+", type=int, default=[50, 900, 5000])
    parser.add_argument("--fault", nargs="+", choices=FAULTS, default=FAULTS)
    parser.add_argument("--victim", nargs="+", choices=["follower", "leader"], default=["follower", "leader"])
    parser.add_argument("--slowness", nargs="+", type=int, default=[1, 2, 3])
    parser.add_argument("--move-cost", nargs="+", type=float, default=[1.0])
    parser.add_argument("--without", nargs="+", choices=WITHOUT, default=[""], help="switches off this rule")
    chosen = parser.parse_args()
    print(f"{'scenario':56}", *COLUMNS, sep="  ")
    for values in itertools.product(chosen.agents, chosen.fault, chosen.victim, chosen.slowness, chosen.move_cost, seeds(), chosen.without):
        scenario = Scenario(*values)
        if scenario.fault not in ("start", "majority", "restore") or scenario.victim == chosen.victim[0]:
            cells = (
                f"{value:{len(title)}{form}}" for (title, form), value in zip(COLUMNS.items(), astuple(simulate(scenario)), strict=True)
            )
            print(f"{scenario!s:56}", *cells, sep="  ", flush=True)


if __name__ == "__main__":
    main()
