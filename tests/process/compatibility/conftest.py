"""The last release."""

import pytest

from ..deploy.previous import LAST, NoHistory, commit_of, prepared_version


@pytest.fixture(scope="session")
def released_commit():
    try:
        return commit_of(LAST)
    except NoHistory as reason:
        pytest.skip(str(reason))


@pytest.fixture(scope="session")
def released_program(released_commit):
    return prepared_version(released_commit)
