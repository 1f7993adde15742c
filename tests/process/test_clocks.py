"""Durations and dates while wall clocks are set: in real servers, with both engines, and after an upgrade."""

import re
import struct
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Final

import pytest

from tests.support.waiting import eventually

from .deploy.previous import NoHistory, commit_of, program_of
from .etcd.cluster import on_etcd
from .harness import etcd
from .harness.http import Api
from .harness.machines import Site, servers_in, site_in, started
from .harness.program import Program

DAY_S: Final = 86_400
SOON_S: Final = 40.0
START: Final = "from rostra.cli.main import main; sys.exit(main())"
SHIFT: Final = """
import mmap, struct, sys, time, types, grpc.aio
system = types.SimpleNamespace(**vars(time))
for name, module in tuple(sys.modules.items()):
    if name.startswith("grpc") and getattr(module, "time", None) is time:
        module.time = system
with open({path!r}, "rb") as file:
    ahead = mmap.mmap(file.fileno(), 8, access=mmap.ACCESS_READ)
time.time_ns = lambda: system.time_ns() + struct.unpack("q", ahead)[0] * 10**9
time.time = lambda: time.time_ns() / 1e9
"""
"""As ``rostra.testing.faults.install_clock``, but for every version, and from the first moment of a process."""


class Clock:
    """The wall clock of one machine."""

    def __init__(self, path: Path) -> None:
        self._path = path
        path.write_bytes(bytes(8))

    def set(self, ahead_s: int) -> None:
        with self._path.open("r+b") as file:
            file.write(struct.pack("q", ahead_s))

    def program(self, older: Program | None = None) -> Program:
        code = SHIFT.format(path=str(self._path)) + (START if older is None else older.command[-1])
        return Program([sys.executable, "-c", code], {} if older is None else older.environment)


def troubles(api: Api) -> set[str]:
    return set(re.findall(r'rostra_trouble\{kind="(clock_off|log_ahead)"\} 1', api.get("/v1/agent/metrics?format=prometheus").text))


def acquire(api: Api, key: str, delay: str = "0s") -> str:
    """Returns the session that holds the key; empty if it is refused."""
    session = str(api.put("/v1/session/create", {"LockDelay": delay, "Checks": []}).json()["ID"])
    return session if api.put(f"/v1/kv/{key}?acquire={session}").json() else ""


def delay(api: Api, key: str, length: str) -> None:
    session = eventually(lambda: acquire(api, key, length), SOON_S)
    assert api.put(f"/v1/session/destroy/{session}").is_success


def assert_delays_pass(api: Api, key: str) -> None:
    """A new delay ends, and that of the key ``long`` does not."""
    delay(api, key, "1s")
    eventually(lambda: acquire(api, key), SOON_S, "the delay ends")
    assert not acquire(api, "long")


def lead_of_newest_change_s(api: Api) -> float:
    assert api.put("/v1/kv/dated").is_success
    return float(api.get("/v1/console/changes?kind=key").json()["rows"][0]["time_ms"]) / 1000 - time.time()


@pytest.fixture(params=["raft", pytest.param("etcd", marks=pytest.mark.interop("etcd"))])
def cluster(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[tuple[Site, dict[str, Clock]]]:
    with ExitStack() as stack:
        if request.param == "etcd":
            servers = on_etcd(tmp_path, stack.enter_context(etcd.started(etcd.Etcd(tmp_path))))
        else:
            servers = servers_in(tmp_path, network="127.0.47")
        clocks = {server.name: Clock(tmp_path / f"{server.name}.clock") for server in servers.machines}
        for server in servers.machines:
            server.program = clocks[server.name].program()
        yield stack.enter_context(started(servers)), clocks


def test_steps_and_a_new_leader_neither_stop_nor_shorten_a_lock_delay(cluster: tuple[Site, dict[str, Clock]]) -> None:
    servers, clocks = cluster
    leader = servers.wait_for_leader()
    others = [server for server in servers.machines if server is not leader]
    delay(leader.api, "long", "60s")
    clocks[leader.name].set(DAY_S)
    assert_delays_pass(leader.api, "ahead")
    blamed = others if "-consensus-engine=etcd" in servers.flags else [leader]

    def is_reported() -> bool:
        leader.api.put("/v1/kv/written")  # with etcd, only batches carry the clock
        shown = {server.name: troubles(server.api) for server in servers.machines}
        assert {name for name, kinds in shown.items() if "clock_off" in kinds} == {each.name for each in blamed}, shown
        return all("log_ahead" in shown[each.name] for each in others)

    eventually(is_reported, SOON_S)
    clocks[leader.name].set(0)
    eventually(lambda: not any(troubles(server.api) for server in servers.machines), SOON_S, "the troubles end without a write")
    assert abs(lead_of_newest_change_s(others[0].api)) < 60
    assert_delays_pass(leader.api, "back")

    for server in others:
        clocks[server.name].set(DAY_S)
    leader.kill()
    assert_delays_pass(servers.wait_for_leader().api, "elected")


def test_a_log_that_is_ahead_recovers_with_the_upgrade(tmp_path: Path) -> None:
    try:
        older = program_of(commit_of("0.3.0"), tmp_path / "old")
    except NoHistory as error:
        pytest.skip(str(error))
    clock, clients_clock = Clock(tmp_path / "clock"), Clock(tmp_path / "client.clock")
    with site_in(tmp_path) as site:
        site.program = clock.program(older)
        server = site.first("server")
        api = server.api
        clock.set(DAY_S)
        assert api.put("/v1/kv/ahead").is_success
        clock.set(0)
        delay(api, "stuck", "1s")
        delay(api, "long", "60s")
        token = api.put("/v1/acl/token", {"ExpirationTTL": "8h"}).json()["AccessorID"]
        server.kill()

        clock.set(2 * DAY_S)  # a machine that starts with a wrong clock
        site.program = clock.program()
        server.start().serves()
        assert api.get(f"/v1/acl/token/{token}").is_client_error, "by this clock it has expired"
        eventually(lambda: acquire(api, "stuck"), SOON_S, "the delay from before the upgrade ends")
        assert not acquire(api, "long")
        clock.set(0)
        assert abs(lead_of_newest_change_s(api)) < 60
        assert api.get(f"/v1/acl/token/{token}").is_success

        site.program = clients_clock.program()
        clients_clock.set(-60)
        client = site.machine("client").start(f"-invite={server.invite()}").serves()
        eventually(lambda: troubles(client.api) == {"clock_off"}, SOON_S)
        clients_clock.set(0)
        eventually(lambda: not troubles(client.api), SOON_S)
        assert not troubles(api)
        assert api.get(f"/v1/acl/token/{token}").is_success
