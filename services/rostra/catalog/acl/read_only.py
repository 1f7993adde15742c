"""The built-in policy ``builtin/global-read-only``. The module performs no I/O.

Version 0.2 cannot handle its name, so storing it raises the cluster's command level, and makes a downgrade to that version impossible. The
policy is therefore always shown, but stored only once a write needs it.
"""

from typing import Final

from rostra.catalog.store.access_tables import AccessTables
from rostra.common.model.access import MANAGEMENT_POLICY, READ_ONLY_POLICY, AccessRecord, BindingRule, Policy, Role, Token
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


def unstored(tables: AccessTables) -> Policy | None:
    """Returns the policy if it is shown but not stored yet, and otherwise None. It has the management policy's creation index."""
    first = tables.policies.get(MANAGEMENT_POLICY)
    if first is None or READ_ONLY_POLICY in tables.policies:
        return None
    return Policy(READ_ONLY_POLICY, NAME, "Grants every right to read", RULES, (), first.create_index, first.create_index)


def is_referenced(policy_id: str, name: str) -> bool:
    """Whether this ID or name refers to the policy. If both are given, the ID decides."""
    return policy_id == READ_ONLY_POLICY if policy_id else name.lower() == NAME


def is_needed_by(record: AccessRecord) -> bool:
    """Whether the policy must be stored before this record is."""
    match record:
        case Policy():
            return record.id == READ_ONLY_POLICY
        case Role() | Token():
            return any(is_referenced(link.id, link.name) for link in record.policies)
        case BindingRule():
            return record.bind_type == "policy" and record.bind_name.lower().startswith(PREFIX)
        case _:
            return False


def check_policy(tables: AccessTables, policy: Policy) -> None:
    """Raises ``BadRequest`` if a write changes the built-in policy's rules or datacenters, or gives another policy its prefix."""
    if policy.id != READ_ONLY_POLICY:
        if policy.name.lower().startswith(PREFIX):
            raise BadRequest(f'Invalid Policy: names that start with "{PREFIX}" are reserved', field="Name")
    elif old := tables.policies.get(READ_ONLY_POLICY) or unstored(tables):
        for field, is_changed in (("Rules", policy.rules != old.rules), ("Datacenters", policy.datacenters != old.datacenters)):
            if is_changed:
                raise BadRequest(f"Changing the {field} of the {NAME} policy is not permitted", field=field)
