"""Responds to queries from other members. Serf's internal queries get a response. Those of applications get only an ack, because an agent
has no handlers for them (docs/design/gossip-wire.md, sections 12.6 and 12.7)."""

from collections.abc import Sequence
from typing import Final, NamedTuple

from msgspec import Struct

from rostra.common.model.members import MemberStatus
from rostra.common.text.patterns import MAX_SIZE, PatternError, compile_pattern
from rostra.gossip.serf.key_queries import KeyOperation, apply_key_request
from rostra.gossip.serf.members import SerfMembers
from rostra.gossip.serf.queries import RESPONSE_BYTES
from rostra.gossip.swim.membership import Membership, NodeState
from rostra.gossip.wire.address import Address
from rostra.gossip.wire.errors import Reason, WireError
from rostra.gossip.wire.filters import NodeFilter, TagFilter, decode_filter
from rostra.gossip.wire.keyring import Keyring
from rostra.gossip.wire.serf_messages import (
    ConflictResponse,
    KeyRequest,
    KeyResponse,
    Query,
    QueryFlag,
    QueryResponse,
    Relay,
    decode_query_payload,
    encode_empty_conflict_response,
    encode_serf,
)
from rostra.gossip.wire.versions import RELAY_PMAX

CONFLICT_QUERY: Final = "_serf_conflict"


class KeysChanged(Struct, frozen=True):
    """The keyring has changed. ``keys``: primary first."""

    keys: tuple[bytes, ...]


class KeyChangeRequested(Struct, frozen=True):
    """A query requests a change of a stored keyring. The driver must store the result, and then call ``finish_key_change``."""

    query: Query
    operation: KeyOperation
    request: KeyRequest


class DirectMessage(NamedTuple):
    """An encoded Serf message for one address."""

    address: Address
    payload: bytes


class QueryResponder:
    """Handles queries whose filters match this member. ``take_direct_messages`` returns the responses to send."""

    def __init__(self, membership: Membership, members: SerfMembers, keyring: Keyring | None, *, stores_keys: bool) -> None:
        self._stores_keys = stores_keys
        """Whether the keyring is on disk, so that the driver must store a change before it is applied."""
        self._membership = membership
        self._members = members
        self._keyring = keyring
        self._name = membership.local.name
        self._direct: list[DirectMessage] = []

    def take_direct_messages(self) -> list[DirectMessage]:
        direct, self._direct = self._direct, []
        return direct

    def on_query(self, query: Query) -> Sequence[KeysChanged | KeyChangeRequested]:
        """Handles a new query."""
        if not Address(query.ip, query.port).is_usable:
            raise WireError(Reason.BAD_ADDRESS, "query")
        if not self._matches_filters(query):
            return []
        if query.flags & QueryFlag.ACK:
            self._reply(query, QueryFlag.ACK, b"")
        return self._respond(query)

    def finish_key_change(self, change: KeyChangeRequested, error: str) -> list[KeysChanged]:
        """Applies and confirms the change. With an ``error``, only responds with that error."""
        if error:
            self._reply(change.query, 0, encode_serf(KeyResponse(result=False, message=error)))
            return []
        return self._apply(change.query, change.operation, change.request)

    def _matches_filters(self, query: Query) -> bool:
        size_of_patterns = 0
        try:
            for data in query.filters:
                match decode_filter(data):
                    case NodeFilter(nodes=nodes):
                        is_match = self._name in nodes
                    case TagFilter(tag=tag, expression=expression):
                        local, pattern = self._members.member(self._name), compile_pattern(expression)
                        assert local is not None
                        size_of_patterns += pattern.size
                        is_match = size_of_patterns <= MAX_SIZE and pattern.is_found_in(local.tags.get(tag, ""))
                if not is_match:
                    return False
        except WireError, PatternError:  # a filter that cannot be evaluated does not match
            return False
        return True

    def _respond(self, query: Query) -> Sequence[KeysChanged | KeyChangeRequested]:
        if query.name == CONFLICT_QUERY:
            self._on_conflict(query)
            return []
        try:
            operation = KeyOperation(query.name)
        except ValueError:  # a ping, which needs only the ack, a query of an application, or an operation of a later version
            return []
        request = decode_query_payload(query.payload)
        if not isinstance(request, KeyRequest):
            raise WireError(Reason.MALFORMED, "key request")
        if self._stores_keys and self._keyring is not None and operation is not KeyOperation.LIST:
            return [KeyChangeRequested(query, operation, request)]
        return self._apply(query, operation, request)

    def _apply(self, query: Query, operation: KeyOperation, request: KeyRequest) -> list[KeysChanged]:
        response = apply_key_request(operation, request, self._keyring)
        self._reply(query, 0, encode_serf(response))
        changed = self._keyring is not None and response.result and operation is not KeyOperation.LIST
        return [KeysChanged(self._keyring.keys)] if self._keyring is not None and changed else []

    def _on_conflict(self, query: Query) -> None:
        """Responds with the member that this one knows under a contested name. The processes that use the name do not vote."""
        name = query.payload.decode(errors="replace")
        if name == self._name:
            return
        member, address = self._members.member(name), self._members.address(name)
        if member is None or address is None:
            self._reply(query, 0, encode_empty_conflict_response())
            return
        known = ConflictResponse(
            name=name,
            ip=address.ip,
            port=address.port,
            tags=member.tags,
            status=_STATUS_NUMBERS[member.status],
            protocol_min=member.pmin,
            protocol_max=member.pmax,
            protocol_current=member.pcur,
            delegate_min=member.dmin,
            delegate_max=member.dmax,
            delegate_current=member.dcur,
        )
        self._reply(query, 0, encode_serf(known))

    def _reply(self, query: Query, flags: int, payload: bytes) -> None:
        response = QueryResponse(ltime=query.ltime, query_id=query.query_id, responder=self._name, flags=flags, payload=payload)
        encoded = encode_serf(response)
        if len(encoded) > RESPONSE_BYTES:
            raise WireError(Reason.OVERSIZED, "query response")
        self._direct.append(DirectMessage(Address(query.ip, query.port), encoded))
        relayed = encode_serf(Relay(ip=query.ip, port=query.port, node=query.source_node, message=encoded))
        if query.relay_factor == 0 or len(self._members) < query.relay_factor + 1 or len(relayed) > RESPONSE_BYTES:
            return
        for relay in self._membership.choose(
            query.relay_factor,
            lambda node: node.state is NodeState.ALIVE and node.name != self._name and node.versions.pmax >= RELAY_PMAX,
        ):
            self._direct.append(DirectMessage(relay.address, relayed))


_STATUS_NUMBERS: Final = {MemberStatus.ALIVE: 1, MemberStatus.LEAVING: 2, MemberStatus.LEFT: 3, MemberStatus.FAILED: 4}
