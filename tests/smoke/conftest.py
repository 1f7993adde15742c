"""The fixtures of the process tests."""

from ..process.conftest import agent, node, program, shared_dev, shared_six, six, start_dev

__all__ = ["agent", "node", "program", "shared_dev", "shared_six", "six", "start_dev"]
