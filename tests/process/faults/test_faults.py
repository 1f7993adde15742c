"""A cluster under load while everything that can go wrong does: what was acknowledged stays, what is read is true, and it heals.

By default, one short run in each of six modes.
tests/README.md#faults lists the variables ``ROSTRA_FAULTS_…`` for other runs.
"""

import asyncio
import contextlib
import os
import random
import shutil
import time
import traceback
from collections.abc import Mapping, Sequence
from pathlib import Path

import pytest

from tests.support.pressure import stretched

from ..harness.lan import reason_against
from . import checks, surroundings
from .calls import Calls
from .comparison import Comparison
from .fleet import Fleet
from .history import History
from .load import Load
from .mode import OFFERED, TESTED, Mode
from .nemesis import Nemesis
from .report import render
from .schedule import FROZEN_DISKS, IN_BRIEF, RUNNERS, SURROUNDINGS, Round, every_fault, has_access_control, rounds_of
from .subject import other_rostra

SECONDS = float(os.environ.get("ROSTRA_FAULTS_S", "0"))
SPANS = [span.split("-") for span in os.environ.get("ROSTRA_FAULTS_SEEDS", "1").split(",")]
SEEDS = [seed for span in SPANS for seed in range(int(span[0]), int(span[-1]) + 1)]
SERVERS = [int(count) for count in os.environ.get("ROSTRA_FAULTS_SERVERS", "3").split(",")]
ROUNDS = [tuple(names.split(" + ")) for names in os.environ.get("ROSTRA_FAULTS_ROUNDS", "").split("; ") if names]
REPORTS = os.environ.get("ROSTRA_FAULTS_REPORT", "")
HAS_EVERY_FAULT = bool(os.environ.get("ROSTRA_FAULTS_EVERY"))
"""Set by ``python -m tests.process.faults``."""
IS_BRIEF = not (SECONDS or ROUNDS or HAS_EVERY_FAULT)
MODES = [OFFERED[name] for name in os.environ.get("ROSTRA_FAULTS_MODES", "").split(",") if name] or TESTED
NEEDS = {"raft": [], "etcd": [pytest.mark.interop("etcd", "etcdctl", "etcdutl")]}
IN_CI = {OFFERED["raft-open-1dc-1p"]: [pytest.mark.ci]}
RUNS = [
    pytest.param(mode, seed, SERVERS[turn % len(SERVERS)], marks=NEEDS[mode.engine] + IN_CI.get(mode, []), id=f"{mode}-seed-{seed}")
    for turn, seed in enumerate(SEEDS)
    for mode in MODES
]
SEEN_LIMIT_S = 20.0
PAUSE_S = 0.04 if SECONDS >= 600 else 0.25
"""Short runs make some 40 calls a second, because they share the CPU with other tests."""
HEALS = "every agent tells the truth after each round"

pytestmark = [pytest.mark.guard, pytest.mark.process, pytest.mark.timeout(1800 if HAS_EVERY_FAULT else 900 + 5 * SECONDS)]


