"""Gossip: what real peers sent, messages of our own with odd values, and both with changed bytes."""

import random
import struct
import uuid
import zlib
from collections.abc import Callable
from typing import Any

import msgpack

from rostra.gossip.wire import messages, serf_messages
from rostra.gossip.wire.messages import Alive, PushPullHeader, Row, RowState, encode_message, encode_row
from rostra.gossip.wire.packets import compress_message
from rostra.gossip.wire.serf_messages import SerfState, encode_serf, encode_serf_state
from rostra.gossip.wire.tags import encode_tags

from ...unit.gossip.hostile import mutate
from ...unit.gossip.vectors import vectors
from . import odd
from .message import AGENTS, CLIENT_ID, SERVER_ID, Message

_ADDRESSES = tuple(
    bytes.fromhex(text)
    for text in ("7f002a09", "7f002a09", "7f002a09", "7f002a01", "7f002a02", "7f002a63", "00000000", "ffffffff", "e0000001",
    "00" * 10 + "ffff7f002a01", "00" * 10 + "ffff7f002a63", "00" * 15 + "01", "00" * 16, "fe80" + "00" * 13 + "01",
    "ff02" + "00" * 13 + "01", "", "7f", "7f002a0107", "00" * 17)
)  # fmt: skip
_NAMES = ("server", "client", "server.dc1", "beta", "gamma", "Beta", "", "x" * 200, "a b", "a\nb", "\u202e")
_PORTS = ("8300", "8300", "8300", "0", "65536", "9" * 30, "", "-1", "\u0663", "1 ", "http")
_IDS = (SERVER_ID, CLIENT_ID, "66666666-6666-4666-8666-666666666666", "66666666-6666-4666-8666-666666666667", "", "x")
_VERSIONS = (bytes((1, 5, 2, 2, 5, 4)), bytes((1, 5, 5, 2, 5, 5)), bytes(6), b"\xff" * 6, b"", b"\x01")


class Gossip:
    """Makes messages for the ports of both pools."""

    def __init__(self) -> None:
        self._packets = [bytes.fromhex(vector["hex"]) for vector in vectors("udp")]
        self._streams = [bytes.fromhex(vector["hex"]) for vector in vectors("tcp")]

    def make(self, rng: random.Random) -> Message:
        agent = rng.choice(AGENTS)
        pool = "WAN" if agent == "server" and rng.random() < 0.2 else "LAN"
        if rng.random() < 0.1:
            data = rng.choice(self._streams) if rng.random() < 0.5 else push_pull(rng)
            if rng.random() < 0.6:
                data = mutate(data, self._streams, rng)
            return Message(agent, f"{pool} gossip stream", (data,))
        data = rng.choice(self._packets) if rng.random() < 0.3 else packet(rng)
        if rng.random() < 0.4:
            data = mutate(data, self._packets, rng)
        return Message(agent, f"{pool} gossip packet", (wrapped(data, rng),))


def packet(rng: random.Random) -> bytes:
    """A well-formed message of any kind."""
    return _random(rng, rng.choice(_PACKETS)) if rng.random() < 0.7 else b"\x08" + _random_serf(rng)


def wrapped(data: bytes, rng: random.Random) -> bytes:
    """Compound, compressed or with a checksum, or several of these, or as it is."""
    while rng.random() < 0.3:
        kind = rng.randrange(3)
        if kind == 0 and len(data) < 20_000:
            count = rng.randrange(1, 4)
            data = b"\x07" + bytes((count,)) + struct.pack(">H", len(data)) * count + data * count
        elif kind == 1:
            data = compress_message(data)
        else:
            data = b"\x0c" + struct.pack(">I", zlib.crc32(data)) + data
    return data[:65_000]


def push_pull(rng: random.Random) -> bytes:
    """All that one side knows, as it joins or later."""
    rows = [
        encode_row(
            Row(name=_name(rng), ip=rng.choice(_ADDRESSES), port=_port(rng), meta=_tags(rng), incarnation=odd.integer(rng, 0,
            2**32 - 1), state=rng.choice(list(RowState)), versions=rng.choice(_VERSIONS))
        )
        for _ in range(rng.randrange(5))
    ]  # fmt: skip
    clocks = [odd.integer(rng, 0, 2**64 - 1) for _ in range(4)]
    left = tuple(_name(rng) for _ in range(rng.randrange(2)))
    state = encode_serf_state(
        SerfState(
            ltime=clocks[0],
            status_ltimes={_name(rng): clocks[1]},
            left_members=left,
            event_ltime=clocks[2],
            events=(),
            query_ltime=clocks[3],
        )
    )
    header = PushPullHeader(row_count=len(rows), user_state_size=len(state), join=rng.random() < 0.5)
    data = bytes((messages.MessageType.PUSH_PULL,)) + messages.PUSH_PULL_RECORD.encode(header) + b"".join(rows) + state
    return compress_message(data) if rng.random() < 0.3 else data


