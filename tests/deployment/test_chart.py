"""The chart and rostra's image on three real nodes. A start of Kubernetes is slow, so each test plays many scenes."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.waiting import Stopwatch

from ..interop.containers import image
from ..interop.containers.podman import ENCLOSE, RUNC
from ..interop.stack.isolation import in_namespaces, own_folder
from . import changes, scenes
from .kubernetes import PROGRAMS, Kubernetes

pytestmark = pytest.mark.timeout(3600)


def on_nodes(test: Callable[[], None]) -> Callable[[], None]:
    return in_namespaces(test, prepare, ENCLOSE)


def prepare() -> None:
    if missing := [str(program) for program in PROGRAMS if not shutil.which(program)]:
        pytest.skip(f"needs {', '.join(missing)}: {Path(__file__).with_name('install')}")
    image.archive()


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


def play(*in_order: Callable[[scenes.Operator], None]) -> None:
    cluster = Kubernetes(own_folder(), RUNC)
    cluster.load(image.archive())
    operator = scenes.Operator(cluster)
    for scene in in_order:
        watch = Stopwatch()
        try:
            scene(operator)
        except BaseException:
            show_state()
            raise
        print(f"{scene.__name__}: {watch.elapsed_s:.0f} s")


def show_state() -> None:
    """Prints what ends with the namespaces."""
    logs = "logs -n rostra --selector=app.kubernetes.io/name=rostra --all-containers --prefix --tail=30"
    for arguments in ("get pods -A -o wide", "get events -A --field-selector=type=Warning", logs):
        subprocess.run(["kubectl", *arguments.split()], check=False)
