"""Runs the failure matrix, and prints a line for each cell. Needs root, haproxy, dnsmasq and iptables."""

import argparse
import random
import re
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from .cells import all_cells, shuffled
from .layout import Layout
from .traffic import Traffic
from .trial import Trial

UNSHARE = ["setpriv", "--pdeathsig=KILL", "unshare", "--net", "--mount", "--pid", "--mount-proc", "--kill-child"]
"""Nothing that a job starts or mounts outlives it."""


def parse():
    parser = argparse.ArgumentParser(prog=f"python -m {__package__}", description=__doc__, allow_abbrev=False)
    parser.add_argument("pattern", nargs="?", default="", help="a regular expression that selects cells")
    parser.add_argument("--list", action="store_true", help="only print the cells")
    parser.add_argument("--seed", type=int, default=1, help="decides the order of the cells, and the victims")
    parser.add_argument("--jobs", type=int, default=1, help="the number of clusters that share the cells")
    parser.add_argument("--slack", type=float, default=1.0, help="a factor for all time limits, for a busy machine")
    parser.add_argument("--logs", type=Path, help="the directory for logs and data; by default a new one")
    parser.add_argument("--job", type=int, help=argparse.SUPPRESS)
    return parser.parse_args()


def run_cells(cells, options):
    """Yields the results. A cluster that does not heal is replaced, so that one cell does not fail the others."""
    subprocess.run("ip link set lo up && mkdir -p /run/netns && mount -t tmpfs tmpfs /run/netns", shell=True, check=True)
    while cells:
        directory = Path(tempfile.mkdtemp(prefix=f"{options.job}-", dir=options.logs))
        with Layout(directory).running() as layout, Traffic(layout, options.slack).running() as traffic:
            trial = Trial(layout, traffic, options.slack)
            assert not (problem := trial.await_health()), problem
            while cells:
                cell, started = cells.pop(0), time.strftime("%T")
                result = trial.run(cell, random.Random(f"{options.seed} {cell}"))
                report(result, f"{result.victim} at {started}, logs in {directory}")
                yield result
                if not result.is_healed or traffic.violations:
                    break


def report(result, location):
    named = "-" if result.named_s is None else f"{result.named_s:.0f}"
    figures = f"outage {result.outage_s:4.1f} s  at repair {result.repair_outage_s:4.1f} s  named {named:>2} s"
    lines = [f"{'FAILED' if result.problems else 'passed'}  {result.cell:<58} {figures}"]
    if result.status:
        lines.append(f"status: {result.status}")
    if result.problems:
        lines += [*result.problems, location]
    print("\n        ".join(lines), flush=True)


def main():
    options = parse()
    cells = [cell for cell in all_cells() if re.search(options.pattern, str(cell))]
    if not cells:
        return f"no cell matches {options.pattern!r}"
    if options.list:
        print(*cells, sep="\n")
        return 0
    if options.job is not None:
        results = list(run_cells(shuffled(cells, options.seed)[options.job :: options.jobs], options))
        return int(any(result.problems for result in results))
    logs = options.logs or Path(tempfile.mkdtemp(prefix="matrix-"))
    logs.mkdir(parents=True, exist_ok=True)
    print(f"{len(cells)} cells, seed {options.seed}, logs in {logs}", flush=True)
    command = [*UNSHARE, sys.executable, "-m", __package__, *sys.argv[1:], f"--logs={logs.resolve()}"]
    jobs = [subprocess.Popen([*command, f"--job={number}"]) for number in range(options.jobs)]
    return max(abs(job.wait()) for job in jobs)


if __name__ == "__main__":
    sys.exit(main())
