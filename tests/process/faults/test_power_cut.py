"""A power cut of a whole cluster. See ``web_cluster``.

Three servers and two clients hold 100 MB of large values. All are killed. Two servers and one client return; the old leader does not.
"""

from pathlib import Path

import httpx
import pytest

from tests.support.waiting import Stopwatch

from ..harness.http import PLAIN
from ..harness.machines import Machine
from .truth import state_in
from .values import label_of, value_of
from .web_cluster import broken, dig_names, health_names, running, switch_on

LABELS = {f"large/{number}": f"large/{number}/500000" for number in range(200)}

pytestmark = [pytest.mark.guard, pytest.mark.process, pytest.mark.interop("dig"), pytest.mark.timeout(600)]


def test_after_a_power_cut_a_majority_responds_correctly_within_45_s(tmp_path: Path) -> None:
    with running(tmp_path) as cluster:
        *servers, client, dead_client = cluster.machines
        with httpx.Client(base_url=f"http://{client.api.address}", timeout=60, **PLAIN) as http:
            for key, label in LABELS.items():
                assert http.put(f"/v1/kv/{key}", content=value_of(label)).text == "true"
        leader = cluster.wait_for_leader()
        living = [*(server for server in servers if server is not leader), client]

        for machine in cluster.machines:
            machine.kill()
        watch = Stopwatch()
        for machine in living:
            switch_on(machine, servers)

        promises = {
            "a lock can be taken": lambda: _takes_a_lock(client),
            "every value is there": lambda: _has_every_value(client),
            "the dead client is critical and listed": lambda: all(_shows_as_dead(machine, dead_client) for machine in living),
            "dig names exactly the living instance": lambda: dig_names(living, [client]),
            "/v1/health/service names exactly the living instance": lambda: health_names(living, [client]),
        }
        assert broken(promises, watch) == {}, f"the logs are in {tmp_path}"


def _takes_a_lock(machine: Machine) -> bool:
    session = machine.api.put("/v1/session/create")
    assert session.status_code == 200, session.text
    name = session.json()["ID"]  # a key for each try, because an earlier one may have succeeded without a response
    assert machine.api.put(f"/v1/kv/locks/{name}?acquire={name}").text == "true"
    assert machine.api.get(f"/v1/kv/locks/{name}").json()[0]["Session"] == name
    return True


def _has_every_value(machine: Machine) -> bool:
    for key, label in LABELS.items():
        assert label_of(machine.api.get(f"/v1/kv/{key}?raw").content) == label
    return True


def _shows_as_dead(machine: Machine, dead: Machine) -> bool:
    nodes, checks = (machine.api.get(path).json() for path in ("/v1/catalog/nodes", "/v1/health/state/any"))
    assert state_in(nodes, checks, dead.name) == "listed, critical", machine.name
    return True
