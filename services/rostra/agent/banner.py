"""Formats the banner that an agent prints at startup: its name, roles, addresses and encryption settings."""

import socket
from typing import Final

from rostra.agent.own_ports import Port, is_in_use
from rostra.common.model.addresses import host_port
from rostra.common.model.identity import Identity
from rostra.common.net.listening import UNIX
from rostra.config import Settings
from rostra.version import VERSION

IN_USE: Final = "in use"


def banner(settings: Settings, identity: Identity) -> str:
    """Returns the banner of ``rostra agent``, in Consul's layout."""
    ports, addresses = settings.ports, settings.addresses
    agents = settings.tls.internal_rpc
    has_gossip_key = bool(settings.gossip.encrypt) or settings.admission.is_on
    automatic = str(agents.renews_itself).lower()
    encrypted, outgoing, incoming = (
        str(is_on).lower() for is_on in (has_gossip_key, agents.has_authority, agents.is_on and agents.verify_incoming)
    )
    in_gossip = f"{addresses.advertise} (LAN: {ports.serf_lan}, WAN: {ports.serf_wan})"
    http, grpc, dns = (IN_USE if _is_taken(settings, name) else getattr(ports, name) for name in ("http", "grpc", "dns"))
    rows = [
        ("Version", f"'{VERSION}'"),
        ("Node name", f"'{identity.name}'"),
        ("Node ID", f"'{identity.id}'"),
        ("Datacenter", f"'{identity.datacenter}'"),
        ("Server", f"{str(settings.server.enabled).lower()} (Bootstrap: {str(settings.server.bootstrap).lower()})"),
        ("Roles", ", ".join(settings.roles.run)),
        ("Client Addr", f"[{' '.join(addresses.client)}] (HTTP: {http}, HTTPS: {ports.https}, gRPC: {grpc}, DNS: {dns})"),
        ("Replica of", ", ".join(settings.roles.servers)) if settings.roles.is_replica else ("Cluster Addr", in_gossip),
        ("Encrypt", f"Gossip: {encrypted}, TLS-Outgoing: {outgoing}, TLS-Incoming: {incoming}, Auto-Encrypt-TLS: {automatic}"),
    ]
    lines = ["==> Starting rostra agent..."]
    if settings.dev:
        lines.append("==> Development mode is enabled: no data is persisted. Do not use it in production.")
    if settings.public_grpc.note:
        lines.append(f"==> Note: {settings.public_grpc.note}.")
    lines += [f"{name:>18}: {text}" for name, text in rows]
    return "\n".join([*lines, "", "==> Log data will now stream in as it occurs:", ""])


def dev_role_banner(settings: Settings) -> str:
    """Returns the banner of ``rostra ROLE -dev``, which lists its addresses. It is printed before the process waits for other roles."""
    roles, ports, addresses = settings.roles, settings.ports, settings.addresses
    listeners = {
        "gateway": [("HTTP", addresses.http, ports.http), ("HTTPS", addresses.https, ports.https), ("gRPC", addresses.grpc, ports.grpc)],
        "dns": [("DNS", addresses.dns, ports.dns)],
    }
    lines = [f"==> Starting rostra {roles.run[0]} {VERSION} in development mode. Do not use it in production."]
    for protocol, hosts, port in listeners.get(roles.run[0], ()):
        endpoints = [host if host.startswith(UNIX) else host_port(host, port) for host in hosts if port > 0]
        lines += [f"{protocol:>8}: {endpoint}" for endpoint in ([IN_USE] if _is_taken(settings, protocol.lower()) else endpoints)]
    if address := roles.grpc_addr or roles.dev_addr:
        lines.append(f"{'gRPC':>8}: {address}")
    return "\n".join([*lines, ""])


def _is_taken(settings: Settings, name: str) -> bool:
    """Whether the port ``name`` was left at its default and is in use on one of its addresses, so that the process will start without it.

    The port is probed here because the banner is printed before the listeners open.
    """
    if name not in settings.ports.unasked or (number := getattr(settings.ports, name)) <= 0:
        return False
    kinds = (socket.SOCK_STREAM, socket.SOCK_DGRAM) if name == "dns" else (socket.SOCK_STREAM,)
    hosts = [host for host in getattr(settings.addresses, name) if not host.startswith(UNIX)]
    return any(is_in_use(Port(host, number, kind)) for host in hosts for kind in kinds)
