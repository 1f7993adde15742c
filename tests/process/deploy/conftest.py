import os
import shutil
import subprocess
from collections.abc import Iterator

import pytest

from ..harness.program import Program
from .pods import TOOLS, Network
from .previous import LAST, NoHistory, commit_of, prepared_version


@pytest.fixture
def last_release() -> Program:
    return _release(LAST)


@pytest.fixture
def too_old() -> Program:
    """The newest release that this version refuses as a peer."""
    return _release("0.11.0")


def _release(version: str) -> Program:
    try:
        return prepared_version(commit_of(version))
    except NoHistory as reason:
        pytest.skip(str(reason))


@pytest.fixture
def network() -> Iterator[Network]:
    if os.geteuid() != 0 or any(shutil.which(tool) is None for tool in TOOLS):
        pytest.skip(f"needs root and {', '.join(TOOLS)}")
    if subprocess.run(["unshare", "--net", "--mount", "true"], capture_output=True, check=False).returncode != 0:
        pytest.skip("namespaces of our own are not allowed here")
    made = Network()
    yield made
    made.close()
