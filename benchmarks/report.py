"""Compares rostra with the Consul and etcd on PATH, and generates the benchmark pages.

The source tree is first installed into a new virtual environment. Results are saved after each row, so an interrupted run keeps them.
If a row fails, it is reported and the run continues.
"""

import argparse
import asyncio
import os
import re
import resource
import signal
import subprocess
import sys
import tempfile
import time
import traceback
from collections.abc import Callable, Coroutine, Generator, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any, Final

import etcd
import etcd_kv
import fleet
import fleet_agent
import fleet_data
import fleet_delays
import fleet_lists
import grpc_calls
import grpc_cluster
import grpc_lists
import grpc_load
import grpc_watches
import layouts
import machine
import msgspec
import node_names
import pages
import uvloop
from fleet_cluster import COMMANDS, Stages, running_fleet
from grpc_load import Benchmark
from http_agents import Program, programs
from large import Large
from layout_nodes import running_node
from row_names import ETCD, FAILURE_COUNTS, GRPC, GUARDED, GUARDED_ROWS, LARGE, LAYOUTS, LONGEST_TURN, OPEN, PARTS
from rows import CONSUL, Row, cost_row

ROOT: Final = Path(__file__).parents[1]
ROW_S: Final = 180.0
"""A row that takes longer has failed."""
REST_S: Final = 10.0
ALSO_GUARDED: Final = re.compile(r"^first DNS|^first list|^KV (reads|writes), warm|memory")
"""Groups of rows that the part with ACLs has too."""
ONLY_GUARDED: Final = re.compile(r"^first list, .*, via client")
"""Slow rows, which the other part leaves out."""


