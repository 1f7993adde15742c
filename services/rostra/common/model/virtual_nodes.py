"""Virtual nodes hold the services, checks and sessions that clients create through a gateway replica, which has no agent and no node of its
own (docs/design/local.md#applications-without-an-agent). No I/O.

Each client IP address gets one virtual node, and there is one shared node without an address. A replica is a stateless process that
connects directly to the servers. A *runner* is an agent that runs the active checks (such as HTTP and TCP) of nodes without an agent.
"""

import uuid
from collections.abc import Mapping
from ipaddress import IPv6Address, ip_address
from typing import Final

from msgspec.structs import replace

from rostra.common.model.catalog import EXTERNAL_NODE, SERVICE_MAINTENANCE, Check, Node
from rostra.common.model.runners import NOT_RUN

VIRTUAL_PREFIX: Final = "agentless"
"""The name of the shared virtual node, and the prefix of all the others."""
VIRTUAL_END: Final = VIRTUAL_PREFIX + "."
"""A name that sorts after every virtual node name, for range scans."""
VIRTUAL_KEY: Final = "rostra-agentless"
VIRTUAL_META: Final[Mapping[str, str]] = frozendict({**EXTERNAL_NODE, VIRTUAL_KEY: "true"})
VIRTUAL_LEVEL: Final = 7
"""The version of the command format (the "level") that all servers must understand before a service may be registered on a virtual node."""
NO_RUNNER: Final = (
    f"{NOT_RUN}there is no passing runner; set external_checks.enabled and external_checks.allow on the servers, "
    "and with ACLs also external_checks.token. A server runs no external checks unless it has the local role, in a process with "
    "these settings"
)
"""The output of an active check that was registered while nothing could run it."""
LOOPBACK: Final = "its target is a loopback address, but the runner is on another host; use the application's network address"
UNCONFIRMED: Final = (
    "Restored from a backup, and not yet confirmed by a heartbeat or a registration. To confirm it, disable maintenance mode."
)
"""The reason for the maintenance mode that a restore sets. Catalogs and backups store this text, so it must not change."""
CONFIRM_ALL: Final = "rostra maint -restored -disable"
REPORT_S: Final = 5.0
"""How often a replica reports to the leader."""
FAST_REPORT_S: Final = 1.0
"""How often a gateway replica reports while virtual nodes exist, so that the leader notices a delay."""
MAX_HEARTBEATS_PER_REPORT: Final = 2048
"""The maximum number of TTL heartbeats that one report carries."""
_ID_NAMESPACE: Final = uuid.UUID("6f1d3c52-8a47-4b0e-9c35-d2e7a1b84f60")


def has_virtual_name(name: str) -> bool:
    """Whether a virtual node could have this lowercase name."""
    return name == VIRTUAL_PREFIX or name.startswith(VIRTUAL_PREFIX + "-")


def is_virtual(node: Node | None) -> bool:
    return node is not None and VIRTUAL_KEY in node.meta and has_virtual_name(node.name)


def is_unconfirmed(check: Check) -> bool:
    """Whether this is the maintenance check that a restore has put on an instance, until the instance confirms that it still exists."""
    return check.notes == UNCONFIRMED and check.check_id.startswith(SERVICE_MAINTENANCE)


def is_loopback(host: str) -> bool:
    """Whether a connection to this name or address stays on the machine that opens it."""
    try:
        address = ip_address(host)
    except ValueError:
        return host.lower().rstrip(".").rpartition(".")[2] == "localhost"
    if isinstance(address, IPv6Address):
        address = address.ipv4_mapped or address
    return address.is_loopback or address.is_unspecified


def with_id(node: Node) -> Node:
    """Returns the virtual node with an ID that is derived from its name. Some clients, such as Traefik, distinguish instances by their
    node's ID."""
    return replace(node, id=str(uuid.uuid5(_ID_NAMESPACE, node.name)))


def virtual_name(client_address: str) -> str:
    """Returns the name of ``virtual_node``, without the cost of validating an IPv4 address."""
    is_ipv4 = client_address and ":" not in client_address
    return f"{VIRTUAL_PREFIX}-{client_address.replace('.', '-')}" if is_ipv4 else virtual_node(client_address).name


def virtual_node(client_address: str) -> Node:
    """Returns the node for a client's IP address, or the shared node if the address is empty. Raises ``ValueError``."""
    if not client_address:
        return Node(VIRTUAL_PREFIX, "", meta=dict(VIRTUAL_META))
    address = ip_address(client_address)
    if isinstance(address, IPv6Address):
        address = address.ipv4_mapped or IPv6Address(address.packed)  # drops the zone
    if address.is_unspecified:
        raise ValueError(f"{address} is not a valid host address")
    label = address.exploded.replace(".", "-").replace(":", "-")  # a compressed IPv6 address could end a DNS label with a hyphen
    return Node(f"{VIRTUAL_PREFIX}-{label}", str(address), meta=dict(VIRTUAL_META))
