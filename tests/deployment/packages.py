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
START_HTTPS_SERVER: Final = """
    openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -addext subjectAltName=DNS:localhost \\
      -keyout /root/web.key -out /root/web.crt
    systemd-run --unit=https openssl s_server -www -accept 127.0.0.1:8443 -key /root/web.key -cert /root/web.crt
"""
"""Serves ``https://localhost:8443`` with the self-signed certificate ``/root/web.crt``."""


def chart_values(release: Path) -> Any:
    return yaml.safe_load(subprocess.check_output([HELM, "show", "values", release / f"rostra-{VERSION}.tgz"]))


def package(release: Path) -> Path:
    (file,) = release.glob(f"rostra_{VERSION}*+debian*.deb")
    return file


def wait_until_serving(machine: Machine, *units: str) -> None:
    eventually(lambda: all(machine.show("StatusText", unit).startswith("Serving") for unit in units), 90)
