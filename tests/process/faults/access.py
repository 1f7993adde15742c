"""Access control of the fleet: everything is denied by default, and agents, DNS, services and the load each have a token of their own."""

import uuid
from collections.abc import Iterator, Mapping
from typing import Final

from ..harness.defaults import GOSSIP_KEY
from ..harness.http import Json

PRIMARY: Final = "dc1"
FAR: Final = "dc2"
"""The second datacenter, which copies the tokens."""
REPLICATION: Final = "replication"
"""The token with which it does so, and its policy."""
SERVICE: Final = "web"
"""What every client offers."""
PROGRAMS: Final = "programs"
"""A node without an agent, for sessions."""
RUNNER: Final = "runner"
"""The token for the checks of external nodes."""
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


def settings_of(node: str, *, is_far: bool) -> str:
    """For an agent that is set up manually."""
    owners = {"agent": node, "dns": "dns", "config_file_service_registration": SERVICE}
    owners |= {"replication": REPLICATION} if is_far else {"initial_management": "operator"}
    tokens = " ".join(f'{use} = "{secret_of(owner)}"' for use, owner in owners.items())
    policies = 'default_policy = "deny" down_policy = "extend-cache" enable_token_replication = true'
    return f'encrypt = "{GOSSIP_KEY}" primary_datacenter = "{PRIMARY}" acl {{ enabled = true {policies} tokens {{ {tokens} }} }}'


REPLICA_SETTINGS: Final = (
    f'acl {{ enabled = true default_policy = "deny" tokens {{ agent = "{secret_of("dns")}" dns = "{secret_of("dns")}" }} }}'
)
"""For a replica that is set up manually. It must read all nodes to find the servers, as the token of DNS may."""
SECURE_SETTINGS: Final = f'acl {{ tokens {{ config_file_service_registration = "{secret_of(SERVICE)}" }} }}'
"""An admitted agent gets its other tokens from the cluster."""


def token(name: str, **permissions: Json) -> Json:
    """The body that creates a token; with the permissions of the load unless others are given."""
    return {"AccessorID": accessor_of(name), "SecretID": secret_of(name), **(permissions or {"Policies": [{"Name": "load"}]})}


def service_token(name: str) -> Json:
    return token(name, ServiceIdentities=[{"ServiceName": SERVICE}])


def replication_token() -> Json:
    return token(REPLICATION, Policies=[{"Name": REPLICATION}])


def requests_for_programs() -> Iterator[tuple[str, Json]]:
    """Paths and bodies of what the operator creates in a new cluster."""
    yield "/v1/acl/policy", {"Name": "load", "Rules": LOAD_RULES}
    yield "/v1/acl/token", token("load")
    yield "/v1/acl/token", token(RUNNER)
    yield "/v1/acl/token", service_token(SERVICE)


def requests_for_operator() -> Iterator[tuple[str, Json]]:
    """A secure cluster has chosen its first management token itself."""
    yield "/v1/acl/token", token("operator", Policies=[{"Name": "global-management"}])


def requests_for_agents(datacenters: Mapping[str, str]) -> Iterator[tuple[str, Json]]:
    """For agents that are set up manually. ``datacenters`` has that of each node."""
    yield "/v1/acl/token", token("dns", TemplatedPolicies=[{"TemplateName": "builtin/dns"}])
    yield "/v1/acl/policy", {"Name": REPLICATION, "Rules": 'acl = "write"'}
    yield "/v1/acl/token", replication_token()
    for node, datacenter in datacenters.items():
        names = (node.upper(), other_name(node), other_name(node).upper())
        yield "/v1/acl/policy", {"Name": node, "Rules": " ".join(f'node "{name}" {{ policy = "write" }}' for name in names)}
        yield "/v1/acl/token", token(node, NodeIdentities=[{"NodeName": node, "Datacenter": datacenter}], Policies=[{"Name": node}])
