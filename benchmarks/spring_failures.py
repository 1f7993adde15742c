"""How many calls between two Spring applications fail when an instance, the agent or the leader stops, with rostra and with Consul?

The systems take turns, and only one is measured at a time. docs/benchmarks/spring.md has the method.

Spring's defaults would hide the differences between the systems, so the applications change them:

- Load balancer cache: Off. Every call queries the agent. With the default of 35 s, the result depends on when the cache expires.
- Retries: Off. Every failure counts.
- HTTP check interval: 1 s. The default of 10 s would dominate the recovery time.
- Spring's health indicators for Consul and discovery: Off. They would make each instance's health depend on the agent and the leader.
"""

import argparse
import os
import signal
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Final

import machine
import msgspec
import pages
import report
import spring_page as page
from http_agents import programs
from spring_applications import applications, build
from spring_cluster import Cluster, running_cluster
from spring_scenes import Stage

RAFT_MULTIPLIER: Final = 1
"""What Consul's manual recommends for production. Both systems get it."""
SHOWN_ERRORS: Final = 4


def measure(version: str, clusters: Mapping[tuple[str, str], tuple[Cluster, str]], rounds: int, directory: Path) -> Iterator[page.Trial]:
    """Plays all scenes with one version of Spring. ``clusters`` has each cluster and its applications' token, by system and layout."""
    class_path = build(version)
    with ExitStack() as stack:
        stages = []
        for (system, layout), (cluster, token) in clusters.items():
            logs = directory / f"{system}-{layout}" / version
            caller, *instances = stack.enter_context(applications(class_path, cluster.agent.host, token, logs))
            stages.append(Stage(page.Contender(version, system, layout), cluster, caller, instances, token))
        for number in range(rounds):
            for stage in reversed(stages) if number % 2 else stages:
                for trial, errors in stage.play_round(phase=(number + 0.5) / rounds):
                    times = f"the last after {trial.last_failure_s} s, discovery correct after {trial.discovery_s} s"
                    print(f"{trial.contender}: {trial.scene}: {trial.failed_calls} failed calls, {times}", flush=True)
                    for error, count in errors.most_common(SHOWN_ERRORS):
                        print(f"{count:8} {error}")
                    yield trial


def run(options: argparse.Namespace, commands: Mapping[str, Sequence[str]], directory: Path) -> Iterator[page.Trial]:
    """Starts a cluster for each layout, and one of Consul. All versions of Spring share them."""
    with ExitStack() as stack:
        clusters = {}
        for number, (system, layout) in enumerate([(page.CONSUL, page.CLIENT_AGENT), *((page.OURS, each) for each in options.layouts)]):
            network = f"{options.network}.{number}"
            cluster = stack.enter_context(
                running_cluster(commands[system], layout, directory / f"{system}-{layout}", network, RAFT_MULTIPLIER)
            )
            clusters[system, layout] = cluster, cluster.create_token()
        first, *others = options.versions
        yield from measure(first, clusters, options.rounds, directory)
        for version in others:
            yield from measure(version, dict(list(clusters.items())[:2]), options.rounds, directory)


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-publish", action="store_true", help=f"write {page.PAGE}")
    parser.add_argument("-versions", nargs="+", choices=page.VERSIONS, default=page.VERSIONS, help="of Spring Cloud Consul")
    parser.add_argument(
        "-layouts", nargs="+", choices=page.LAYOUTS, default=page.LAYOUTS, help="the first version runs with all, the others with the first"
    )
    parser.add_argument("-rounds", type=int, default=3, choices=range(1, 101), metavar="N", help="each takes about 30 s for each table row")
    parser.add_argument("-editable", action="store_true", help="use this environment's rostra without installing, which starts more slowly")
    parser.add_argument("-network", default="127.32", help="the first two bytes of the addresses")
    return parser.parse_args()


def main() -> None:
    options, (ours, consul) = parse(), programs()
    about = machine.describe(os.environ["PATH"]) | {"rounds": str(options.rounds)}
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that all processes are stopped
    with tempfile.TemporaryDirectory() as directory:
        command = ours.command if options.editable else [str(report.install(Path(directory, "environment")))]
        results = page.Results(about, list(run(options, {page.OURS: command, page.CONSUL: consul.command}, Path(directory))))
    print("", *(pages.spring(results, measure) for measure in page.MEASURES), sep="\n")
    if options.publish:
        (report.ROOT / page.SAMPLES).write_bytes(msgspec.json.encode(results).replace(b'{"contender"', b'\n{"contender"') + b"\n")
        report.write(pages.read(report.ROOT), report.ROOT)


if __name__ == "__main__":
    main()
