"""The release that the tests of the package share."""

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from ..interop.stack.isolation import ROOT
from .packages import HELM, IMAGE, chart_values


@pytest.fixture(scope="session")
def release(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    with pytest.MonkeyPatch.context() as patch:
        if "ROSTRA_RELEASE" not in os.environ:
            directory = tmp_path_factory.mktemp("release")
            patch.setenv("PATH", f"{Path(sys.executable).parent}:{HELM.parent}", prepend=":")
            subprocess.run([ROOT / "deploy/release", directory, "-image", IMAGE], check=True)
            assert chart_values(directory)["image"]["repository"] == IMAGE
            patch.setenv("ROSTRA_RELEASE", str(directory))  # for the pytest in the namespaces
        yield Path(os.environ["ROSTRA_RELEASE"]).resolve()
