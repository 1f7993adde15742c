"""The CPU time that a check runner spends on a new virtual node, with 100 and with 10,000 existing ones.

The runner is a client agent, so its time includes nothing of the server. The exit status is 1 if the ratio exceeds 2.
"""

import statistics
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from ipaddress import IPv4Address
from pathlib import Path
from typing import Final

import psutil

sys.path.insert(0, str(Path(__file__).parents[1]))

from rostra.common.model.virtual_nodes import virtual_node
from tests.process.harness.machines import Machine, Site

SIZES: Final = (100, 10_000)
NEW: Final = 50
ROUNDS: Final = 7
PAUSE_S: Final = 0.03
"""Between two new nodes, so that the runner handles each one separately."""
RUNNER: Final = '-hcl=external_checks { enabled = true allow = ["127.64.0.0/10"] }'


def register(server: Machine, number: int) -> str:
    node = virtual_node(str(IPv4Address("127.64.0.1") + number))
    server.api.register(node.name, node.address, NodeMeta=node.meta, Service={"Service": f"app-{number % 100}"})
    return node.name


def settled_cpu_s(runner: Machine) -> float:
    """Returns the runner's CPU time once it is idle."""
    process = psutil.Process(runner.process.pid)
    while process.cpu_percent(0.5) > 3:
        pass
    return float(sum(process.cpu_times()[:2]))


def cost_ms(server: Machine, runner: Machine, first: int) -> float:
    before, names = settled_cpu_s(runner), []
    for number in range(first, first + NEW):
        names.append(register(server, number))
        time.sleep(PAUSE_S)
    used_s = settled_cpu_s(runner) - before
    for name in names:
        server.api.deregister(name)
    return used_s / NEW * 1000


def main() -> int:
    costs = []
    with tempfile.TemporaryDirectory() as directory, Site(Path(directory)) as site, ThreadPoolExecutor(8) as pool:
        server = site.server("server").serves()
        runner = site.agent("runner", f"-retry-join={server.lan}", RUNNER).serves()
        for size in SIZES:
            list(pool.map(lambda number: register(server, number), range(size - NEW)))
            costs.append(statistics.median(cost_ms(server, runner, 2 * size + turn * NEW) for turn in range(ROUNDS)))
            print(f"{size:>6,} nodes: {costs[-1]:.1f} ms for each new one", flush=True)
    print(f"ratio: {costs[1] / costs[0]:.2f}")
    return int(costs[1] > 2 * costs[0])


if __name__ == "__main__":
    sys.exit(main())
