import os
import shutil
import subprocess
from collections.abc import Iterator

import pytest

from .pods import TOOLS, Network


@pytest.fixture
def network() -> Iterator[Network]:
    if os.geteuid() != 0 or any(shutil.which(tool) is None for tool in TOOLS):
        pytest.skip(f"needs root and {', '.join(TOOLS)}")
    if subprocess.run(["unshare", "--net", "--mount", "true"], capture_output=True, check=False).returncode != 0:
        pytest.skip("namespaces of our own are not allowed here")
    made = Network()
    yield made
    made.close()
