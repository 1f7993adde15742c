"""Compares rostra with the Consul on PATH, without and with access control, and writes the pages. It takes about ten minutes.

It installs this tree into a new environment first, as the README tells a user to. The files are written again after each row, so a run that
is stopped keeps what it has. A row that fails is named, and the others go on.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
import traceback
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Final

import fleet
import fleet_agent
import fleet_data
import machine
import pages
import uvloop
from fleet_cluster import running_fleet
from http_agents import Program, programs
from rows import Row
from targets import GUARDED, OPEN, TARGETS

ROOT: Final = Path(__file__).parents[1]
ROW_S: Final = 120.0
"""A row that takes longer has failed."""
REST_S: Final = 15.0
SETTINGS: Final = {"off": [OPEN], "on": [GUARDED], "both": [OPEN, GUARDED]}


@dataclass(frozen=True)
class Run:
    """What was asked for, and what was found so far."""

    options: argparse.Namespace
    report: pages.Report
    began: float
    stolen_before_s: float = field(default_factory=machine.stolen_s)

    def save(self) -> None:
        share = (machine.stolen_s() - self.stolen_before_s) / (time.monotonic() - self.began)
        self.report.about["time that the host gave to other machines"] = f"{100 * share:.0f} %"
        write(self.report, ROOT if self.options.publish else self.options.out)

    def say(self, text: str) -> None:
        print(f"{time.monotonic() - self.began:4.0f} s  {text}", flush=True)

    @contextmanager
    def attempt(self, what: str) -> Iterator[None]:
        """Notes a failure of the block, and goes on."""
        try:
            yield
        except Exception as error:
            traceback.print_exc()
            self.say(f"FAILED: {what}")
            self.report.problems[what] = type(error).__name__
            self.save()

    def measure(self, setting: str, chosen: Sequence[Program], folder: Path) -> None:
        """Starts and fills a fleet of each program, and takes all rows."""
        with self.attempt(setting), ExitStack() as stack:

            def start(program: Program) -> fleet.Side:
                running = running_fleet(program, folder / program.name, self.options.network, access=setting == GUARDED)
                return fleet.Side(stack.enter_context(running))

            self.say(f"{setting}: storing the data")
            with ThreadPoolExecutor() as pool:
                sides = list(pool.map(start, chosen))
            uvloop.run(_prepare(sides))
            self.report.problems.pop(setting, None)
            for name, unit, take in self.rows(setting, sides, stack):
                if re.search(self.options.only, name):
                    with self.attempt(f"{name}, {setting}"):
                        self._keep(setting, name, unit, take())

    def rows(
        self, setting: str, sides: Sequence[fleet.Side], stack: ExitStack
    ) -> Iterator[tuple[str, str, Callable[[], fleet_agent.Samples]]]:
        """The name, the unit and the measurement of each row. Warm rows without a target come last, for a run that is stopped early."""

        def compare(case: fleet.Case) -> fleet_agent.Samples:
            return uvloop.run(asyncio.wait_for(fleet.compare(case, sides, self.options.seconds), ROW_S))

        first = [case for case in fleet.CASES if case.name in TARGETS[setting] or isinstance(case, fleet.Cold | fleet.EarlyDns)]
        last = [case for case in (*fleet.CASES, *(fleet.MORE if self.options.more else ())) if case not in first]
        yield from ((case.name, case.unit, partial(compare, case)) for case in first)
        fleets = [side.fleet for side in sides]
        clients = fleet_agent.Clients(fleets, stack, 1.0 if self.options.tiny else REST_S)
        yield "client agent: processor time at rest", "ms a second", clients.rest_ms
        yield "client agent: memory", "MB", clients.memory_mb
        yield "the command `members`", "ms", clients.members_ms
        yield "the command `kv get`", "ms", clients.kv_get_ms
        yield "client agent: processor time until its first answer", "ms", partial(fleet_agent.first_answer_ms, fleets)
        yield from ((case.name, case.unit, partial(compare, case)) for case in last)

    def _keep(self, setting: str, name: str, unit: str, samples: fleet_agent.Samples) -> None:
        ours, peers = ([round(value, 2) for value in own] for own in samples)
        row = Row(name=name, unit=unit, ours=ours, peers=peers, more_is_better=unit == "requests/s", wanted=TARGETS[setting].get(name))
        if row.ratio is None:
            raise ValueError(f"a median is not above zero: {samples}")
        self.report.add(setting, row)
        self.save()
        missed = f"target {row.wanted}" if row.is_reached is False else ""
        self.say(f"{name:52} {row.value:8.1f} {row.peer_value:8.1f} {unit:11} {row.ratio:6.2f}  {missed}")


async def _prepare(sides: Sequence[fleet.Side]) -> None:
    await asyncio.wait_for(asyncio.gather(*map(fleet.prepare, sides)), ROW_S)


def install(folder: Path) -> Path:
    """Installs the wheel with its requirements and their bytecode, for this Python, and returns the command.

    An editable install starts more slowly: it searches three folders for each module, and runs the ``.pth`` files of the tools.
    """
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", folder], check=True)
    pip = [sys.executable, "-m", "pip", "--python", str(folder / "bin/python")]
    done = subprocess.run([*pip, "install", "--quiet", "--compile", str(ROOT)], capture_output=True, text=True, check=False)
    if done.returncode:
        raise SystemExit(f"{done.stderr}pip could not install rostra. It needs a package index, and must have version 22.3 or later.")
    return folder / "bin/rostra"


def write(report: pages.Report, folder: Path) -> None:
    for name, text in pages.files(report, ROOT).items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        partly = (folder / name).with_suffix(".new")
        partly.write_text(text)
        partly.replace(folder / name)


def first_report(options: argparse.Namespace, about: dict[str, str]) -> pages.Report:
    """An empty report, or the published one if only some rows are measured again. Refuses what must not be published."""
    if not options.publish:
        return pages.Report(about)
    if options.tiny:
        raise SystemExit("-tiny only tries the benchmark: its figures cannot be published.")
    if not machine.optimisation():
        raise SystemExit(
            f"Not publishing: {sys.executable} was built without profile-guided optimisation, and is slower than the Python that users "
            "have. Make the environment with the Python of Debian, Ubuntu, conda-forge or uv, or one built with --enable-optimizations."
        )
    if not options.only and options.access == "both":
        return pages.Report(about)
    report = pages.read(ROOT)
    if other := [what for what in ("machine", "Python", "rostra", "Consul") if report.about.get(what) != about[what]]:
        raise SystemExit(f"Not publishing single rows: the published ones differ in {', '.join(other)}. Measure all of them.")
    return report


def parse(words: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-publish", action="store_true", help=f"write README.md and {pages.FOLDER}, not copies of them in -out")
    parser.add_argument("-out", type=Path, default=ROOT / "benchmarks/results", metavar="FOLDER")
    parser.add_argument("-only", default="", metavar="PATTERN", help="a regular expression for the rows; -publish keeps the others")
    parser.add_argument("-access", choices=SETTINGS, default="both", help="access control; -publish keeps the rows of the other setting")
    parser.add_argument("-more", action="store_true", help="also the processor time of further kinds of requests")
    parser.add_argument("-seconds", type=float, default=1.0, help="of each warm round")
    parser.add_argument("-tiny", action="store_true", help="a trial with a tenth of the data")
    parser.add_argument("-network", default="127.31.0", help="the first three bytes of the agents' addresses")
    parser.add_argument("-render", action="store_true", help="measure nothing: write the published pages again from their samples")
    return parser.parse_args(words)


def main() -> int:
    options = parse(sys.argv[1:])
    if options.render:
        write(pages.read(ROOT), ROOT)
        return 0
    ours, consul = programs()
    run = Run(options, first_report(options, machine.describe(os.environ["PATH"])), time.monotonic())
    run.say(f"Python {run.report.about['Python']}; installing rostra")
    if options.tiny:
        fleet_data.shrink()
    for name in [name for name in os.environ if name.startswith(("PYTHON", "CONSUL_", "ROSTRA_"))]:
        del os.environ[name]  # they would change what the agents and commands do
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the agents are stopped
    with tempfile.TemporaryDirectory() as folder:
        ours = replace(ours, command=[str(install(Path(folder, "environment")))])
        for number, setting in enumerate(SETTINGS[options.access]):
            run.measure(setting, (ours, consul), Path(folder, str(number)))
    print(f"\n{pages.headlines(run.report)}\n{pages.summary(run.report)}")
    for what, error in run.report.problems.items():
        print(f"FAILED: {what}: {error}")
    return 1 if run.report.problems else 0


if __name__ == "__main__":
    sys.exit(main())
