"""Nodes whose roles have separate addresses."""

from __future__ import annotations

import itertools

from tests.support.ports import Ports

from ..harness.defaults import STABLE_LEADER
from ..harness.deployment import Deployment
from ..harness.split import PARTS, SplitServer

SOON_S = 40.0
EAGER = "-retry-interval=500ms"


class Site:
    """Makes nodes on addresses of their own, and ends them."""

    def __init__(self, folder, stack):
        self._folder, self._stack = folder, stack
        self._hosts = (f"127.6.60.{number}" for number in itertools.count(1))

    def split(self, name, *flags):
        return self.keep(SplitServer(self._folder / name, name, [next(self._hosts) for _ in PARTS], EAGER, *flags))

    def agent(self, name, *flags, commands=("agent",)):
        host, ports, folder = next(self._hosts), Ports.free(), self._folder / name
        own = [f"-node={name}", f"-bind={host}", f"-data-dir={folder}/data", EAGER, STABLE_LEADER, *ports.flags(), *flags]
        return self.keep(Deployment(folder, name, ports, {each: [each, *own] for each in commands}, folder / "data", host))

    def keep(self, node):
        self._stack.callback(lambda: print(f"=== {node.node}\n{node.output}"))
        self._stack.callback(node.stop)
        return node


def join(node):
    return f"-retry-join={node.address}:{node.ports.serf_lan}"
