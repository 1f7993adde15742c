"""A build of rostra whose minutes are short: what a user may set to no less than a minute is seen within seconds."""

from rostra.cli.entry import main as run
from rostra.common.agent_api import rules
from rostra.local import driver

from ..harness.program import Program


def build() -> Program:
    """Services that have been critical for half a second may be deregistered, and are checked for five times a second."""
    return Program([], is_prepared=True, module="tests.process.cluster.hasty")


def main() -> int:
    """In a process of that build."""
    rules.DEREGISTER_MIN_S, driver.REAP_S = 0.5, 0.2
    return run()
