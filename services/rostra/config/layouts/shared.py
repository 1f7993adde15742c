"""Lets a server's five services (gossip, consensus, catalog, dns, gateway) start as separate processes from one shared configuration, of
which each uses its own part (docs/guides/operate/processes.md)."""

from typing import Final

from rostra.common.model.addresses import host_port
from rostra.config.layouts.dev_node import DEV_PORTS
from rostra.config.merged import Merged
from rostra.config.raw_values import Diagnostics
from rostra.config.values import lacks_port, shown

FULL_GATEWAY: Final = "full_gateway"
LOCAL_IN_GATEWAY: Final = "with full_gateway, rostra gateway already runs the local role: unset full_gateway to run rostra local"


def imply_server(merged: Merged, role: str | None) -> None:
    """Sets ``server`` for a single service that has a bootstrap setting."""
    for path in ("bootstrap", "bootstrap_expect"):
        if role is not None and merged.values[path] and "server" not in merged.given and not merged.values["servers"]:
            merged.derive("server", True, merged.origins[path])


def is_shared(merged: Merged, role: str) -> bool:
    """Whether the service has a setting that only makes sense for all services together."""
    values = merged.values
    addresses = (values["grpc_addr"], *values["upstreams.gossip"])
    return bool(values[FULL_GATEWAY] or values.get(f"upstreams.{role}") or any(map(lacks_port, addresses)))


def resolve_shared(merged: Merged, role: str | None, diagnostics: Diagnostics) -> bool:
    """Adds the default port to addresses that have none, and drops the service's own address. Must run after ``resolve_roles``.

    Returns whether the configuration is shared between hosts: it ``is_shared``, and has a TCP address for gossip. Other
    configurations get no inferred defaults, because they may forward ports or share a directory."""
    values, own = merged.values, f"upstreams.{role}"
    spans_hosts = role is not None and is_shared(merged, role) and any(not each.startswith("unix:") for each in values["upstreams.gossip"])
    if values.get(own):
        merged.derive(own, (), f"rostra {role}")
        merged.given.discard(own)
    for name in ("gossip", "consensus", "catalog", "local"):
        path = f"upstreams.{name}"
        values[path] = tuple(_with_port(each, name, merged.origin(path), diagnostics) for each in values[path])
    if role in ("gateway", "local") and lacks_port(values["grpc_addr"]):  # the gateway has ports.grpc instead
        merged.derive("grpc_addr", "", f"rostra {role}")
    values["grpc_addr"] = _with_port(values["grpc_addr"], role, merged.origin("grpc_addr"), diagnostics)
    if values[FULL_GATEWAY] and role == "gateway":
        merged.derive("roles", ("gateway", "local"), merged.origins[FULL_GATEWAY])
        if "ui_config.enabled" not in merged.given:
            merged.derive("ui_config.enabled", True, merged.origins[FULL_GATEWAY])
    elif values[FULL_GATEWAY] and role == "local":
        diagnostics.problem(merged.origin(FULL_GATEWAY), LOCAL_IN_GATEWAY)
    return spans_hosts


def _with_port(address: str, service: str | None, origin: str, diagnostics: Diagnostics) -> str:
    if not lacks_port(address):
        return address
    if not (port := DEV_PORTS.get(service or "", 0)):
        diagnostics.problem(origin, f"{shown(address)} must be host:port. Only {', '.join(DEV_PORTS)} have a default port")
    return host_port(address.strip("[]"), port)
