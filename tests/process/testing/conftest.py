"""Runs of pytest as a user has them, with agents on addresses of these tests."""

from collections.abc import Iterator

import pytest

from rostra.testing.launcher import Launcher
from tests.support import deprecations

NETWORK = "127.34.0.0/16"
SETTINGS = f"""\
[pytest]
rostra_network = {NETWORK}
addopts = -p no:cacheprovider --strict-markers
filterwarnings = error
"""


@pytest.fixture(scope="module")
def launcher() -> Iterator[Launcher]:
    """Starts agents without pytest's plugin."""
    launcher = Launcher(NETWORK)
    yield launcher
    launcher.close()


@pytest.fixture
def project(pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch, pytestconfig: pytest.Config) -> pytest.Pytester:
    """A directory whose tests use agents. Of the installed plugins, only rostra's is loaded: the others take a second to import."""
    filters = [] if pytestconfig.option.strict_deprecations else deprecations.FILTERS
    pytester.makeini(SETTINGS + "".join(f"  {line}\n" for line in filters))
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.setenv("PYTEST_PLUGINS", "rostra.testing.plugin")
    return pytester
