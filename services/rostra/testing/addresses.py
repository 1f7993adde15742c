"""Allocates addresses and ports for test agents.

Each agent gets its own loopback address. So the default ports are free, and an application that still calls the agent of an earlier test
does not reach the next one. If the machine lacks these addresses, as macOS does, each agent gets its own ports instead.
"""

import ipaddress
import random
import socket
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, fields
from typing import Final

NETWORK: Final = "127.64.0.0/10"
SHARED_HOST: Final = "127.0.0.1"
_PORT_BLOCKS: Final = range(20_000, 32_000, 6)
"""The first port of each block. All are below the ephemeral ports, so that no outgoing connection takes a port while its agent starts or
restarts."""
_MIN_NETWORK_SIZE: Final = 256
_LOOPBACK: Final = ipaddress.IPv4Network("127.0.0.0/8")


@dataclass(frozen=True, slots=True)
class Ports:
    """The ports of an agent: Consul's defaults, or free ports where another process listens on all addresses."""

    http: int = 8500
    dns: int = 8600
    grpc: int = 8502
    server: int = 8300
    serf_lan: int = 8301

    @classmethod
    def free(cls, host: str) -> Ports:
        return cls(*(_free_port(host, getattr(DEFAULT_PORTS, field.name)) for field in fields(cls)))

    def flags(self) -> list[str]:
        named = [f"-{field.name.replace('_', '-')}-port={getattr(self, field.name)}" for field in fields(self)]
        return [*named, "-serf-wan-port=-1"]


DEFAULT_PORTS: Final = Ports()


def addresses(network: str) -> Iterator[str]:
    """Returns the addresses of ``network`` in turn, starting at a random one, so that concurrent test runs use different ones. Raises
    ``ValueError`` if the network is not a part of 127.0.0.0/8, or is small."""
    found = ipaddress.IPv4Network(network)
    if not found.subnet_of(_LOOPBACK) or found.num_addresses < _MIN_NETWORK_SIZE:
        raise ValueError(f"{network} is not a network of at least {_MIN_NETWORK_SIZE} addresses in {_LOOPBACK}")
    return _cycle_from(found, random.SystemRandom().randrange(found.num_addresses))


@contextmanager
def reserved_ports() -> Generator[Ports]:
    """Yields a random block of free ports on ``SHARED_HOST``. One more port of the block stays bound, so that other test runs skip it."""
    for first in random.SystemRandom().sample(_PORT_BLOCKS, len(_PORT_BLOCKS)):
        with socket.socket() as reservation:
            try:
                reservation.bind((SHARED_HOST, first))
            except OSError:
                continue
            ports = range(first + 1, first + _PORT_BLOCKS.step)
            if all(_free_port(SHARED_HOST, port) == port for port in ports):
                yield Ports(*ports)
                return
    raise OSError(f"no free ports on {SHARED_HOST}")


def _cycle_from(found: ipaddress.IPv4Network, number: int) -> Iterator[str]:
    while True:
        number = (number + 1) % found.num_addresses
        address = str(found[number])
        if not address.endswith((".0", ".255")):  # some programs treat these as network or broadcast addresses
            yield address


def _free_port(host: str, preferred: int) -> int:
    for port in (preferred, 0, 0, 0):
        with socket.socket(socket.AF_INET, socket.SOCK_STREAM) as tcp, socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp:
            try:
                tcp.bind((host, port))
                udp.bind((host, tcp.getsockname()[1]))
            except OSError:
                continue
            return int(tcp.getsockname()[1])
    raise OSError(f"no free port on {host}")
