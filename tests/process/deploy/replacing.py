"""Replaces the version that nodes run."""

import signal

from ..harness.fleet import Node
from ..harness.program import Program

SOON_S = 60.0


def replace(program: Program, *nodes: Node) -> None:
    for node in nodes:
        if node.is_up:
            node.only.send(signal.SIGTERM)
            assert node.only.wait(SOON_S) == 0, node.output
    for node in nodes:
        node.program = program
        node.bring_back("agent")
