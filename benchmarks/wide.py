"""CPU time per request of every route, DNS name, gRPC method, Python call and command, beside Consul in the same run.

    python benchmarks/wide.py                                      # everything
    python benchmarks/wide.py -only 'agent/health|DNS.*query' -sizes 100 -acl off -rounds 5
    python benchmarks/wide.py -layouts five -modes polled -acl on -client -kinds http dns
    python benchmarks/wide.py -rostra OLD/bin/rostra -json before.json
    python benchmarks/wide.py -show before.json after.json

The layout "five" is the five services and `local`, each in its own process. "flood" is four connections without pause. "polled" reads
each URL every two seconds on a new connection. With ACLs, a row has an application's token unless it needs the management token.
docs/benchmarks/wide.md has the method. The exit code is 1 if a row got a wrong response.
"""

import argparse
import asyncio
import itertools
import os
import re
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Generator, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final

import machine
import msgspec
import pages
import report
import uvloop
import wide_commands
import wide_dns
import wide_grpc
import wide_http
import wide_python
import wide_report
from fleet_data import MANAGEMENT
from http_agents import Program, programs
from layout_nodes import running_node
from row_names import ONE_PROCESS, SEPARATE
from rows import CONSUL
from wide_cases import Case, Side
from wide_data import MIN_NODES, Access, Catalog, settings
from wide_measure import FLOOD, POLLED, Effort, Figures, Measured, Timer, measure_idle
from wide_report import Cell, Rest, Result, Run

PAGE: Final = Path(__file__).parents[1] / "docs/benchmarks/wide.md"
PUBLISHED_ROWS: Final = 5
LAYOUTS: Final = {"one": ONE_PROCESS, "five": SEPARATE}
CASES: Final[Sequence[Case]] = (*wide_http.CASES, *wide_dns.CASES, *wide_grpc.CASES, *wide_python.CASES, *wide_commands.CASES)
KINDS: Final = tuple(dict.fromkeys(case.kind for case in CASES))


@contextmanager
def running(options: argparse.Namespace, size: int, access: Access) -> Generator[list[Side]]:
    """Starts rostra in each layout, and Consul. The addresses depend on the process ID, so that several runs can share a machine."""
    ours, consul = programs()
    network = f"127.{32 + os.getpid() // 256 % 200}.{os.getpid() % 256}"
    command = [options.rostra] if options.rostra else ours.command
    systems = {name: Program(ours.name, command, 1 + 2 * number) for number, name in enumerate(options.layouts)}
    systems |= {} if access is Access.SECURE else {CONSUL: consul}
    is_other = bool(options.rostra) and not options.install
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack, ThreadPoolExecutor() as pool:

        def start(name: str) -> Side:
            program, own, layout = systems[name], Path(directory, name), LAYOUTS.get(name, ONE_PROCESS)
            flags, token, client = settings(access), "" if access is Access.OFF else MANAGEMENT, options.client
            if access is Access.SECURE:
                subprocess.run([*command, "init", f"-servers={network}.{program.hosts}", own], check=True, capture_output=True)
                flags, token, client = (
                    [*flags, f"-init-from={own}/cluster.json"],
                    (own / "admin.env").read_text().split("=")[1].strip(),
                    False,
                )
            node = stack.enter_context(running_node(program, layout, own, network, settings=flags, token=token, client=client))
            return Side(name, program, node, Catalog(size, options.seed, token), own, may_lack_rows=is_other and name != CONSUL)

        yield list(pool.map(start, systems))


def results(cases: Sequence[Case], measured: Measured, cell: Cell) -> Iterator[Result]:
    for case in cases:
        ours, consul = measured[case.name, cell.layout], measured.get(((case.like or case).name, CONSUL), Figures())
        ours_us, consul_us = (round(statistics.median(each.cpu_us), 1) if each.cpu_us else None for each in (ours, consul))
        error = ours.error or (consul.error and f"Consul: {consul.error}")
        client_us = round(ours.client_us) if case.kind == "python" else None
        yield Result(case.name, case.kind, cell, case.group, ours_us, consul_us, ours.response_bytes, error, client_us)


async def measure(run: Run, sides: Sequence[Side], cases: Sequence[Case], options: argparse.Namespace, size: int, access: Access) -> None:
    """Commands come last, because one of them restores a backup. They are timed once, and count in each mode."""
    await asyncio.gather(*(side.catalog.store(side.node) for side in sides))
    await measure_idle(sides)
    run.rest += [Rest(side.name, size, access, round(side.node.memory_mb(), 1)) for side in sides]
    for side in sides:
        side.node.processes[-1].get("/v1/operator/raft/configuration")  # a gateway loads such routes at their first request
    effort = Effort(options.rounds, options.seconds)
    commands, requests = ([case for case in cases if (case.kind == "command") is wanted] for wanted in (True, False))
    by_mode = {mode: await Timer(sides, mode, effort).run(requests) for mode in options.modes}
    of_commands = await Timer(sides, POLLED, effort).run_commands(commands)
    for (mode, measured), layout in itertools.product(by_mode.items(), options.layouts):
        run.results += results(cases, measured | of_commands, Cell(layout, size, access, mode))


