"""Patroni keeps a PostgreSQL cluster with one leader by means of Consul's keys and sessions: the same scenario with Consul and rostra."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest

from tests.support.waiting import eventually

from ...process.consensus.servers import Servers, started
from ...process.harness.http import index_of
from ...process.harness.program import Program
from .members import TTL_S, Member, binaries, members

pytestmark = [pytest.mark.process, pytest.mark.timeout(600)]

NETWORK = "127.47.2"
COPYING = ("replica", "streaming")
LEADING = ("leader", "running")


def test_postgresql_has_one_leader_and_fails_over(require: Callable[..., None], tmp_path: Path) -> None:
    """Both at the same time, because most of it is waiting for the time to live."""
    require("consul")
    binaries()
    servers = {
        "consul": Servers(tmp_path / "consul", 1, network=NETWORK, first_host=1, program=Program(["consul"])),
        "rostra": Servers(tmp_path / "rostra", 1, network=NETWORK, first_host=11),
    }
    with ThreadPoolExecutor() as pool:
        runs = {name: pool.submit(run_scenario, each) for name, each in servers.items()}
    for name, run in runs.items():
        seconds = run.result()
        print(f"{name}: {seconds:.1f} s until the next member led")


def run_scenario(servers: Servers) -> float:
    """Returns the seconds from the death of the leader until the other member leads."""
    host = servers.all[0].host
    with started(servers), members(servers.all[0].http, [f"{host}1", f"{host}2"]) as (first, second):
        first.start()
        wait_for(servers, first, {"p1": LEADING})
        second.start()
        wait_for(servers, first, {"p1": LEADING, "p2": COPYING})
        first.query("CREATE TABLE notes (note text); INSERT INTO notes VALUES ('one')")

        first.switch_to(second)
        wait_for(servers, second, {"p1": COPYING, "p2": LEADING})
        second.query("INSERT INTO notes VALUES ('two')")
        wait_for_notes(servers, first, "one two")

        second.kill()
        died = time.monotonic()
        wait_until(servers, lambda: first.query("SELECT pg_is_in_recovery()") == "f", 3 * TTL_S, "the other member leads")
        seconds = time.monotonic() - died
        first.query("INSERT INTO notes VALUES ('three')")

        second.start()
        wait_for(servers, first, {"p1": LEADING, "p2": COPYING})
        wait_for_notes(servers, second, "one two three")
        of = partial(names_of, servers)
        wait_until(servers, lambda: (of("primary"), of("replica")) == (["demo/p1"], ["demo/p2"]), 30, "services")
        return seconds


def names_of(servers: Servers, tag: str) -> Sequence[str]:
    """The instances that Patroni has registered with this tag, if they are healthy."""
    return [entry["Service"]["ID"] for entry in servers.all[0].api.get(f"/v1/health/service/demo?passing&tag={tag}").json()]


def wait_until(servers: Servers, condition: Callable[[], bool], within_s: float, what: str) -> None:
    """Looks when Patroni has written to the agent, or after a second. To be asked all the time costs members more than what they do."""
    index = 0

    def look() -> bool:
        nonlocal index
        index = index_of(servers.all[0].api.get(f"/v1/kv/service/demo/?recurse&wait=1s&index={index}", within_s=10))
        return condition()

    eventually(look, within_s, what)


def wait_for(servers: Servers, member: Member, roles: Mapping[str, Sequence[str]]) -> None:
    wait_until(servers, lambda: member.cluster() == roles, 60, f"the members are {roles}")


def wait_for_notes(servers: Servers, member: Member, notes: str) -> None:
    query = "SELECT string_agg(note, ' ' ORDER BY ctid) FROM notes"
    wait_until(servers, lambda: member.query(query) == notes, 30, f"it has {notes}")
