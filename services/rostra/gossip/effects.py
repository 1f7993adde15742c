"""The effects that the I/O-free gossip core returns for its driver to perform: events, datagrams and streams."""

import enum
from typing import NamedTuple

from msgspec import Struct, field

from rostra.gossip.serf.departure import LeaveProgress
from rostra.gossip.serf.serf import SerfEvent
from rostra.gossip.swim.dissemination import SendPacket
from rostra.gossip.swim.name_conflicts import Namesake
from rostra.gossip.swim.udp_evidence import OnlyTcp
from rostra.gossip.wire.address import Address


class ExchangeKind(enum.Enum):
    """The purpose of a stream that this member opens."""

    JOIN = "join"
    PUSH_PULL = "push-pull"
    PING = "ping"


class OpenStream(NamedTuple):
    """A request to the driver: connect to ``address``, write ``data``, read one message, and call ``on_stream_response`` or
    ``on_stream_failure``. ``exchange`` identifies the stream in those calls."""

    exchange: int
    kind: ExchangeKind
    address: Address
    data: bytes
    deadline: float


class ExchangeDone(Struct, frozen=True):
    """A stream that this member opened has finished. ``error`` is empty on success."""

    exchange: int
    kind: ExchangeKind
    address: Address
    error: str


type CoreEvent = SerfEvent | LeaveProgress | ExchangeDone | Namesake | OnlyTcp


class Output(Struct):
    """The effects that the driver must perform, in field order; within each list, in the order of the list."""

    events: list[CoreEvent] = field(default_factory=list)
    """1. Report these. They come first, because new keys must be on disk before a response confirms that they are installed."""

    packets: list[SendPacket] = field(default_factory=list)
    """2. Send these."""

    streams: list[OpenStream] = field(default_factory=list)
    """3. Open these."""
