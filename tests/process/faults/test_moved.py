"""A cluster returns at each other's addresses, meets a namesake and a wrong clock, and still responds correctly. See ``web_cluster``."""

from collections.abc import Sequence
from pathlib import Path

import pytest

from tests.process.harness.machines import Machine
from tests.support.waiting import Stopwatch, eventually

from .comparison import WELL_LIMIT_S
from .truth import WELL, verdicts_in
from .web_cluster import broken, dig_names, hardware_of, health_names, running, switch_on

LOCK = "/v1/kv/locks/web"
LOCK_DELAY_S = 15.0
"""The default."""
DAY_S = 86_400.0

pytestmark = [pytest.mark.guard, pytest.mark.process, pytest.mark.interop("dig"), pytest.mark.timeout(600)]


def test_moved_machines_respond_correctly_within_45_s_despite_a_namesake_and_a_wrong_clock(tmp_path: Path) -> None:
    logs = f"the logs are in {tmp_path}"
    with running(tmp_path) as cluster:
        machines = list(cluster.machines)
        *servers, first, second = machines
        clients = [first, second]
        holder = _new_session(first)
        assert first.api.put(f"{LOCK}?acquire={holder}").text == "true"

        for machine in machines:
            machine.kill()
        addresses = [machine.host for machine in machines]
        for machine, position in zip(machines, (1, 2, 0, 4, 3), strict=True):  # each server gets the address of another server
            machine.move_to(addresses[position])
        watch = Stopwatch()
        for machine in machines:
            switch_on(machine, servers)
        assert broken({"the cluster is back": lambda: health_names([second], clients)}, watch) == {}, logs

        leader = cluster.wait_for_leader()
        namesake = cluster.machine(first.name)
        switch_on(namesake, servers)
        with hardware_of(leader).clock_ahead(DAY_S):
            assert second.api.put("/v1/kv/tomorrow").text == "true"

        waiter = _new_session(second)
        assert second.api.get(LOCK).json()[0].get("Session") == holder, "the lock is still held"
        delay, early = Stopwatch(), []
        assert first.api.put(f"/v1/session/destroy/{holder}").text == "true"

        def takes_the_lock() -> None:
            assert second.api.put(f"{LOCK}?acquire={waiter}").text == "true"
            if delay.elapsed_s < LOCK_DELAY_S:  # no load makes this time shorter
                early.append(delay.elapsed_s)

        def answers_are_true() -> None:
            dig_names(machines, clients)
            health_names(machines, clients)

        def answers_are_true_beside_the_namesake() -> None:
            _status_names([namesake], first.name)
            answers_are_true()

        promises = {
            "dig and /v1/health/service name exactly the living instances": answers_are_true_beside_the_namesake,
            "rostra status names the namesake at every agent": lambda: _status_names([namesake, *machines], first.name),
            "the lock has passed to the second program": takes_the_lock,
        }
        assert broken(promises, watch) == {}, logs
        assert early == [], "the lock passed before its delay was over"
        answers_are_true()
        for machine in (first, servers[0]):
            done = machine.run("status")
            assert done.returncode != 0, done.stdout
            assert any("identity" in line.lower() and first.name in line for line in done.stdout.splitlines()), done.stdout

        namesake.kill()
        eventually(lambda: _is_well(machines), WELL_LIMIT_S, "the status is well without the namesake")
        print(f"{watch.elapsed_s:5.1f} s after the start: the namesake is off, and the status is well")
        answers_are_true()


def _new_session(machine: Machine) -> str:
    response = machine.api.put("/v1/session/create")
    assert response.status_code == 200, response.text
    return str(response.json()["ID"])


def _status_names(machines: Sequence[Machine], node: str) -> None:
    for machine in machines:
        status = machine.api.get("/v1/console/status").json()
        texts = [each["text"] for each in status["verdicts"] if each["subject"] == "identity" and each["state"] != "passing"]
        assert any(node in text for text in texts), f"{machine.name} at {machine.host}: {verdicts_in(status)}"
        assert status["state"] != "passing"


def _is_well(machines: Sequence[Machine]) -> bool:
    for machine in machines:
        assert (said := verdicts_in(machine.api.get("/v1/console/status").json())) == WELL, f"{machine.name}: {said}"
    return True
