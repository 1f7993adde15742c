"""The messages with which a hub watches ACL tokens on a Watch stream, as plain values, and their conversion to and from protobuf.

A server of version 0.2 lacks these messages. For such a server, each token is watched by subscribing to a topic, with the token's number as
the subscription number.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from google.protobuf.message import DecodeError
from msgspec import Struct

from rostra.common.model.access import ANONYMOUS_SECRET, TokenGrants, digest
from rostra.common.model.proto import topic_to_proto
from rostra.common.model.proto_access import shared_grants, token_grants_from_proto
from rostra.common.model.topics import token_topic
from rostra.common.rpc.status import error_from_detail
from rostra.errors import RostraError, Unavailable
from rostra.v1 import acl_pb2
from rostra.v1 import catalog_stream_pb2 as pb

FIRST_NUMBER: Final = 2**62
"""The lowest number that identifies a watched token. It is above all subscription numbers."""


@dataclass(frozen=True, slots=True)
class WatchTokens:
    """Starts watching the tokens in ``add``, which maps numbers to secrets, and stops watching those in ``remove``."""

    add: Mapping[int, str] = field(repr=False)
    remove: Sequence[int] = ()


class TokenState(Struct, frozen=True):
    """The state of one token, as reported by the server.

    ``grants`` holds its encoded permissions, which are equal for tokens with the same policies and roles; it is None if the token is not
    valid. ``is_pending`` means that the token exists and its state follows later. With ``error``, the server does not watch the token.
    """

    number: int
    grants: bytes | None = None
    accessor_id: str = ""
    expiration_time_ns: int = 0
    is_pending: bool = False
    error: RostraError | None = None


class TokenStates(Struct, frozen=True):
    """The states of some tokens at a log index."""

    index: int
    states: Sequence[TokenState]


def token_requests(request: WatchTokens, *, as_topics: bool) -> Iterator[pb.WatchRequest]:
    """Yields the protobuf messages for a request. With ``as_topics``, they are subscriptions, for a server of version 0.2."""
    if not as_topics:
        add = (pb.WatchedToken(number=number, secret=secret) for number, secret in request.add.items())
        yield pb.WatchRequest(tokens=pb.WatchTokens(add=add, remove=request.remove))
        return
    for number in request.remove:
        yield pb.WatchRequest(unsubscribe=pb.Unsubscribe(subscription=number))
    for number, secret in request.add.items():
        topic = topic_to_proto(token_topic(digest(secret or ANONYMOUS_SECRET)))
        yield pb.WatchRequest(subscribe=pb.Subscribe(subscription=number, topic=topic, token=secret))


def token_states(message: pb.TokenStates) -> TokenStates:
    grants = dict(enumerate(message.grants, start=1))
    states = [
        TokenState(each.number, grants.get(each.grants), each.accessor_id, each.expiration_time_ns, each.pending) for each in message.states
    ]
    return TokenStates(message.index, states)


def token_states_in_topic(message: pb.WatchResponse) -> TokenStates | None:
    """Returns the token state in a topic message from a server of version 0.2, or None if the message is about something else."""
    if message.ended.subscription >= FIRST_NUMBER:
        return TokenStates(0, [TokenState(message.ended.subscription, error=error_from_detail(message.ended.error))])
    content = message.delta if message.HasField("delta") else message.snapshot
    if content.subscription < FIRST_NUMBER:
        return None
    state = TokenState(content.subscription)
    if content.entries and content.entries[-1].HasField("grants"):
        grants = token_grants_from_proto(content.entries[-1].grants)
        state = TokenState(content.subscription, shared_grants(grants), grants.token.accessor_id, grants.token.expiration_time_ns)
    return TokenStates(content.index, [state])


def read_grants(data: bytes) -> TokenGrants:
    """Decodes ``TokenState.grants``."""
    try:
        return token_grants_from_proto(acl_pb2.AclGrants.FromString(data))
    except DecodeError:
        raise Unavailable("the server sent permissions that cannot be decoded") from None
