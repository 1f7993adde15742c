"""When does a lock holder learn that its node has failed, and when does a rival hold the lock, with rostra and with Consul?

Plays the scenes of tests/interop/locks, which need root. docs/benchmarks/locks.md has the method.

Each holder believes that it holds its lock until:

- Go ``Lock`` and ``Semaphore`` of ``consul/api`` 1.35.0: The channel closes. "Retries" is ``MonitorRetries: 3``, and the semaphore has
  one slot
- ``consul lock`` 1.8.7, ``rostra lock``: The child process receives SIGTERM
- Vault 2.0.1 with Consul storage: It logs that it stops active operation
- The Python client's ``lock`` and ``election``: The block is cancelled
- gRPC ``Elect``, with the keepalive pings of examples/elect_leader.py: ``leads`` becomes false, or the stream ends
"""

import argparse
import os
import re
import tempfile
import traceback
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path

import lock_holders_page as page
import machine
import msgspec
import pages
import report

from tests.interop.locks.rules import violations
from tests.interop.locks.scenes import SCENES, Kind, Scene, for_consul
from tests.interop.locks.stage import play
from tests.process.faults.subject import other_rostra
from tests.process.harness.lan import reason_against
from tests.process.harness.program import Program, prepared_rostra


def run_trial(system: str, scene: Scene, directory: Path) -> page.Trial:
    rostra = other_rostra() or prepared_rostra()
    if system == page.OURS:
        contests = play(scene, rostra, rostra, directory)
    else:
        contests = play(scene, Program(["consul"]), rostra, directory, [kind for kind in Kind if kind is not Kind.ELECT])
    return page.Trial(system, scene, contests)


def run_trials(cases: Sequence[tuple[str, Scene]], jobs: int, directory: Path) -> list[page.Trial]:
    """Prints each broken rule, and each scene that could not be played."""
    pool = ThreadPoolExecutor(jobs)
    try:
        runs = {pool.submit(run_trial, system, scene, directory / f"{system}-{scene}"): f"{system}: {scene}" for system, scene in cases}
        for run in as_completed(runs):
            if error := run.exception():
                print(f"{runs[run]} FAILED", "".join(traceback.format_exception(error)), sep="\n", flush=True)
            else:
                print(runs[run], *violations(run.result().scene, run.result().contests), sep="\n    ", flush=True)
    finally:
        pool.shutdown(cancel_futures=True)
    return [run.result() for run in runs if not run.exception()]


def publish(results: page.Results) -> None:
    """The scenes that were not played keep their samples."""
    trials = {(trial.system, trial.scene): trial for trial in (*page.read(report.ROOT).trials, *results.trials)}
    samples = msgspec.json.encode(page.Results(results.about, list(trials.values())))
    (report.ROOT / page.SAMPLES).write_bytes(samples.replace(b'{"system"', b'\n{"system"') + b"\n")
    report.write(pages.read(report.ROOT), report.ROOT)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-publish", action="store_true", help=f"write {page.PAGE}")
    parser.add_argument("-systems", nargs="+", choices=page.SYSTEMS, default=page.SYSTEMS)
    parser.add_argument("-only", default="", metavar="REGEX", help="of the scenes' names, such as default-client-partitioned")
    parser.add_argument("-jobs", type=int, default=4, help="scenes at the same time")
    parser.add_argument("-logs", type=Path, metavar="DIR", help="a new directory that keeps the logs")
    options = parser.parse_args()
    if reason := reason_against():
        raise SystemExit(reason)
    if options.publish and other_rostra():
        raise SystemExit("The results of another rostra cannot be published.")
    scenes = {page.OURS: SCENES, page.CONSUL: tuple(filter(None, map(for_consul, SCENES)))}
    cases = [(system, scene) for system in options.systems for scene in scenes[system] if re.search(options.only, str(scene))]
    about = machine.describe(os.environ["PATH"])
    with tempfile.TemporaryDirectory(prefix="lock-holders-") as scratch:
        results = page.Results(about, run_trials(cases, options.jobs, (options.logs or Path(scratch)).absolute()))
    print("", pages.lock_holders(results, SCENES), sep="\n")
    if options.publish:
        publish(results)
    if failed := len(cases) - len(results.trials):
        raise SystemExit(f"{failed} of the scenes could not be played.")


if __name__ == "__main__":
    main()
