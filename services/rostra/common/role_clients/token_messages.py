"""The messages with which a hub watches ACL tokens on a Watch stream, as plain values, and their conversion to and from protobuf."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from google.protobuf.message import DecodeError
from msgspec import Struct

from rostra.common.model.access import TokenGrants
from rostra.common.model.proto_access import token_grants_from_proto
from rostra.errors import Unavailable
from rostra.v1 import acl_pb2
from rostra.v1 import catalog_stream_pb2 as pb


@dataclass(frozen=True, slots=True)
class WatchTokens:
    """Starts watching the tokens in ``add``, which maps numbers to secrets, and stops watching those in ``remove``."""

    add: Mapping[int, str] = field(repr=False)
    remove: Sequence[int] = ()


class TokenState(Struct, frozen=True):
    """The state of one token, as reported by the server.

    ``grants`` holds its encoded permissions, which are equal for tokens with the same policies and roles; it is None if the token is not
    valid. ``is_pending`` means that the token exists and its state follows later.
    """

    number: int
    grants: bytes | None = None
    accessor_id: str = ""
    expiration_time_ns: int = 0
    is_pending: bool = False


class TokenStates(Struct, frozen=True):
    """The states of some tokens at a log index."""

    index: int
    states: Sequence[TokenState]


def token_request(request: WatchTokens) -> pb.WatchRequest:
    add = (pb.WatchedToken(number=number, secret=secret) for number, secret in request.add.items())
    return pb.WatchRequest(tokens=pb.WatchTokens(add=add, remove=request.remove))


def token_states(message: pb.TokenStates) -> TokenStates:
    grants = dict(enumerate(message.grants, start=1))
    states = [
        TokenState(each.number, grants.get(each.grants), each.accessor_id, each.expiration_time_ns, each.pending) for each in message.states
    ]
    return TokenStates(message.index, states)


def read_grants(data: bytes) -> TokenGrants:
    """Decodes ``TokenState.grants``."""
    try:
        return token_grants_from_proto(acl_pb2.AclGrants.FromString(data))
    except DecodeError:
        raise Unavailable("the server sent permissions that cannot be decoded") from None
