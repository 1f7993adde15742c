"""Checks gossip members against the admission records of a secure cluster (docs/design/admission.md#members). Pure.

Each admitted node has a token, called its record here. The leader acts on a gossip member only if the member matches both that record and
the node in the catalog.
"""

from typing import Final

from rostra.catalog.store.access_tables import member_name
from rostra.catalog.store.store import Store, fold
from rostra.common.model.access import Membership, Token
from rostra.common.model.addresses import same_host
from rostra.common.model.catalog import CONSUL_SERVICE, Node
from rostra.common.model.members import Member
from rostra.common.model.servers import ROLE_TAG, SERVER_ROLE

BY_AUTHORITY: Final = "admitted with the authority's key"
BY_INVITATION: Final = "admitted with invitation "
"""Suffixes of a record's description: admitted with the CA's key, or with an invitation, whose ID follows."""


def membership_of(store: Store, record: Token) -> Membership:
    """Returns the record's membership details. They are inferred for a record that was stored before the log had the cluster secrets."""
    if record.membership is not None:
        return record.membership
    invitation_id = record.description.partition(BY_INVITATION)[2]
    invited = store.access.tokens.get(invitation_id)
    if invited is not None and invited.invitation is not None:
        return Membership(invited.invitation.for_servers, invitation_id)
    is_server = record.description.endswith(BY_AUTHORITY) or (fold(member_name(record)), CONSUL_SERVICE) in store.services
    return Membership(is_server, invitation_id)


def is_admitted_server(store: Store, name: str) -> bool:
    """Whether the node with this name was admitted as a server."""
    record = store.access.tokens.get(store.access.tokens.members.get(fold(name), ""))
    return record is not None and membership_of(store, record).is_server


def matches_records(store: Store, member: Member) -> bool:
    """Whether the leader trusts the member: its name has been admitted, and its ID and address are those that its agent registered."""
    node = store.nodes.get(fold(member.name))
    return node is not None and _describes(node, member) and _has_record(store, member)


def is_stranger(store: Store, member: Member) -> bool:
    """Whether the member is a stranger: it was not admitted, or contradicts its node in the catalog. A missing node is no contradiction."""
    node = store.nodes.get(fold(member.name))
    return not _has_record(store, member) or (node is not None and not _describes(node, member))


def _describes(node: Node, member: Member) -> bool:
    return (node.name, fold(node.id)) == (member.name, fold(member.tags.get("id", ""))) and same_host(node.address, member.address)


def _has_record(store: Store, member: Member) -> bool:
    if member.tags.get(ROLE_TAG) == SERVER_ROLE:
        return is_admitted_server(store, member.name)
    record = store.access.tokens.get(store.access.tokens.members.get(fold(member.name), ""))
    return record is not None and not record.is_edge
