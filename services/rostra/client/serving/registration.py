"""Validates the arguments that the ASGI, WSGI and gRPC forms of ``registered`` share, and builds the service instance of this process."""

import os
import secrets
from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace
from ipaddress import IPv6Address, ip_address
from typing import Any, Final

from rostra.client import Check, Client, Service
from rostra.client.errors import BadSetting
from rostra.client.http import Http
lazy from rostra.client import sync

WAIT_S: Final = 5.0
"""How long a process keeps serving after it has deregistered, by default.

Watches react within milliseconds, and services have a DNS TTL of 0 by default. The remaining time is for caches that keep a response for
some seconds anyway. It must fit into the supervisor's stop timeout: 10 s for Docker, 30 s for gunicorn and Kubernetes.
"""
TTL_S: Final = 10.0
TTL_MIN_S: Final = 1.0
DEREGISTER_AFTER_S: Final = 60.0
"""How long the heartbeat check is critical before the agent removes the instance. Agents accept no lower value."""
PORT_MAX: Final = 65535

type AnyClient = Client | sync.Client
type SocketAddress = tuple[str, int]
"""The address and the port of a listening socket."""


@dataclass(frozen=True)
class Registration:
    """The validated arguments of ``registered``.

    A service whose ``port`` is 0 gets the port of its server. ``wait`` is how long the process keeps serving after it has deregistered.
    ``ttl`` is the time without a heartbeat after which the instance is no longer discovered.
    """

    service: Service
    wait: float = WAIT_S
    ttl: float = TTL_S
    client: Client | None = None

    @classmethod
    def of(cls, service: str | Service, wait: float, ttl: float, client: AnyClient | None) -> Registration:
        """Validates the arguments. Raises ``BadSetting``, which names the invalid one."""
        if isinstance(service, str):
            service = Service(service)
        if not isinstance(service, Service) or not service.name:
            raise BadSetting(f"service: expected a name, or a Service with a name, not {service!r}")
        if service.id:
            raise BadSetting(f"service.id: must be omitted, because each process gets its own ID; got {service.id!r}")
        if not 0 <= service.port <= PORT_MAX:
            raise BadSetting(f"service.port: expected 1 to {PORT_MAX}, or 0 to use the server's port, not {service.port}")
        if not isinstance(wait, int | float) or not 0 <= wait < float("inf"):
            raise BadSetting(f"wait: expected seconds, not {wait!r}")
        if not isinstance(ttl, int | float) or not TTL_MIN_S <= ttl < float("inf"):
            raise BadSetting(f"ttl: expected at least {TTL_MIN_S:g} s, not {ttl!r}")
        inner = getattr(client, "_inner", client)
        if inner is not None and not isinstance(inner, Client):
            raise BadSetting(f"client: expected a Client, as in Client('127.0.0.1:8500'), not {type(client).__name__}")
        return cls(service, wait, ttl, inner)

    def connect(self) -> Http:
        """Returns a separate HTTP client for the agent, so that the application can keep using its own."""
        return Http((self.client or Client())._http._settings)

    def instance_at(self, sockets: Collection[SocketAddress] | None) -> Service:
        """Returns the instance to register for this process, with a new ID on each call. The argument lists the addresses on which the
        server listens, or is None if they are unknown."""
        port = self.service.port or _only_port(sockets)
        identity = f"{self.service.name}-{os.getpid()}-{secrets.token_hex(4)}"
        heartbeat = Check(
            id=f"{identity}:heartbeat", name="Heartbeat of the process", ttl=self.ttl, status="passing", deregister_after=DEREGISTER_AFTER_S
        )
        address = self.service.address or _address([host for host, number in sockets or () if number == port])
        copies = [replace(check, id=f"{identity}:check:{check.id}") for check in self.service.checks if _needs_copy(check)]
        return replace(self.service, id=identity, port=port, address=address, checks=(heartbeat, *self.service.checks, *copies))


def tcp_addresses(names: Iterable[Any]) -> set[SocketAddress]:
    """Returns the address and port of each TCP socket name. Unix sockets, whose names are strings, are skipped."""
    return {(name[0].partition("%")[0], name[1]) for name in names if isinstance(name, tuple)}


def _needs_copy(check: Check) -> bool:
    """Whether the check also needs a copy with an ID that is unique to this process.

    If a check has a fixed ID, the next process that registers it on this node moves it to its own instance, and this instance loses it.
    That ID must stay, because sessions and alerts may refer to it. A TTL check is not copied, because the copy would get no reports.
    """
    has_ttl = any(value for name, value in check.to_json().items() if name.upper() == "TTL")
    return bool(check.id) and not has_ttl


def _only_port(sockets: Collection[SocketAddress] | None) -> int:
    if sockets is None:
        raise BadSetting(
            "service.port: only Linux tells which port this server listens on: specify the port, as in Service('web', port=80)"
        )
    ports = sorted({port for _, port in sockets})
    if len(ports) != 1:
        found = f"listens on the ports {', '.join(map(str, ports))}" if ports else "listens on no TCP port"
        raise BadSetting(f"service.port: the process {found}: specify the port that clients use, as in Service('web', port=80)")
    return ports[0]


def _address(hosts: Collection[str]) -> str:
    """Returns the address to register, preferring one that is not loopback, and then IPv4. Returns an empty string, which means the
    node's address, if the server listens on all addresses."""
    addresses = [ip_address(host) for host in hosts]
    plain = [(isinstance(one, IPv6Address) and one.ipv4_mapped) or one for one in addresses]
    if not plain or any(address.is_unspecified for address in plain):
        return ""
    return str(min(plain, key=lambda address: (address.is_loopback, address.version, int(address))))
