import pytest

from .cluster import MODES, cluster_in


@pytest.fixture(params=MODES)
def cluster(request, tmp_path):
    """A cluster in each mode, not yet started."""
    with cluster_in(tmp_path, request.param) as cluster:
        yield cluster


@pytest.fixture
def secure(tmp_path):
    with cluster_in(tmp_path, "secure") as cluster:
        yield cluster
