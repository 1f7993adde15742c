"""Plays scenes on a new Kubernetes that has rostra's image."""

import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.waiting import Stopwatch

from ..interop.containers import image
from ..interop.containers.podman import ENCLOSE, RUNC
from ..interop.stack.isolation import in_namespaces, own_directory
from . import scenes
from .kubernetes import PROGRAMS, Kubernetes


def on_nodes(test: Callable[[], None]) -> Callable[[], None]:
    return in_namespaces(test, prepare, ENCLOSE)


def prepare() -> None:
    if missing := [str(program) for program in PROGRAMS if not shutil.which(program)]:
        pytest.skip(f"needs {', '.join(missing)}: {Path(__file__).with_name('install')}")
    image.archive()


def play(*in_order: Callable[[scenes.Operator], None]) -> None:
    cluster = Kubernetes(own_directory(), RUNC)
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
    logs = [f"logs -n {name} -l app.kubernetes.io/name --all-containers --prefix --tail=30" for name in ("rostra", "rostra-example")]
    for arguments in ("get pods -A -o wide", "get events -A --field-selector=type=Warning", *logs):
        subprocess.run(["kubectl", *arguments.split()], check=False)