@dataclass(frozen=True)
class Run:
    """The measurement of the part ``name``. It adds to ``report``, and writes the files after each row."""

    options: argparse.Namespace
    report: pages.Report
    name: str
    began: float = field(default_factory=time.monotonic)
    stolen_before_s: float = field(default_factory=machine.stolen_s)

    @property
    def part(self) -> pages.Part:
        return self.report[self.name]

    def save(self) -> None:
        share = (machine.stolen_s() - self.stolen_before_s) / (time.monotonic() - self.began)
        self.part.about["CPU steal time"] = f"{100 * share:.0f} %"
        write(self.report, ROOT if self.options.publish else self.options.out)

    def say(self, text: str) -> None:
        print(f"{time.monotonic() - self.began:4.0f} s  {text}", flush=True)

    @contextmanager
    def attempt(self, what: str) -> Generator[None]:
        """Notes a failure of the block, and goes on."""
        self.part.problems.pop(what, None)
        try:
            yield
        except Exception as error:
            traceback.print_exc()
            self.say(f"FAILED: {what}")
            self.part.problems[what] = type(error).__name__
            self.save()

    def failures(self) -> list[str]:
        """Returns what failed, and the rows that counted failures."""
        return [*self.part.problems, *(row.name for row in self.part.rows if row.name in FAILURE_COUNTS and row.value)]

    def measure(self, chosen: Sequence[Program], directory: Path) -> None:
        self.say(f"{self.name}: storing the data")
        with self.attempt("cluster setup"), ExitStack() as stack:
            special = {LARGE: self._measure_large, GRPC: self._measure_grpc, ETCD: self._measure_etcd, LAYOUTS: self._measure_layouts}
            special.get(self.name, self._measure_fleets)(chosen, directory, stack)

    def _measure_layouts(self, chosen: Sequence[Program], directory: Path, stack: ExitStack) -> None:
        """``-only`` selects layouts."""
        rounds, idle_s = (1, 1.0) if self.options.tiny else (layouts.ROUNDS, layouts.IDLE_S)
        for number, layout in enumerate(filter(partial(re.search, self.options.only), COMMANDS)):
            with self.attempt(layout), ExitStack() as running, ThreadPoolExecutor() as pool:
                starts = [running_node(each, layout, directory / f"{each.name}{number}", self.options.network) for each in chosen]
                nodes = list(pool.map(running.enter_context, starts))
                rows = _run(layouts.at_rest, layout, nodes, idle_s)
                for node in nodes:
                    _run(layouts.fill, node)
                for case in layouts.CASES:
                    rows += _run(layouts.compare, layout, case, nodes, rounds)
                for row in rows:
                    self.keep(row)

    def _measure_large(self, chosen: Sequence[Program], directory: Path, stack: ExitStack) -> None:
        large = Large(chosen, directory, self.options.network, self.options.scale, stack)
        directory.mkdir()
        large.fill(self.options.file or directory / "large.snap")
        for name, step in large.steps().items():
            if re.search(self.options.only, name):
                with self.attempt(name):
                    for row in step():
                        self.keep(row)

    def _start(self, chosen: Sequence[Program], directory: Path, stack: ExitStack, stages: Stages) -> list[fleet.Side]:
        def start(program: Program) -> fleet.Side:
            running = running_fleet(program, directory / program.name, self.options.network, stages, access=self.name != OPEN)
            return fleet.Side(stack.enter_context(running))

        with ThreadPoolExecutor() as pool:
            return list(pool.map(start, chosen))

    def _measure_grpc(self, chosen: Sequence[Program], directory: Path, stack: ExitStack) -> None:
        sides = self._start(chosen, directory, stack, grpc_cluster.stages)
        _run(_for_each, fleet.wait_until_idle, sides)
        self._run_benchmarks(self.grpc_benchmarks(sides))
        self._note_followers(sides)

    def grpc_benchmarks(self, sides: Sequence[fleet.Side]) -> Iterator[Benchmark]:
        """Node lookups precede the lists, which fill the servers' caches. Registrations come last, because they enlarge the agent."""
        yield from node_names.benchmarks(sides)
        yield from grpc_lists.benchmarks(sides)
        yield from grpc_watches.benchmarks(sides, is_trial=self.options.tiny)
        yield from grpc_calls.benchmarks(sides)

    def _measure_etcd(self, chosen: Sequence[Program], directory: Path, stack: ExitStack) -> None:
        self.part.about["etcd"] = machine.etcd_version(os.environ["PATH"])
        (ours,) = self._start(chosen[:1], directory, stack, etcd_kv.stages)
        files = ("consul-agent-ca.pem", "dc1-server-consul-0.pem", "dc1-server-consul-0-key.pem")
        servers = etcd.Etcd(directory, fleet.SERVERS, etcd.TlsFiles(*(ours.fleet.directory / name for name in files)))
        stack.callback(servers.stop)
        theirs = etcd_kv.EtcdStore(servers)
        _run(theirs.fill)
        _run(fleet.wait_until_idle, ours)
        self._run_benchmarks(etcd_kv.benchmarks([etcd_kv.RostraStore(ours), theirs]))

    def _run_benchmarks(self, benchmarks: Iterator[Benchmark]) -> None:
        for benchmark in benchmarks:
            for name, unit, take in _shared(benchmark.units, partial(_run, benchmark.measure)):
                if re.search(self.options.only, name):
                    self._measure_row(name, unit, take, benchmark.baseline)

    def _measure_fleets(self, chosen: Sequence[Program], directory: Path, stack: ExitStack) -> None:
        sides = self._start(chosen, directory, stack, fleet_data.stages)
        _run(_for_each, fleet.prepare, sides)
        clients = fleet_agent.Clients([side.fleet for side in sides], stack, 1.0 if self.options.tiny else REST_S)
        clients.start()
        for name, unit, take in self.rows(sides, clients, stack):
            if self.is_chosen(name):
                self._measure_row(name, unit, take, CONSUL)
        self._note_followers(sides)

    def _measure_row(self, name: str, unit: str, take: Callable[[], fleet_agent.Samples], baseline: str) -> None:
        with self.attempt(name):
            ours, peers = take()
            row = Row(name=name, unit=unit, ours=ours, peers=peers, peer=baseline, more_is_better=unit == "requests/s")
            if baseline and row.ratio is None:
                raise ValueError(f"a median is not above zero: {row}")
            self.keep(row)

    def _note_followers(self, sides: Sequence[fleet.Side]) -> None:
        self.part.about["rows where Consul's client used a follower"] = str(sum(side.rows_at_follower for side in sides))
        self.save()

    def is_chosen(self, name: str) -> bool:
        """Many rows are in one part only, unless they are asked for."""
        if self.options.only:
            return bool(re.search(self.options.only, name))
        if self.options.more or name in GUARDED_ROWS:
            return True
        return bool(ALSO_GUARDED.search(name)) if self.name == GUARDED else not ONLY_GUARDED.search(name)

    def rows(
        self, sides: Sequence[fleet.Side], clients: fleet_agent.Clients, stack: ExitStack
    ) -> Iterator[tuple[str, str, Callable[[], fleet_agent.Samples]]]:
        """The name, the unit and the measurement of each row. Whole lists come last: a view of one would make later writes cost more."""
        seconds, fleets = self.options.seconds, [side.fleet for side in sides]
        for case in (*fleet.CASES, *(fleet.MORE if self.options.more else ())):
            yield case.name, case.unit, partial(_run, fleet.compare, case, sides, seconds)
        yield "server: anonymous memory", "MB", lambda: [each.memory_mb()[: fleet.SERVERS] for each in fleets]
        yield "client agent: idle CPU time", "ms/s", clients.rest_ms
        yield "client agent: anonymous memory", "MB", clients.memory_mb
        yield "`members` command", "ms", clients.members_ms
        yield "`kv get` command", "ms", clients.kv_get_ms
        yield "check failure until DNS update", "ms", lambda: _run(fleet_delays.failure_to_dns_ms, sides, clients.running())
        yield from _shared(fleet_delays.FIXED_RATE_ROWS, partial(_run, fleet_delays.at_fixed_rate, sides, 3 * seconds))
        for query, title in (("", "1,000 watchers"), ("cached&", "1,000 watchers, `?cached`")):
            names = {f"{title}: CPU time": "ms", f"{title}: delivery time": "ms"}
            yield from _shared(names, partial(_run, fleet_delays.one_change, sides, query))
        yield "client agent: startup CPU time", "ms", partial(fleet_agent.first_answer_ms, fleets)
        lists = fleet_lists.FirstLists(sides, stack)
        for target, measure in (("server", lists.at_servers), ("via client", lists.through_clients)):
            for title, reads in fleet_lists.lists().items():
                yield f"first list, {title}, {target}", "ms", partial(_run, measure, reads)

    def keep(self, row: Row) -> None:
        ours, peers = ([round(float(value), 2) for value in own] for own in (row.ours, row.peers))
        turn_ms = row.turn_ms and round(row.turn_ms, 1)
        row = msgspec.structs.replace(row, ours=ours, peers=peers, turn_ms=turn_ms)
        self.part.add(row)
        if turns_ms := [each.turn_ms for each in self.part.rows if each.turn_ms]:
            self.part.add(cost_row(LONGEST_TURN, "ms", [max(turns_ms)]))
        self.save()
        self.say("  ".join(filter(None, pages.cells(row))))


