"""One cluster for all tests of this directory that leave it as they found it."""

from collections.abc import Iterator

import pytest

from .guarded import Guarded, wait_for_agents

APART = {"agents": (), "roles apart": ("dc1-s1", "extend-cache")}
"""The nodes with a process for each role: the server and the client that most tests ask. All six would cost twice as much."""


@pytest.fixture(scope="module", params=APART)
def started(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Guarded]:
    fleet = Guarded(tmp_path_factory.mktemp("guarded"), block=110, apart=APART[request.param])
    with fleet.running():
        wait_for_agents(fleet)
        yield fleet


@pytest.fixture
def fleet(started: Guarded, request: pytest.FixtureRequest) -> Iterator[Guarded]:
    """The cluster, whole. What its processes said is shown with a failure."""
    try:
        started.start()
        started.leader()
        yield started
    finally:
        if request.session.testsfailed:
            print(started.output)
