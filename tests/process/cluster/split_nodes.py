"""Nodes whose roles have separate addresses."""

import itertools

from tests.support.ports import Ports

from ..harness.defaults import STABLE_LEADER
from ..harness.deployment import Deployment
from ..harness.split import PARTS, SplitServer

SOON_S = 40.0
EAGER = "-retry-interval=500ms"


class Site:
    """Makes nodes on addresses of their own, and ends them."""

    def __init__(self, directory, stack):
        self._directory, self._stack = directory, stack
        self._hosts = (f"127.6.60.{number}" for number in itertools.count(1))

    def split(self, name, *flags):
        return self.keep(SplitServer(self._directory / name, name, [next(self._hosts) for _ in PARTS], EAGER, *flags))

    def agent(self, name, *flags, commands=("agent",)):
        host, ports, directory = next(self._hosts), Ports.free(), self._directory / name
        own = [f"-node={name}", f"-bind={host}", f"-data-dir={directory}/data", EAGER, STABLE_LEADER, *ports.flags(), *flags]
        return self.keep(Deployment(directory, name, ports, {each: [each, *own] for each in commands}, directory / "data", host))

    def keep(self, node):
        self._stack.callback(lambda: print(f"=== {node.node}\n{node.output}"))
        self._stack.callback(node.stop)
        return node


def join(node):
    return f"-retry-join={node.address}:{node.ports.serf_lan}"
