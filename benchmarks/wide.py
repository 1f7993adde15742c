"""CPU time per request of every route, DNS name, gRPC method, Python call and command, beside Consul in the same run.

    python benchmarks/wide.py                                      # everything
    python benchmarks/wide.py -only 'agent/health|DNS.*query' -sizes 100 -acl off -rounds 5
    python benchmarks/wide.py -layouts five -modes polled -acl on -client -kinds http dns
    python benchmarks/wide.py -rostra OLD/bin/rostra -json before.json

The layout "five" is the five services and `local`, each in its own process. "flood" is four connections without pause. "polled" reads
each URL every two seconds on a new connection. With ACLs, a row has an application's token unless it needs the management token.
"""

import argparse
import asyncio
import itertools
import os
import re
import signal
import statistics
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
import uvloop
import wide_dns
import wide_http
import wide_report
from fleet_data import MANAGEMENT
from http_agents import Program, programs
from layout_nodes import running_node
from row_names import ONE_PROCESS, SEPARATE
from rows import CONSUL
from wide_cases import Case, Side
from wide_data import MIN_NODES, Catalog, settings
from wide_measure import FLOOD, POLLED, Effort, Figures, Measured, Timer, measure_idle
from wide_report import Cell, Rest, Result, Run

LAYOUTS: Final = {"one": ONE_PROCESS, "five": SEPARATE}
CASES: Final[Sequence[Case]] = (*wide_http.CASES, *wide_dns.CASES)
KINDS: Final = tuple(dict.fromkeys(case.kind for case in CASES))


@contextmanager
def running(options: argparse.Namespace, size: int, *, acl: bool) -> Generator[list[Side]]:
    """Starts rostra in each layout, and last Consul. The addresses depend on the process ID, so that several runs can share a machine."""
    ours, consul = programs()
    network = f"127.{32 + os.getpid() // 256 % 200}.{os.getpid() % 256}"
    command = [options.rostra] if options.rostra else ours.command
    systems = {name: Program(ours.name, command, 1 + 2 * number) for number, name in enumerate(options.layouts)} | {CONSUL: consul}
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack, ThreadPoolExecutor() as pool:

        def start(name: str) -> Side:
            program, own, layout = systems[name], Path(directory, name), LAYOUTS.get(name, ONE_PROCESS)
            token = MANAGEMENT if acl else ""
            node = running_node(program, layout, own, network, settings=settings(acl=acl), token=token, client=options.client)
            return Side(name, program, stack.enter_context(node), Catalog(size, options.seed, acl=acl), own)

        yield list(pool.map(start, systems))


def results(cases: Sequence[Case], measured: Measured, cell: Cell) -> Iterator[Result]:
    for case in cases:
        ours, consul = measured[case.name, cell.layout], measured.get(((case.like or case).name, CONSUL), Figures())
        ours_us, consul_us = (round(statistics.median(each.cpu_us), 1) if each.cpu_us else None for each in (ours, consul))
        error = ours.error or (consul.error and f"Consul: {consul.error}")
        yield Result(case.name, case.kind, cell, case.group, ours_us, consul_us, ours.response_bytes, error)


async def measure(run: Run, sides: Sequence[Side], options: argparse.Namespace, size: int, *, acl: bool) -> None:
    await asyncio.gather(*(side.catalog.store(side.node) for side in sides))
    await measure_idle(sides)
    run.rest += [Rest(side.name, size, acl, round(side.node.memory_mb(), 1)) for side in sides]
    cases = [case for case in CASES if case.kind in options.kinds and re.search(options.only, case.name) and (acl or not case.needs_acl)]
    for mode in options.modes:
        began = time.monotonic()
        measured = await Timer(sides, mode, Effort(options.rounds, options.seconds)).run(cases)
        for layout in options.layouts:
            run.results += results(cases, measured, Cell(layout, size, acl, mode))
        print(f"{size} nodes, ACLs {'on' if acl else 'off'}, {mode}: {time.monotonic() - began:.0f} s", file=sys.stderr, flush=True)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("-only", default="", metavar="REGEX", help="only the rows whose names match")
    parser.add_argument("-kinds", nargs="+", choices=KINDS, default=KINDS)
    parser.add_argument("-layouts", nargs="+", choices=LAYOUTS, default=list(LAYOUTS))
    parser.add_argument("-modes", nargs="+", choices=(POLLED, FLOOD), default=[POLLED, FLOOD])
    parser.add_argument("-acl", nargs="+", choices=("off", "on"), default=["off", "on"])
    parser.add_argument("-sizes", nargs="+", type=int, default=[100, 1000], metavar="NODES", help="each has five instances and ten keys")
    parser.add_argument("-seed", type=int, default=1, help="for the names")
    parser.add_argument("-client", action="store_true", help="send the requests to a client agent, and count its CPU time too")
    parser.add_argument("-rostra", metavar="PATH", help="another rostra executable")
    parser.add_argument("-rounds", type=int, default=3, help="samples of each row")
    parser.add_argument("-seconds", type=float, default=0.015, help="duration of a sample under a flood")
    parser.add_argument("-worst", type=int, default=30, metavar="ROWS", help="the length of each table")
    parser.add_argument("-json", type=Path, metavar="FILE", help="save the results")
    options = parser.parse_args()
    if min(options.sizes) < MIN_NODES:
        parser.error(f"-sizes: at least {MIN_NODES} nodes")
    return options


def main() -> int:
    options = parse_options()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the servers are stopped
    run = Run(machine.describe(os.environ["PATH"]))
    for size, acl in itertools.product(options.sizes, (word == "on" for word in options.acl)):
        with running(options, size, acl=acl) as sides:
            uvloop.run(measure(run, sides, options, size, acl=acl))
        if options.json:
            options.json.write_bytes(msgspec.json.encode(run))
    print(wide_report.text(run, options.worst))
    return 1 if run.failures else 0


if __name__ == "__main__":
    sys.exit(main())
