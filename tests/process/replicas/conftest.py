"""Fixtures of the tests of replicas."""

from contextlib import ExitStack

import pytest


@pytest.fixture
def owned():
    """Returns its argument, a deployment, and stops it after the test."""
    with ExitStack() as stack:

        def own(deployment):
            stack.callback(deployment.stop)
            return deployment

        yield own
