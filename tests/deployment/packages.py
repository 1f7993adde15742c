"""The files of a release, and commands for the machines that run its package."""

import subprocess
from pathlib import Path
from typing import Any, Final

import yaml

from rostra.version import VERSION
from tests.support.waiting import eventually

from .kubernetes import BINARIES
from .machines import Machine

IMAGE: Final = "registry.example:5000/rostra"
HELM: Final = BINARIES / "helm"
ADMIN: Final = ". secrets/admin.env; "
CURL: Final = ADMIN + 'curl -fsS -H "X-Consul-Token: $CONSUL_HTTP_TOKEN" '


def chart_values(release: Path) -> Any:
    return yaml.safe_load(subprocess.check_output([HELM, "show", "values", release / f"rostra-{VERSION}.tgz"]))


def package(release: Path) -> Path:
    (file,) = release.glob(f"rostra_{VERSION}*+debian*.deb")
    return file


def wait_until_serving(machine: Machine, *units: str) -> None:
    eventually(lambda: all(machine.show("StatusText", unit).startswith("Serving") for unit in units), 90)
