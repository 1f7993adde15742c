"""The built-in policy ``builtin/global-read-only``. The module performs no I/O."""

from typing import Final

from rostra.catalog.store.access_tables import AccessTables
from rostra.common.model.access import READ_ONLY_POLICY, Policy
from rostra.errors import BadRequest

PREFIX: Final = "builtin/"
NAME: Final = f"{PREFIX}global-read-only"
RULES: Final = """\
acl = "read"
keyring = "read"
operator = "read"
agent_prefix "" { policy = "read" }
event_prefix "" { policy = "read" }
key_prefix "" { policy = "read" }
node_prefix "" { policy = "read" }
query_prefix "" { policy = "read" }
service_prefix "" {
  policy = "read"
  intentions = "read"
}
session_prefix "" { policy = "read" }
"""
POLICY: Final = Policy(READ_ONLY_POLICY, NAME, "Grants every right to read", RULES)


def check_policy(tables: AccessTables, policy: Policy) -> None:
    """Raises ``BadRequest`` if a write changes the built-in policy's rules or datacenters, or gives another policy its prefix."""
    if policy.id != READ_ONLY_POLICY:
        if policy.name.lower().startswith(PREFIX):
            raise BadRequest(f'Invalid Policy: names that start with "{PREFIX}" are reserved', field="Name")
    else:
        old = tables.policies.get(READ_ONLY_POLICY) or POLICY
        for field, is_changed in (("Rules", policy.rules != old.rules), ("Datacenters", policy.datacenters != old.datacenters)):
            if is_changed:
                raise BadRequest(f"Changing the {field} of the {NAME} policy is not permitted", field=field)
