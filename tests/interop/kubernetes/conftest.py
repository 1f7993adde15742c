"""One API server for all tests of this directory: its start costs more than they do."""

from collections.abc import Iterator

import pytest

from tests.interop.kubernetes.api_server import ApiServer, running


@pytest.fixture(scope="package")
def api_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApiServer]:
    with running(tmp_path_factory.mktemp("kubernetes")) as server:
        yield server