@pytest.mark.parametrize(("mode", "seed", "servers"), RUNS)
def test_nothing_is_lost_and_nothing_is_made_up(tmp_path: Path, mode: Mode, seed: int, servers: int) -> None:
    rounds = _rounds(mode, seed)
    has_surroundings = any((scene,) in rounds for scene in SURROUNDINGS)
    if reason := surroundings.reason_against() if has_surroundings else reason_against():
        pytest.skip(reason)
    with Fleet(
        mode,
        tmp_path,
        other_rostra(),
        servers=servers,
        has_acl=has_access_control(mode, seed),
        has_runners=(RUNNERS,) in rounds,
        has_volumes=(FROZEN_DISKS,) in rounds,
    ).running() as fleet:
        history = History()
        title = f"{mode}, seed {seed}, {servers} servers, second 0 at {time.strftime('%H:%M:%S')}"
        findings = asyncio.run(_run(fleet, history, seed, rounds))
    findings |= history.findings
    findings |= {
        "reads are linearizable": checks.reads_are_linearizable(history),
        "watches wake in time": checks.watches_wake_in_time(history),
        "DNS forgets the dead": checks.dns_forgets_the_dead(history),
        "DNS keeps the living": checks.dns_keeps_the_living(history),
        "DNS never denies the service": checks.dns_never_denies_the_service(history),
        "intruders change nothing": checks.intruders_change_nothing(history),
        "locks have one holder": checks.locks_have_one_holder(history),
        "living holders keep their locks": checks.living_holders_keep_locks(history),
        "lock delays last": checks.lock_delays_last(history),
        "renewed sessions live": checks.renewed_sessions_live(history),
        "tokens end at their date": checks.tokens_end_at_their_date(history),
        "revoked tokens write nothing": checks.revoked_tokens_write_nothing(history),
        "stuck leaders are replaced": checks.stuck_leaders_are_replaced(history),
        "the status admits wrong answers": checks.status_admits_wrong_answers(history),
        "the log leaves room": checks.the_log_leaves_room(history),
        "errors are clear": checks.errors_are_clear(history),
    }
    summary = _summary(title, history, findings)
    directory = Path(REPORTS or tmp_path)
    directory.mkdir(parents=True, exist_ok=True)
    name = f"{mode}-seed-{seed}"
    (directory / f"{name}.html").write_text(render(title, history, findings))
    (directory / f"{name}.txt").write_text(f"{summary}\n")
    if any(findings.values()):
        pytest.fail(f"{summary}\nlogs and calls: {_keep_evidence(fleet, history, directory / name)}", pytrace=False)
    print(summary)
    assert len(history.calls) > 5 * (history.now_s() / history.pressure), "the load was not worth the name"


def _rounds(mode: Mode, seed: int) -> Sequence[Round]:
    if HAS_EVERY_FAULT:
        return every_fault(seed)[mode]
    return ROUNDS or (IS_BRIEF and IN_BRIEF.get(mode)) or rounds_of(mode, seed, SECONDS or 30)


async def _run(fleet: Fleet, history: History, seed: int, rounds: Sequence[Round]) -> dict[str, Sequence[str]]:
    """Returns the findings that need the living cluster. The first round that does not heal ends the run."""
    with contextlib.closing(Calls(history)) as calls:
        load = Load(fleet, history, calls, random.Random(seed), PAUSE_S)
        comparison = Comparison(fleet, history, calls, load)
        nemesis = Nemesis(fleet, history, calls, load, comparison, haste=2.5 if IS_BRIEF else 1.0)
        try:
            async with load.running():
                await nemesis.run(seed, rounds)
                try:
                    await asyncio.wait_for(load.write_last(), stretched(SEEN_LIMIT_S))
                except TimeoutError:
                    raise AssertionError(f"the last write did not reach the watchers of {load.unwatched}") from None
                await comparison.until_true()
                lost = checks.nothing_acknowledged_is_lost(history, await comparison.catalogs())
                unequal = await comparison.unequal_histories()
        except ExceptionGroup as group:
            return {HEALS: [f"{nemesis.doing}: {reason}" for reason in _reasons(group)]}
        finally:
            history.note_pressure()
    return {HEALS: [], "nothing acknowledged is lost": lost, "servers have the same history of keys": unequal}


def _reasons(error: BaseException) -> list[str]:
    if isinstance(error, ExceptionGroup):
        return [reason for each in error.exceptions for reason in _reasons(each)]
    return [str(error) if isinstance(error, AssertionError) else "".join(traceback.format_exception(error))]


def _summary(title: str, history: History, findings: Mapping[str, Sequence[str]]) -> str:
    lines = [f"{title}: {len(history.calls)} calls in {history.now_s():.0f} s"]
    for fault in history.faults:
        times = f"{fault.began_s:6.1f} to {fault.repaired_s:5.1f} s, over at {fault.whole_s:5.1f} s"
        lines.append(f"{times}: {fault.name} [{' '.join(fault.agents)}]")
    for name, problems in findings.items():
        if problems:
            lines += [f"BROKEN ({len(problems)}): {name}", *(f"  {problem}" for problem in problems[:3])]
    return "\n".join(lines)


def _keep_evidence(fleet: Fleet, history: History, directory: Path) -> Path:
    directory.mkdir(exist_ok=True)
    for machine in filter(None, [*fleet.machines, *fleet.far, fleet.intruder]):
        shutil.copy(machine.log, directory)
    (directory / "calls.txt").write_text("".join(f"{each}\n" for each in (*history.rollbacks, *history.calls)))
    return directory
