"""The last release. Without its commit, as in a shallow clone, these tests fail instead of being skipped."""

from contextlib import ExitStack

import pytest

from ..deploy.previous import LAST, commit_of, prepared_version
from .release import released_tree


@pytest.fixture(scope="session")
def release():
    return released_tree()


@pytest.fixture(scope="session")
def released_program():
    return prepared_version(commit_of(LAST))


@pytest.fixture
def start_both(released_program, tmp_path):
    """Starts an agent of the release and one of this version: ``old, new = start_both(dev_agent, "-flag")``."""
    with ExitStack() as started:

        def start(make, *flags):
            old, new = (make(tmp_path / name, *flags) for name in ("old", "new"))
            old.program = released_program
            for agent in (new, old):
                started.callback(agent.stop)
                agent.start()
            return old, new

        yield start
