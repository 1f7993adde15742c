"""What an agent answers 200 to is done: the next read shows it, by HTTP and DNS, on any connection. With a process for each role, HTTP and
DNS have views of their own, which nobody waits for: there the change is seen a moment later."""

import pytest

from ..harness.deployment import Deployment
from .visibility import assert_each_change_is_seen_at_once

pytestmark = [pytest.mark.ci, pytest.mark.process]


def test_each_change_is_seen_at_once(node: Deployment) -> None:
    assert_each_change_is_seen_at_once(node)
