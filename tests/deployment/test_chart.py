"""The chart and rostra's image on three real nodes. A start of Kubernetes is slow, so each test plays many scenes."""

import pytest

from . import changes, scenes
from .playing import on_nodes, play

pytestmark = pytest.mark.timeout(3600)


@on_nodes
def test_a_closed_cluster_survives_losses_and_joins_pods_and_machines() -> None:
    play(
        scenes.install,
        scenes.the_cluster_is_closed,
        scenes.the_console_answers,
        scenes.a_machine_outside_joins,
        scenes.a_pod_finds_the_service_of_a_machine,
        scenes.a_machine_finds_pods,
        scenes.all_server_pods_are_deleted,
        scenes.pod_0_loses_its_volume,
        scenes.each_role_gets_a_container,
    )


@on_nodes
def test_users_of_the_manifests_move_to_the_chart_with_their_volumes() -> None:
    play(scenes.the_released_manifests_run, scenes.the_chart_takes_them_over)


@on_nodes
def test_no_write_fails_while_the_servers_change() -> None:
    play(
        changes.plain_manifests_register_pods,
        changes.the_servers_go_from_3_to_5_to_3_with_a_new_ca_and_a_lost_volume,
        changes.the_servers_restart_and_go_to_1_and_back,
    )


@on_nodes
def test_an_update_keeps_the_quorum_while_a_server_is_down() -> None:
    play(scenes.install, changes.an_update_waits_for_a_server_that_is_down)
