"""Patroni keeps a PostgreSQL cluster with one leader by means of Consul's keys and sessions: the same scenario with Consul and rostra."""

import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest

from tests.process.harness.machines import servers_in, started
from tests.support.waiting import eventually

from ...process.admission.granted import secure_cluster
from ...process.harness.deployment import TRUSTING
from ...process.harness.http import Api, index_of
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
    with ThreadPoolExecutor() as pool:
        runs = {name: pool.submit(run, tmp_path / name) for name, run in (("consul", on_consul), ("rostra", on_rostra))}
    for name, run in runs.items():
        print(f"{name}: {run.result():.1f} s until the next member led")


def on_consul(directory: Path) -> float:
    """One server without access control."""
    servers = servers_in(directory, 1, network=NETWORK, first_host=1, program=Program(["consul"]))
    with started(servers), members(servers.machines[0].http, [f"{NETWORK}.11", f"{NETWORK}.12"]) as both:
        return run_scenario(servers.machines[0].api, *both)


def on_rostra(directory: Path) -> float:
    """A cluster of ``rostra init``. Each member has a client of its own, and the token of ``rostra grant``."""
    with secure_cluster(directory, TRUSTING) as cluster:
        clients = [cluster.client, cluster.add_client("client-2")]
        grant = cluster.grant("patroni", "-for=demo")
        with members([each.api.address for each in clients], [each.host for each in clients]) as both:
            for member in both:
                member.configure(grant.settings)
            return run_scenario(cluster.client.api, *both)


def run_scenario(api: Api, first: Member, second: Member) -> float:
    """Returns the seconds from the death of the leader until the other member leads."""
    first.start()
    wait_for(api, first, {"p1": LEADING})
    second.start()
    wait_for(api, first, {"p1": LEADING, "p2": COPYING})
    first.query("CREATE TABLE notes (note text); INSERT INTO notes VALUES ('one')")

    first.switch_to(second)
    wait_for(api, second, {"p1": COPYING, "p2": LEADING})
    second.query("INSERT INTO notes VALUES ('two')")
    wait_for_notes(api, first, "one two")

    second.kill()
    died = time.monotonic()
    wait_until(api, lambda: first.query("SELECT pg_is_in_recovery()") == "f", 3 * TTL_S, "the other member leads")
    seconds = time.monotonic() - died
    first.query("INSERT INTO notes VALUES ('three')")

    second.start()
    wait_for(api, first, {"p1": LEADING, "p2": COPYING})
    wait_for_notes(api, second, "one two three")
    of = partial(names_of, api)
    wait_until(api, lambda: (of("primary"), of("replica")) == (["demo/p1"], ["demo/p2"]), 30, "services")
    return seconds


def names_of(api: Api, tag: str) -> Sequence[str]:
    """The instances that Patroni has registered with this tag, if they are healthy."""
    return [entry["Service"]["ID"] for entry in api.get(f"/v1/health/service/demo?passing&tag={tag}").json()]


def wait_until(api: Api, condition: Callable[[], bool], within_s: float, what: str) -> None:
    """Polls when Patroni has written to the agent, or after a second. To be asked all the time costs members more than what they do."""
    index = 0

    def poll() -> bool:
        nonlocal index
        index = index_of(api.get(f"/v1/kv/service/demo/?recurse&wait=1s&index={index}", within_s=10))
        return condition()

    eventually(poll, within_s, what)


def wait_for(api: Api, member: Member, roles: Mapping[str, Sequence[str]]) -> None:
    wait_until(api, lambda: member.cluster() == roles, 60, f"the members are {roles}")


def wait_for_notes(api: Api, member: Member, notes: str) -> None:
    query = "SELECT string_agg(note, ' ' ORDER BY ctid) FROM notes"
    wait_until(api, lambda: member.query(query) == notes, 30, f"it has {notes}")
