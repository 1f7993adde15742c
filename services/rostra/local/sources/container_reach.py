"""Finds the service instances of containers that cannot be reached at their registered address, although the container engine has not
reported a problem.

It probes their ports while the engine does not respond. It also detects an agent that runs in a container and mistakes its own address for
the machine's. A ``Group`` holds the instances of one container.
"""

import asyncio
import contextlib
import errno
import socket
import sys
from collections.abc import Collection, Iterable
from typing import Final

from msgspec.structs import replace

from rostra.common.model.catalog import Check, HealthStatus, Service
from rostra.connecting.streams import open_streams
from rostra.local.checks.udp import PROBE
from rostra.local.records import STATED
from rostra.local.sources.container_responses import Container
from rostra.local.sources.feed import Group

CONNECT_S: Final = 5.0
"""Linux needs 3 s to find out that a neighbour is gone."""
MAX_CONCURRENT_PROBES: Final = 64
"""Maximum number of concurrent connections."""
_POLL_S: Final = 0.25


def has_address(container: Container, address: str) -> bool:
    return any(address in (each.ipv4, each.ipv6) for each in (container.network_settings.networks or {}).values())


def without_ports_of_machine(group: Group, address: str, owner: Container, *, shares_network: bool) -> Group:
    """Omits the instances that use the node's ``address`` as if it were the machine's, although it belongs to the container ``owner``.

    ``shares_network`` means that the group's container is in the network namespace of ``owner``, so its inner ports do have that address.
    """
    bindings = owner.network_settings.ports or {}
    outer_ports = {each.host_port for inner, bound in bindings.items() for each in bound or () if each.host_port != inner.partition("/")[0]}
    reachable = [
        (service, checks)
        for service, checks in group.services
        if service.address != address or (shares_network and str(service.port) not in outer_ports)
    ]
    if len(reachable) == len(group.services):
        return group
    problem = (
        "the agent needs network_mode: host, or containers.network. "
        f"Its address {address} belongs not to the host but to the container {owner.name.removeprefix('/')}"
    )
    return replace(group, services=reachable, problem=problem)


async def closed_instances(groups: Iterable[Group], node_address: str) -> set[str]:
    """Tries each TCP or UDP instance, and returns the IDs of those whose port is certainly closed."""
    services = iter([service for group in groups for service, _ in group.services if service.port and "sctp" not in service.tags])
    closed = set()

    async def connect() -> None:
        for service in services:
            if all([await _is_closed(service, each, node_address) for each in _transports(service)]):
                closed.add(service.id)

    async with asyncio.TaskGroup() as tasks:
        for _ in range(MAX_CONCURRENT_PROBES):
            tasks.create_task(connect(), name="containers: connection")
    return closed


def with_closed(group: Group, closed: Collection[str]) -> Group:
    """Makes the instances with these IDs critical, through the check that shows the container's state (type ``STATED``)."""

    def updated(service: Service, check: Check) -> Check:
        if service.id not in closed or check.type != STATED:
            return check
        return replace(check, status=HealthStatus.CRITICAL, output="The container engine is not responding, and the port is closed.")

    if not any(service.id in closed for service, _ in group.services):
        return group
    return replace(group, services=[(service, [updated(service, check) for check in checks]) for service, checks in group.services])


def _transports(service: Service) -> tuple[str, ...]:
    """Returns the protocols that an instance may have. The tag alone proves nothing: ``SERVICE_TAGS`` can give it to any port."""
    if "udp" not in service.tags:
        return ("tcp",)
    return ("udp",) if service.id.endswith(":udp") else ("tcp", "udp")


async def _is_closed(service: Service, transport: str, node_address: str) -> bool:
    try:
        async with asyncio.timeout(CONNECT_S):
            if transport == "udp":
                await _exchange_datagram(service.address, service.port)
            else:
                _, writer = await open_streams(service.address, service.port)
                writer.transport.abort()
    except OSError as error:
        # A published port may still be forwarded to a container that is gone. At another address, a missing route proves nothing:
        # a machine never reaches its own containers in a macvlan network.
        return error.errno == errno.ECONNREFUSED or (error.errno == errno.EHOSTUNREACH and service.address == node_address)
    return False


async def _exchange_datagram(address: str, port: int) -> None:
    """Waits for a response or an ``OSError``. It polls, because an error on a transport with ``IP_RECVERR`` crashes uvloop."""
    with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM) as sender:
        sender.setblocking(False)
        if sys.platform == "linux":  # without this option, it reports no unreachable host for UDP
            option = (socket.IPPROTO_IPV6, socket.IPV6_RECVERR) if ":" in address else (socket.IPPROTO_IP, socket.IP_RECVERR)
            sender.setsockopt(*option, 1)
        sender.connect((address, port))
        sender.send(PROBE)
        while True:
            with contextlib.suppress(BlockingIOError):
                sender.recv(1)
                return
            await asyncio.sleep(_POLL_S)
