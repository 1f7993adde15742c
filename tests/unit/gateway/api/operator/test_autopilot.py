"""``/v1/operator/autopilot``: shapes, changes and refusals, as Consul documents them."""

import json
from typing import Any

import pytest

from ...conftest import World

PATH = "/v1/operator/autopilot/configuration"


async def test_the_configuration_is_shown_with_all_of_consul_s_keys(world: World) -> None:
    assert (await world.get(PATH)).json == {
        "CleanupDeadServers": True,
        "LastContactThreshold": "200ms",
        "MaxTrailingLogs": 250,
        "MinQuorum": 0,
        "ServerStabilizationTime": "10s",
        "RedundancyZoneTag": "",
        "DisableUpgradeMigration": False,
        "UpgradeVersionTag": "",
        "CreateIndex": 3,
        "ModifyIndex": 3,
    }


async def test_it_is_replaced_as_a_whole(world: World) -> None:
    response = await world.put(PATH, json.dumps({"CleanupDeadServers": False, "LastContactThreshold": "1s", "MinQuorum": 3}))
    assert (response.status, response.text) == (200, "true")
    found = world.autopilot.configuration
    assert (found.cleanup_dead_servers, found.last_contact_threshold_s, found.min_quorum, found.max_trailing_logs) == (False, 1.0, 3, 0)


@pytest.mark.ci
async def test_the_enterprise_tags_are_read_back(world: World) -> None:
    written = {"RedundancyZoneTag": "az", "UpgradeVersionTag": "build"}
    assert (await world.put(PATH, json.dumps(written))).text == "true"
    assert (await world.get(PATH)).json.items() >= written.items()


@pytest.mark.ci
async def test_with_cas_it_is_changed_only_where_it_is_the_one_that_was_read(world: World) -> None:
    assert (await world.put(f"{PATH}?cas=2", json.dumps({"MinQuorum": 3}))).text == "false"
    assert world.autopilot.configuration.min_quorum == 0
    assert (await world.put(f"{PATH}?cas=3", json.dumps({"MinQuorum": 3}))).text == "true"
    assert world.autopilot.configuration.min_quorum == 3


async def test_cas_and_numbers_go_up_to_what_consul_s_clients_can_send(world: World) -> None:
    body = json.dumps({"MaxTrailingLogs": 2**64 - 1, "LastContactThreshold": 200_000_000, "ModifyIndex": 2**64 - 1})
    assert (await world.put(f"{PATH}?cas={2**64 - 1}", body)).text == "false"
    assert (await world.put(PATH, body)).text == "true"
    assert world.autopilot.configuration.max_trailing_logs == 2**64 - 1
    assert world.autopilot.configuration.last_contact_threshold_s == 0.2
    refused = await world.put(f"{PATH}?cas={2**64}", body)
    assert (refused.status, refused.text.rpartition(": ")[2]) == (400, "value out of range")


@pytest.mark.ci
@pytest.mark.parametrize(
    ("body", "named"),
    [
        ({"MinQuorum": -1}, "MinQuorum"),
        ({"MaxTrailingLogs": -1}, "MaxTrailingLogs"),
        ({"LastContactThreshold": "soon"}, "LastContactThreshold"),
        ({"LastContactThreshold": 10**30}, "LastContactThreshold"),
        ({"ServerStabilizationTime": "-1s"}, "ServerStabilizationTime"),
        ({"Quorum": 1}, "Quorum"),
    ],
)
async def test_what_makes_no_sense_is_refused_by_name_and_changes_nothing(world: World, body: dict[str, object], named: str) -> None:
    response = await world.put(PATH, json.dumps(body))
    assert response.status == 400
    assert named in response.text
    assert world.autopilot.configuration.modify_index == 3


async def test_health_is_429_when_a_server_is_not_well(world: World) -> None:
    response = await world.get("/v1/operator/autopilot/health")
    assert response.status == 200
    found: Any = response.json
    (server,) = found["Servers"]
    assert server == {
        "ID": "11111111-2222-3333-4444-555555555555", "Name": "s1", "Address": "127.0.0.1:8300", "SerfStatus": "alive",
        "Version": "1.22.0+rostra.0.1.0",
        "Leader": True, "LastContact": "0s", "LastTerm": 2, "LastIndex": 46, "Healthy": True, "Voter": True,
        "StableSince": "2017-03-06T21:52:00Z",
    }  # fmt: skip
    world.autopilot.healthy, world.autopilot.last_contact_ms = False, None
    response = await world.get("/v1/operator/autopilot/health")
    found = response.json
    assert (response.status, found["Healthy"], found["Servers"][0]["LastContact"]) == (429, False, "87600h0m0s")


@pytest.mark.ci
async def test_state_has_the_servers_by_id(world: World) -> None:
    state: Any = (await world.get("/v1/operator/autopilot/state")).json
    (server_id,) = state["Servers"]
    assert (state["Leader"], state["Voters"], state["Servers"][server_id]["Status"]) == (server_id, [server_id], "leader")
    assert state["Servers"][server_id]["Meta"] == {}


async def test_another_datacenter_without_a_way_there_is_consul_s_error(world: World) -> None:
    response = await world.get(f"{PATH}?dc=dc9")
    assert (response.status, response.text) == (500, "No path to datacenter")
