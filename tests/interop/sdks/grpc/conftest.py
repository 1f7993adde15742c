"""The fixtures of the xDS scenes. test_xds.py has the commands of its own callers."""

from tests.process.conftest import agent, shared_dev, start_dev, start_durable
from tests.process.xds.conftest import backends, dial

__all__ = ["agent", "backends", "dial", "shared_dev", "start_dev", "start_durable"]
