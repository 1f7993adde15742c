"""Validates and completes the configuration of a replica: a process that runs only dns or the gateway, belongs to no node, and connects to
the servers that ``-servers`` names (docs/design/processes.md).

``Merged`` holds the merged settings by path: ``given`` has the paths that a file, variable or flag has set, and ``derive`` sets a computed
value. ``Diagnostics`` collects warnings, and *problems*, which prevent the start.

A replica's name changes at each start, so that it never waits for its predecessor to release the name.
"""

import os
import re
from functools import cache
from typing import Final

from rostra.config.addresses.machine import Machine, is_unspecified
from rostra.config.merged import Merged
from rostra.config.raw_values import Diagnostics
from rostra.config.roles import WITHOUT_LISTENER
from rostra.config.rules import LABEL_MAX

DIRECTORY_PREFIX: Final = "rostra-replica-"

_PER_CLIENT: Final = ("limits.http_max_conns_per_client", "limits.http_max_watch_conns_per_client")
"""The per-client limits. They are disabled unless one of them is set, because all clients behind a load balancer share its address."""

_NO_SERVER: Final = "a replica is not a server"
_NO_GOSSIP: Final = "a replica does not join the gossip pool"
_NO_NODE: Final = "a replica is not part of a node"
REFUSED_WITH_SERVERS: Final = {
    "server": _NO_SERVER,
    "bootstrap": _NO_SERVER,
    "bootstrap_expect": _NO_SERVER,
    "init": _NO_SERVER,
    "init_from": f"{_NO_SERVER}, and gets its certificate with -invite-file",
    "auto_encrypt.tls": "a replica gets its certificate with -invite-file, or from the files of the tls block",
    "start_join": _NO_GOSSIP,
    "retry_join": _NO_GOSSIP,
    "node_id": _NO_NODE,
    "full_gateway": _NO_NODE,
    "upstreams.gossip": _NO_NODE,
    "upstreams.consensus": _NO_NODE,
    "upstreams.local": _NO_NODE,
    "upstreams.catalog": "a replica uses the catalogs of the servers",
    "grpc_addr": "other roles do not connect to a replica",
}


def resolve_replica(merged: Merged, role: str | None, machine: Machine, diagnostics: Diagnostics, *, is_dev: bool) -> None:
    """Reports settings that contradict ``-servers``, and decides the name and the directory of a replica. Must run before the rules of
    admission (getting a certificate from the cluster), which keep their files in that directory."""
    values, origin = merged.values, merged.origin("servers")
    if not values["servers"]:
        return
    roles = (role,) if role is not None else values["roles"]
    if is_dev or not roles or not WITHOUT_LISTENER.issuperset(roles):
        diagnostics.problem(
            origin,
            "servers is only valid for rostra dns, rostra gateway and rostra agent -roles dns,gateway, without -dev; "
            "to join a node to a cluster, use -retry-join",
        )
        merged.derive("servers", (), origin)
        return
    for path, why in REFUSED_WITH_SERVERS.items():
        if values[path]:
            diagnostics.problem(merged.origin(path), f"{path} conflicts with -servers: {why}")
            merged.derive(path, type(values[path])(), origin)
    if values["dns_config.workers"] > 1:
        diagnostics.problem(merged.origin("dns_config.workers"), "dns_config.workers conflicts with -servers: start more replicas instead")
    if not merged.given.intersection(_PER_CLIENT):
        for path in _PER_CLIENT:
            merged.derive(path, 0, origin)
    merged.derive("node_name", _name(values["node_name"] or machine.host_name), origin)
    parent = values["data_dir"] or os.environ.get("TMPDIR") or "/tmp"  # noqa: S108 (the name is random, and the directory must be new)
    has_files = values["invite"] or values["invite_file"]
    merged.derive("data_dir", os.path.join(parent, DIRECTORY_PREFIX + _suffix()) if has_files else "", origin)


def resolve_replica_address(merged: Merged, machine: Machine) -> None:
    """Chooses the address that a replica reports as its own. No other process connects to it, so any of the machine's addresses will do."""
    values = merged.values
    is_without_node = WITHOUT_LISTENER.issuperset(values["roles"]) and not values["upstreams.gossip"]
    if is_without_node and not values["advertise_addr"]:
        found = (values["bind_addr"], *(each.address for each in (*machine.private(), *machine.ipv6())), "127.0.0.1")
        merged.derive("advertise_addr", next(each for each in found if each and not is_unspecified(each)), "this machine")


@cache
def _suffix() -> str:
    """Returns the random suffix of the replica's name and directory. It is new at each start, and stays the same when the configuration is
    reloaded."""
    return os.urandom(4).hex()


def _name(host: str) -> str:
    """Returns one DNS label: as much of the host's first label as fits, and the suffix."""
    label = re.sub(r"[^A-Za-z0-9]+", "-", host.partition(".")[0])[: LABEL_MAX - len(_suffix()) - 1].strip("-")
    return f"{label or 'replica'}-{_suffix()}"