def _run(measure: Callable[..., Coroutine[Any, Any, Any]], *arguments: object) -> Any:
    return uvloop.run(asyncio.wait_for(measure(*arguments), ROW_S))


def _shared(
    units: dict[str, str], measure: Callable[[], Sequence[fleet_agent.Samples]]
) -> Iterator[tuple[str, str, Callable[[], fleet_agent.Samples]]]:
    """Rows from one measurement, which returns their samples in the order of ``units``."""
    outcome: Future[Sequence[fleet_agent.Samples]] = Future()

    def samples(number: int) -> fleet_agent.Samples:
        if not outcome.done():
            try:
                outcome.set_result(measure())
            except Exception as error:  # the other rows fail at once
                outcome.set_exception(error)
        return outcome.result()[number]

    for number, (name, unit) in enumerate(units.items()):
        yield name, unit, partial(samples, number)


async def _for_each(step: Callable[[fleet.Side], Coroutine[Any, Any, None]], sides: Sequence[fleet.Side]) -> None:
    await asyncio.gather(*map(step, sides))


def install(directory: Path) -> Path:
    """Installs the wheel with its requirements and their bytecode, for this Python, and returns the command.

    An editable install starts more slowly: it searches three directories for each module, and runs the ``.pth`` files of the tools.
    """
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", directory], check=True)
    pip = [sys.executable, "-m", "pip", "--python", str(directory / "bin/python")]
    done = subprocess.run([*pip, "install", "--quiet", "--compile", str(ROOT)], capture_output=True, text=True, check=False)
    if done.returncode:
        raise SystemExit(f"{done.stderr}pip could not install rostra. It needs a package index, and must have version 22.3 or later.")
    return directory / "bin/rostra"


