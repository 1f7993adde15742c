"""Access control of the fleet: everything is denied by default, and agents, DNS, services and the load each have a token of their own."""

from __future__ import annotations

import uuid
from collections.abc import Iterable, Iterator
from typing import Final

from ..harness.http import Json

SERVICE: Final = "web"
"""What every client offers."""
PROGRAMS: Final = "programs"
"""A node without an agent, for sessions."""
LOAD_RULES: Final = " ".join(f'{kind}_prefix "" {{ policy = "write" }}' for kind in ("node", "service", "key", "session"))


def secret_of(name: str) -> str:
    return str(uuid.uuid5(uuid.NAMESPACE_OID, f"secret of {name}"))


def accessor_of(name: str) -> str:
    return str(uuid.uuid5(uuid.NAMESPACE_OID, f"accessor of {name}"))


def acting_as(name: str) -> dict[str, str]:
    """Headers of a request with the token of this name; without a name, with none."""
    return {"X-Consul-Token": secret_of(name)} if name else {}


def other_name(node: str) -> str:
    """The name that a node gets if it is renamed. The next time, it gets the first one again."""
    return node[:-1] if node.lower().endswith("x") else node + ("X" if node.isupper() else "x")


def settings_of(node: str) -> str:
    owners = {"initial_management": "operator", "agent": node, "dns": "dns", "config_file_service_registration": SERVICE}
    tokens = " ".join(f'{use} = "{secret_of(owner)}"' for use, owner in owners.items())
    return f'acl {{ enabled = true default_policy = "deny" down_policy = "extend-cache" tokens {{ {tokens} }} }}'


def token(name: str, **rights: Json) -> Json:
    """The body that creates a token; with the rights of the load unless others are given."""
    return {"AccessorID": accessor_of(name), "SecretID": secret_of(name), **(rights or {"Policies": [{"Name": "load"}]})}


def first_requests(nodes: Iterable[str]) -> Iterator[tuple[str, Json]]:
    """Paths and bodies of what the operator creates in a new cluster."""
    yield "/v1/acl/policy", {"Name": "load", "Rules": LOAD_RULES}
    yield "/v1/acl/token", token("load")
    yield "/v1/acl/token", token("dns", TemplatedPolicies=[{"TemplateName": "builtin/dns"}])
    yield "/v1/acl/token", token(SERVICE, ServiceIdentities=[{"ServiceName": SERVICE}])
    for node in nodes:
        names = (node.upper(), other_name(node), other_name(node).upper())
        yield "/v1/acl/policy", {"Name": node, "Rules": " ".join(f'node "{name}" {{ policy = "write" }}' for name in names)}
        yield "/v1/acl/token", token(node, NodeIdentities=[{"NodeName": node, "Datacenter": "dc1"}], Policies=[{"Name": node}])
