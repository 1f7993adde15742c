"""Finds the instances of containers at whose address nothing listens, although the engine has not said so."""

from __future__ import annotations

import asyncio
import errno
from collections.abc import Collection, Iterable
from typing import Final

from msgspec.structs import replace

from rostra.common.model.catalog import Check, HealthStatus, Service
from rostra.local.records import STATED
from rostra.local.sources.container_answers import Container
from rostra.local.sources.feed import Group

CONNECT_S: Final = 5.0
"""Linux needs 3 s to find out that a neighbour is gone."""
AT_ONCE: Final = 64
"""Most connections at the same time."""


def has_address(container: Container, address: str) -> bool:
    return any(address in (each.ipv4, each.ipv6) for each in (container.network_settings.networks or {}).values())


def without_ports_of_machine(group: Group, address: str, owner: Container, *, shares_network: bool) -> Group:
    """Leaves out the instances that take the node's ``address`` for the machine's, although it belongs to the container ``owner``.
    ``shares_network``: the group's container is in the network namespace of ``owner``, so its inner ports do have that address."""
    bindings = owner.network_settings.ports or {}
    outer_ports = {each.host_port for inner, bound in bindings.items() for each in bound or () if each.host_port != inner.partition("/")[0]}
    kept = [
        (service, checks)
        for service, checks in group.services
        if service.address != address or (shares_network and str(service.port) not in outer_ports)
    ]
    if len(kept) == len(group.services):
        return group
    problem = (
        f"the agent needs network_mode: host, or containers.network. Its address {address} is not the machine's, "
        f"but that of the container {owner.name.removeprefix('/')}"
    )
    return replace(group, services=kept, problem=problem)


async def closed_instances(groups: Iterable[Group], node_address: str) -> set[str]:
    """Connects to each TCP instance, and returns the IDs of those whose port is certainly closed."""
    services = iter([service for group in groups for service, _ in group.services if service.port and _is_tcp(service)])
    closed = set()

    async def connect() -> None:
        for service in services:
            if await _is_closed(service, node_address):
                closed.add(service.id)

    async with asyncio.TaskGroup() as tasks:
        for _ in range(AT_ONCE):
            tasks.create_task(connect(), name="containers: connection")
    return closed


def with_closed(group: Group, closed: Collection[str]) -> Group:
    """Makes the instances with these IDs critical."""

    def turned(service: Service, check: Check) -> Check:
        if service.id not in closed or check.type != STATED:
            return check
        return replace(check, status=HealthStatus.CRITICAL, output="The container engine does not answer, and the port is closed.")

    if not any(service.id in closed for service, _ in group.services):
        return group
    return replace(group, services=[(service, [turned(service, check) for check in checks]) for service, checks in group.services])


def _is_tcp(service: Service) -> bool:
    return "udp" not in service.tags and "sctp" not in service.tags


async def _is_closed(service: Service, node_address: str) -> bool:
    try:
        async with asyncio.timeout(CONNECT_S):
            _, writer = await asyncio.open_connection(service.address, service.port)
    except OSError as error:
        # A published port may still be forwarded to a container that is gone. At another address, a missing route proves nothing:
        # a machine never reaches its own containers in a macvlan network.
        return error.errno == errno.ECONNREFUSED or (error.errno == errno.EHOSTUNREACH and service.address == node_address)
    writer.transport.abort()
    return False