def write(report: pages.Report, directory: Path) -> None:
    for name, text in pages.files(report, ROOT).items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        partly = (directory / name).with_suffix(".new")
        partly.write_text(text)
        partly.replace(directory / name)


def first_report(options: argparse.Namespace, about: dict[str, str]) -> pages.Report:
    """An empty report, or the published one, whose other parts stay. Refuses what must not be published."""
    if not options.publish:
        return {name: pages.Part() for name in PARTS.values()}
    if options.tiny or options.scale != 1 or options.editable:
        raise SystemExit("-tiny, -scale and -editable are for trial runs: their results cannot be published.")
    if not machine.optimisation():
        raise SystemExit(
            f"Not publishing: {sys.executable} was built without profile-guided optimisation, and is slower than the Python that users "
            "have. Make the environment with the Python of Debian, Ubuntu, conda-forge or uv, or one built with --enable-optimizations."
        )
    report = pages.read(ROOT)
    for part in [report[PARTS[word]] for word in options.parts] if options.only else []:
        if other := [what for what in ("machine", "Python", "rostra", "Consul") if part.about.get(what) != about[what]]:
            raise SystemExit(f"Not publishing single rows: the published ones differ in {', '.join(other)}. Measure all of them.")
    return report


def parse(words: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-publish", action="store_true", help=f"write README.md and {pages.DIRECTORY}, not copies of them in -out")
    parser.add_argument("-out", type=Path, default=ROOT / "benchmarks/results", metavar="DIRECTORY")
    parser.add_argument("-only", default="", metavar="PATTERN", help="run only the rows, layouts, or steps of the large part, that match")
    parser.add_argument("-parts", nargs="+", choices=PARTS, default=list(PARTS), help="run only these parts; -publish keeps the others")
    parser.add_argument("-more", action="store_true", help="add more request types, and run all HTTP and DNS rows with ACLs too")
    parser.add_argument("-seconds", type=float, default=0.15, help="duration of samples that have no fixed request count")
    parser.add_argument("-tiny", action="store_true", help="trial run with less data, in all parts except large")
    parser.add_argument("-scale", type=float, default=1.0, metavar="FACTOR", help="trial run of the large part with this share of the data")
    parser.add_argument("-file", type=Path, help="cache the large data set in this file, for later runs at the same scale")
    parser.add_argument("-editable", action="store_true", help="trial run with this environment's rostra, without installing")
    parser.add_argument("-network", default="127.31.0", help="the first three bytes of the agents' addresses")
    parser.add_argument("-render", action="store_true", help="regenerate the published pages from the stored samples")
    return parser.parse_args(words)


def main() -> int:
    options = parse(sys.argv[1:])
    if options.render:
        write(pages.read(ROOT), ROOT)
        return 0
    ours, consul = programs()
    if "etcd" in options.parts and not etcd.Etcd.is_here():
        raise SystemExit("etcd is not on PATH. Install it, or select other parts with -parts.")
    report, failures = first_report(options, machine.describe(os.environ["PATH"])), list[str]()
    if options.tiny:
        fleet_data.shrink()
        grpc_load.shrink()
    for name in [name for name in os.environ if name.startswith(("PYTHON", "CONSUL_", "ROSTRA_"))]:
        del os.environ[name]  # they would change what the agents and commands do
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)  # for the watchers
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the agents are stopped
    with tempfile.TemporaryDirectory() as directory:
        if not options.editable:
            print("installing rostra", flush=True)
            ours = replace(ours, command=[str(install(Path(directory, "environment")))])
        for word in options.parts:
            if not (options.only and options.publish):
                report[PARTS[word]] = pages.Part(machine.describe(os.environ["PATH"]))
            run = Run(options, report, PARTS[word])
            run.measure((ours, consul), Path(directory, word))
            failures += [f"FAILED: {run.name}: {what}" for what in run.failures()]
    print("", pages.headlines(report), *failures, sep="\n")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
