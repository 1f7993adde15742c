from collections.abc import Iterator

import pytest

from tests.process.harness.machines import Site, servers_in

from .pki import Pki


@pytest.fixture(scope="session")
def pki(tmp_path_factory: pytest.TempPathFactory) -> Pki:
    return Pki(tmp_path_factory.mktemp("pki"))


@pytest.fixture(scope="session")
def stranger(tmp_path_factory: pytest.TempPathFactory) -> Pki:
    """Another authority."""
    return Pki(tmp_path_factory.mktemp("stranger"))


@pytest.fixture(scope="module")
def three(tmp_path_factory: pytest.TempPathFactory, pki: Pki) -> Iterator[Site]:
    """Three servers that show each other certificates and check the names in them."""
    flags = [pki.block("internal_rpc", more="verify_server_hostname = true")]
    servers = servers_in(tmp_path_factory.mktemp("three"), 3, flags, first_host=141)
    try:
        servers.start()
        yield servers
    finally:
        servers.stop()
