"""One fleet for each form and file; every test finds it whole, whatever the one before left of it."""

from collections.abc import Iterator

import pytest

from tests.process.harness.fleet import AGENTS, FORMS, Fleet

BLOCKS = {form: 60 + 2 * number for number, form in enumerate(FORMS)}

AS_AGENTS = pytest.mark.parametrize("started", [AGENTS], indirect=True, scope="module")
"""For a test that would show nothing more with a process for each role. What the roles say to each other then, other tests make them say:
those of this directory that are run in both forms, and those of a single node in six processes. The second form costs twice the CPU."""


@pytest.fixture(scope="module")
def fleet_flags():
    """A file overrides this fixture to change the settings of its fleet."""
    return ()


@pytest.fixture(scope="module", params=FORMS)
def started(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory, fleet_flags) -> Iterator[Fleet]:
    """Three servers and the client ``c1``. Use ``fleet``."""
    fleet = Fleet(tmp_path_factory.mktemp("fleet"), request.param, block=BLOCKS[request.param], flags=fleet_flags)
    fleet.add_client("c1")
    with fleet.running():
        yield fleet


@pytest.fixture
def fleet(started: Fleet, request: pytest.FixtureRequest) -> Iterator[Fleet]:
    """The same, whole. What its processes said is shown with a failure."""
    try:
        started.network.heal()
        started.start()
        started.leader()
        yield started
    finally:
        if request.session.testsfailed:
            print(started.output)