def measure_all(options: argparse.Namespace) -> Run:
    """The rows of a secure cluster do not depend on the catalog, so they run with the first size only."""
    run, began = Run(machine.describe(os.environ["PATH"])), time.monotonic()
    if options.rostra and not options.install:
        run.about["rostra"] = options.rostra
    chosen = [case for case in CASES if case.kind in options.kinds and re.search(options.only, case.name)]
    if not chosen:
        raise SystemExit("No row matches. -list prints their names.")
    for size, access in itertools.product(options.sizes, options.acl):
        cases = [case for case in chosen if case.runs_with(access)]
        if cases and (access is not Access.SECURE or size == options.sizes[0]):
            with running(options, size, access) as sides:
                uvloop.run(measure(run, sides, cases, options, size, access))
            print(f"{time.monotonic() - began:.0f} s: {size} nodes, -acl {access}: {len(cases)} rows", file=sys.stderr, flush=True)
            if options.json:
                options.json.write_bytes(msgspec.json.encode(run))
    return run


def publish(run: Run) -> None:
    tables = {"Geometric means": wide_report.means(run), "Worst rows": wide_report.worst_rows(run, PUBLISHED_ROWS)}
    PAGE.write_text(pages.with_figures(PAGE, f"{wide_report.sections(tables)}\n{pages.measured_with([run.about])}"))


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("-only", default="", metavar="REGEX", help="only the rows whose names match")
    parser.add_argument("-kinds", nargs="+", choices=KINDS, default=KINDS)
    parser.add_argument("-layouts", nargs="+", choices=LAYOUTS, default=list(LAYOUTS))
    parser.add_argument("-modes", nargs="+", choices=(POLLED, FLOOD), default=[POLLED, FLOOD])
    parser.add_argument("-acl", nargs="+", type=Access, choices=list(Access), default=list(Access))
    parser.add_argument("-sizes", nargs="+", type=int, default=[100, 1000], metavar="NODES", help="each has five instances and ten keys")
    parser.add_argument("-seed", type=int, default=1, help="for the names")
    parser.add_argument("-client", action="store_true", help="send the requests to a client agent, and count its CPU time too")
    program = parser.add_mutually_exclusive_group()
    program.add_argument("-rostra", metavar="PATH", help="another rostra executable")
    program.add_argument("-install", action="store_true", help="install this tree first: commands start more slowly if it is editable")
    parser.add_argument("-rounds", type=int, default=3, help="samples of each row")
    parser.add_argument("-seconds", type=float, default=0.015, help="duration of a sample under a flood")
    parser.add_argument("-worst", type=int, default=10, metavar="ROWS", help="the length of each table")
    parser.add_argument("-json", type=Path, metavar="FILE", help="save the results")
    parser.add_argument("-show", nargs="+", type=Path, metavar="FILE", help="print one saved run, or compare two: before and after")
    parser.add_argument("-list", action="store_true", help="print the names of the rows")
    parser.add_argument("-publish", action="store_true", help=f"write the means and the worst rows to {PAGE.name} in the documentation")
    options = parser.parse_args()
    options.install |= options.publish
    if len(options.show or ()) > 2:
        parser.error("-show: one file or two")
    if options.rounds < 1:
        parser.error("-rounds: at least 1")
    narrowing = ("only", "kinds", "layouts", "modes", "acl", "client", "rostra")
    if options.publish and (any(getattr(options, name) != parser.get_default(name) for name in narrowing) or not machine.optimisation()):
        parser.error("-publish requires all rows and cells of this rostra, and a Python built with profile-guided optimisation")
    if min(options.sizes) < MIN_NODES:
        parser.error(f"-sizes: at least {MIN_NODES} nodes")
    return options


def main() -> int:
    options = parse_options()
    if options.list:
        print(*(case.name for case in CASES), sep="\n")
        return 0
    if options.show:
        runs = [msgspec.json.decode(path.read_bytes(), type=Run) for path in options.show]
        print(wide_report.text(runs[0], options.worst) if len(runs) == 1 else wide_report.comparison(runs[0], runs[1], options.worst))
        return 0
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the servers are stopped
    with tempfile.TemporaryDirectory() as directory:
        if options.install:
            options.rostra = str(report.install(Path(directory)))
        run = measure_all(options)
    print(wide_report.text(run, options.worst))
    if options.publish and not run.failures:
        publish(run)
    return 1 if run.failures else 0


if __name__ == "__main__":
    sys.exit(main())
