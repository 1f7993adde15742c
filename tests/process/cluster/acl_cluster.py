"""Settings and writes for a cluster with ACLs."""

from typing import Final

from tests.support.waiting import eventually

from ..harness.fleet import Node
from ..harness.http import Json

TOGETHER_S: Final = 60.0
SERVERS, CLIENTS = ("dc1-s1", "dc1-s2", "dc1-s3"), ("busy", "idle")
MANAGEMENT: Final = "aaaaaaaa-0000-4000-8000-000000000001"
TOKENS: Final = " ".join(f'{use} = "{MANAGEMENT}"' for use in ("initial_management", "agent", "dns"))
ACL: Final = f'-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ {TOKENS} }} }}'


def put(node: Node, path: str, body: Json = None) -> Json:
    """Repeats a write until it succeeds: a loaded cluster may be in an election."""
    return eventually(lambda: node.api.put(path, body).raise_for_status(), TOGETHER_S, path).json()
