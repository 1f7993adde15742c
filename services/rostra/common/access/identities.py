"""Templated policies: rules that are made from a name. Service and node identities are two of them
(https://developer.hashicorp.com/consul/api-docs/acl/templated-policies)."""

import json
from collections.abc import Sequence
from typing import Final

from rostra.common.access.permissions import Policy
from rostra.common.access.rules import read_rules
from rostra.errors import BadRequest

VARIABLE: Final = "{{.Name}}"
SERVICE: Final = "builtin/service"
NODE: Final = "builtin/node"
DNS: Final = "builtin/dns"
TEMPLATES: Final = {
    SERVICE: """\
service "{{.Name}}" { policy = "write" }
service "{{.Name}}-sidecar-proxy" { policy = "write" }
service_prefix "" { policy = "read" }
node_prefix "" { policy = "read" }
""",
    NODE: """\
node "{{.Name}}" { policy = "write" }
service_prefix "" { policy = "read" }
""",
    DNS: """\
node_prefix "" { policy = "read" }
service_prefix "" { policy = "read" }
query_prefix "" { policy = "read" }
""",
    "builtin/nomad-server": """\
acl = "write"
agent_prefix "" { policy = "read" }
node_prefix "" { policy = "read" }
service_prefix "" { policy = "write" }
""",
    "builtin/nomad-client": """\
agent_prefix "" { policy = "read" }
node_prefix "" { policy = "read" }
service_prefix "" { policy = "write" }
key_prefix "" { policy = "read" }
""",
}
"""The text of each templated policy. Those with ``VARIABLE`` need a name."""


def render(template: str, name: str = "") -> str:
    """Returns the text of a templated policy for this name. Any name is allowed, even one with quotes."""
    text = TEMPLATES.get(template)
    if text is None:
        raise BadRequest(f"unknown templated policy {json.dumps(template)}: must be one of: {', '.join(TEMPLATES)}", field="TemplateName")
    if VARIABLE in text and not name:
        raise BadRequest(f"{template} requires a name", field="TemplateVariables.Name")
    return text.replace(VARIABLE, json.dumps(name, ensure_ascii=False)[1:-1])


def templated_policy(template: str, name: str = "", datacenters: Sequence[str] = ()) -> Policy:
    """Returns the rules of a templated policy for this name."""
    return Policy(f"{template} {name}".rstrip(), read_rules(render(template, name)).rules, datacenters)


def service_identity(name: str, datacenters: Sequence[str] = ()) -> Policy:
    """Returns the policy that lets a service register itself and its sidecar proxy, and discover other services."""
    return templated_policy(SERVICE, name, datacenters)


def node_identity(name: str, datacenter: str) -> Policy:
    """Returns the policy that lets an agent register its node. It is valid only in the node's datacenter."""
    return templated_policy(NODE, name, (datacenter,))
