"""The clusters of the link tests. ``TESTS_FULL_SIZE=1`` selects three servers on each side, and adds split servers and etcd."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.sizes import sized

from .clusters import Pair, pair_in

SIZE = sized(1, full=3)
ON_ETCD = pytest.param("etcd", marks=pytest.mark.interop("etcd", "etcdctl"))


@pytest.fixture(scope="module", params=sized(["raft"], full=["raft", "split", ON_ETCD]))
def mode(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory, mode: str) -> Iterator[Pair]:
    """Two clusters that the tests of a module share. Each test calls ``link`` if it needs one."""
    with pair_in(tmp_path_factory.mktemp("links"), SIZE, mode) as pair:
        yield pair


@pytest.fixture
def own_pair(tmp_path: Path, mode: str) -> Iterator[Pair]:
    """Two clusters for a test that leaves them unusable."""
    with pair_in(tmp_path, SIZE, mode) as pair:
        yield pair
