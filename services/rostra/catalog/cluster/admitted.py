"""What the records of admitted nodes say, and which members of gossip fit them (docs/design/admission.md#members). Pure."""

from __future__ import annotations

from typing import Final

from rostra.catalog.store.access_tables import member_name
from rostra.catalog.store.store import Store, fold
from rostra.common.model.access import Membership, Token
from rostra.common.model.catalog import CONSUL_SERVICE

BY_AUTHORITY: Final = "admitted with the authority's key"
BY_INVITATION: Final = "admitted with invitation "
"""The ends of the description of a record. The ID of the invitation follows."""


def membership_of(store: Store, record: Token) -> Membership:
    """The membership of a record. One that was stored before the log had the secrets has none, so it is inferred."""
    if record.membership is not None:
        return record.membership
    invitation_id = record.description.partition(BY_INVITATION)[2]
    invited = store.access.tokens.get(invitation_id)
    if invited is not None and invited.invitation is not None:
        return Membership(invited.invitation.for_servers, invitation_id)
    is_server = record.description.endswith(BY_AUTHORITY) or (fold(member_name(record)), CONSUL_SERVICE) in store.services
    return Membership(is_server, invitation_id)


def is_admitted_server(store: Store, name: str) -> bool:
    """Whether the name is that of a server's record."""
    record = store.access.member(name)
    return record is not None and membership_of(store, record).is_server
