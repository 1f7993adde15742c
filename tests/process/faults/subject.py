"""The rostra under test: this one, ``ROSTRA_FAULTS_VERSION=COMMIT`` of this repository, or ``ROSTRA_FAULTS_COMMAND=PATH/bin/rostra``."""

import os
from pathlib import Path

from ..deploy.previous import prepared_version
from ..harness.program import Program


def other_rostra() -> Program | None:
    """The rostra that a variable names, if any."""
    if command := os.environ.get("ROSTRA_FAULTS_COMMAND"):
        return Program([str(Path(command).absolute())])
    if version := os.environ.get("ROSTRA_FAULTS_VERSION"):
        return prepared_version(version)
    return None


def runs_other(*, is_server: bool) -> bool:
    """With ``ROSTRA_FAULTS_ONLY=servers`` or ``clients``, only these run the other rostra, as during an upgrade."""
    return {"": True, "servers": is_server, "clients": not is_server}[os.environ.get("ROSTRA_FAULTS_ONLY", "")]