_PACKETS = (messages.Ping, messages.IndirectPing, messages.Ack, messages.Nack, messages.Suspect, messages.Dead, Alive, Alive)
_SERF = (serf_messages.JoinIntent, serf_messages.LeaveIntent, serf_messages.UserEvent, serf_messages.Query, serf_messages.QueryResponse)


def _random(rng: random.Random, kind: type) -> bytes:
    return encode_message(_filled(rng, kind))


def _random_serf(rng: random.Random) -> bytes:
    if rng.random() < 0.15:
        relayed = encode_serf(_filled(rng, rng.choice(_SERF)))
        return encode_serf(serf_messages.Relay(ip=rng.choice(_ADDRESSES), port=_port(rng), node=_name(rng), message=relayed))
    return encode_serf(_filled(rng, rng.choice(_SERF)))


def _name(rng: random.Random) -> str:
    return f"m{rng.randrange(99)}" if rng.random() < 0.6 else rng.choice(_NAMES)


def _tags(rng: random.Random) -> bytes:
    """Of a server or a client of ours, mostly; a server is called at its port."""
    if rng.random() < 0.1:
        return rng.choice((b"", b"\xff\x80", b"\xff", b"rostra", rng.randbytes(20)))
    tags = {"role": rng.choice(("rostra", "rostra", "rostra-client", "consul")), "dc": rng.choice(("dc1", "dc1", "dc1", "dc2", "a b")),
    "id": rng.choice(_IDS), "port": rng.choice(_PORTS), "wan_join_port": rng.choice(_PORTS), "expect": rng.choice(("1", "3", "x")),
    "build": "1", "vsn": "2", "rc_tm": rng.choice(("", "1h", "9" * 30 + "h", "-1s", "x"))}  # fmt: skip
    return encode_tags({name: value for name, value in tags.items() if rng.random() < 0.9})


def _event(rng: random.Random) -> bytes:
    """The payload of a user event of Consul's, mostly well-formed."""
    filters = ("", "server", "(a+)+$", "(.?){200}z", "(", "[", "\\b", "x" * 600, 5, None, [], rng.randbytes(5))
    fields = {"ID": str(uuid.UUID(int=rng.getrandbits(128))), "n": "x", "p": rng.randbytes(9), "v": odd.integer(rng, 0, 2**64 - 1)}
    fields |= {name: rng.choice(filters) for name in ("nf", "sf", "tf", *fields) if rng.random() < 0.2}
    payload: bytes = msgpack.packb(fields)
    return payload


def _port(rng: random.Random) -> int:
    return rng.choice((0, 1, 8301, 8302, 7946, 65_535))


def _filled(rng: random.Random, kind: Any) -> Any:
    """One with values that fit its fields."""
    make: dict[str, Callable[[], Any]] = {
        "ip": lambda: rng.choice(_ADDRESSES),
        "source_ip": lambda: rng.choice(_ADDRESSES),
        "target_ip": lambda: rng.choice(_ADDRESSES),
        "port": lambda: _port(rng),
        "source_port": lambda: _port(rng),
        "target_port": lambda: _port(rng),
        "meta": lambda: _tags(rng),
        "versions": lambda: rng.choice(_VERSIONS),
        "payload": lambda: rng.choice(
            (b"", b"x", rng.randbytes(30), b"\x01\x84", b"server", b"\x07\x81\xa3Key\xc4\x10" + bytes(16), _event(rng), _event(rng))
        ),
        "sequence": lambda: odd.integer(rng, 0, 2**32 - 1),
        "incarnation": lambda: odd.integer(rng, 0, 2**32 - 1),
        "query_id": lambda: odd.integer(rng, 0, 2**32 - 1),
        "ltime": lambda: odd.integer(rng, 0, 2**64 - 1),
        "flags": lambda: rng.randrange(4),
        "relay_factor": lambda: rng.choice((0, 1, 3, 255)),
        "timeout_ns": lambda: odd.integer(rng, -(2**63), 2**63 - 1),
        "filters": lambda: rng.choice(
            ((), (b"",), (b"\x00\x91\xa6server",), (b"\x01\x82\xa3Tag\xa4role\xa4Expr\xa5(a+)+",), (rng.randbytes(9),))
        ),
        "name": lambda: rng.choice(
            ("deploy", "consul:event:x", "consul:event:x", "_serf_ping", "_serf_conflict", "_serf_install-key", "_serf_list-keys", "")
        ),
        **dict.fromkeys(("nack", "coalesce", "prune"), lambda: rng.random() < 0.5),
        **dict.fromkeys(("node", "accuser", "source_node", "responder"), lambda: _name(rng)),
    }
    return kind(**{field: make[field]() for field in kind.__struct_fields__})
