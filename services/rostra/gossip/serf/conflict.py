"""Resolves a name conflict as Serf does: if two processes use one name, the other members vote by reporting the address that they know for
it (docs/design/gossip-wire.md, section 12.7)."""

from rostra.gossip.serf.queries import QueryKey
from rostra.gossip.wire.address import Address
from rostra.gossip.wire.errors import WireError
from rostra.gossip.wire.serf_messages import ConflictResponse, decode_query_payload


def known_member(payload: bytes) -> ConflictResponse | None:
    """Returns the member in a response to a conflict query, or None if the responder knows no member of that name."""
    try:
        response = decode_query_payload(payload)
    except WireError:
        return None
    return response if isinstance(response, ConflictResponse) else None


class NameVote:
    """Counts the responses to one conflict query. Without any response, the vote is lost, as in Serf."""

    def __init__(self, key: QueryKey, own_address: Address) -> None:
        self.key = key
        self.votes = 0
        self.responses = 0
        self._own_address = own_address

    def count(self, payload: bytes) -> None:
        self.responses += 1
        response = known_member(payload)
        if response is not None and Address(response.ip, response.port).endpoint == self._own_address.endpoint:
            self.votes += 1

    @property
    def is_won(self) -> bool:
        return self.votes >= self.responses // 2 + 1
