"""A catalog of dual-stack nodes that all run the service ``web``. The tag ``first-N`` selects the first N instances."""

from dataclasses import dataclass
from ipaddress import ip_address
from itertools import batched
from typing import Any, Final

import httpx

from tests.support.consul import Agent

SIZES: Final = (1, 30, 100, 101, 300, 1024, 5000)
"""About 30 addresses fit in 512 bytes, and BIND accepts 100 records. With long names, 300 SRV records exceed the 16 KiB that compression
pointers reach, and 1,024 exceed 64 KiB."""
_NODES_PER_TRANSACTION: Final = 32


@dataclass(frozen=True)
class Fleet:
    """``version`` is the IP version of the nodes' main addresses, and of all DNS traffic. ``domain`` ends each node name."""

    version: int
    domain: str

    @property
    def loopback(self) -> str:
        return "127.0.0.1" if self.version == 4 else "::1"

    @property
    def server(self) -> str:
        return f"db1{self.domain}"

    def node(self, number: int) -> str:
        return f"ip-{self.address(number, 4).replace('.', '-')}{self.domain}"

    def address(self, number: int, version: int) -> str:
        return str(ip_address("10.20.0.1" if version == 4 else "fd00:20::1") + number)

    def register(self, agent: Agent, size: int = SIZES[-1]) -> None:
        with httpx.Client(timeout=60, trust_env=False, verify=False) as client:
            for numbers in batched(range(size), _NODES_PER_TRANSACTION, strict=False):
                operations = [operation for number in numbers for operation in self._operations(number)]
                client.put(f"http://{agent.http_address}/v1/txn", json=operations).raise_for_status()

    def _operations(self, number: int) -> list[dict[str, Any]]:
        tagged = {f"lan_ipv{version}": self.address(number, version) for version in (4, 6)}
        node = {"Node": self.node(number), "Address": self.address(number, self.version), "TaggedAddresses": tagged}
        service = {"ID": "web", "Service": "web", "Port": 80, "Tags": [f"first-{size}" for size in SIZES if number < size]}
        return [{"Node": {"Verb": "set", "Node": node}}, {"Service": {"Verb": "set", "Node": node["Node"], "Service": service}}]
