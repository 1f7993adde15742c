"""DNS: questions as resolvers ask them, with odd names, types and options, and with changed bytes."""

import random
import struct

from ...unit.gossip.hostile import mutate
from .message import AGENTS, Message

_LABELS = (b"server", b"client", b"web", b"consul", b"service", b"node", b"query", b"addr", b"dc1", b"_web", b"_tcp", b"7f002a01", b"7f",
b"zz", b"\0", b"\xff\xfe", b"x" * 63, b"*", b"a.b", b"in-addr", b"ip6", b"arpa", b"1", b"42", b"127", b"example", b"com")  # fmt: skip
_NAMES = ((b"server", b"node", b"consul"), (b"web", b"service", b"consul"), (b"_web", b"_tcp", b"service", b"consul"), (b"consul",), (),
          (b"7f002a01", b"addr", b"consul"), (b"1", b"42", b"0", b"127", b"in-addr", b"arpa"), (b"example", b"com"), (b"www", b"example",
          b"com"))  # fmt: skip
_TYPES = (0, 1, 2, 5, 6, 12, 15, 16, 28, 33, 35, 41, 64, 250, 251, 252, 255, 257, 65_535)
_FLAGS = (0x0100, 0x0000, 0x0120, 0x0110, 0x8180, 0x2800, 0x1000, 0xFFFF)


def question(rng: random.Random) -> bytes:
    """A message with one question, or some, and often an OPT record with options (RFC 6891)."""
    count = 1 if rng.random() < 0.9 else rng.choice((0, 2, 9))
    questions = b"".join(_name(rng) + struct.pack(">HH", rng.choice(_TYPES), rng.choice((1, 1, 1, 3, 255))) for _ in range(count))
    options = b""
    if rng.random() < 0.5:
        option = struct.pack(">HH", rng.choice((3, 8, 10, 12, 65_001)), size := rng.randrange(12)) + rng.randbytes(size)
        data = rng.choice(
            (b"", option, option[:-1], struct.pack(">HHHBB", 8, 8, rng.choice((0, 1, 2, 9)), rng.choice((0, 24, 200)), 0) + b"\x7f\0\0\x01")
        )
        options = (
            b"\0" + struct.pack(">HHIH", 41, rng.choice((0, 512, 1232, 65_535)), rng.choice((0, 0x8000, 0x00FF0000)), len(data)) + data
        )
    return (
        struct.pack(">HHHHHH", rng.randrange(65_536), rng.choice(_FLAGS[: rng.choice((1, len(_FLAGS)))]), count, 0, 0, bool(options))
        + questions
        + options
    )


def _name(rng: random.Random) -> bytes:
    labels = list(rng.choice(_NAMES))
    if rng.random() < 0.4:
        labels[: rng.randrange(2)] = [rng.choice(_LABELS) for _ in range(rng.choice((1, 2, 5, 40)))]
    end = b"\0" if rng.random() < 0.95 else b"\xc0\x0c"  # a name that goes on at itself
    return b"".join(bytes((len(label),)) + label for label in labels) + end


class Names:
    """Makes questions by UDP, TCP and HTTPS."""

    def make(self, rng: random.Random) -> Message:
        data = question(rng)
        if rng.random() < 0.4:
            data = mutate(data, [question(rng)], rng)
        agent, way = rng.choice(AGENTS), rng.random()
        if way < 0.75:
            return Message(agent, "DNS packet", (data,))
        if way < 0.95:
            length = len(data) if rng.random() < 0.8 else rng.choice((0, 1, 65_535))
            several = rng.choice((1, 1, 5))
            return Message(agent, rng.choice(("DNS stream", "DNS stream", "DNS over TLS")), ((struct.pack(">H", length) + data) * several,))
        head = b"POST /dns-query HTTP/1.1\r\nHost: x\r\nContent-Type: application/dns-message\r\nContent-Length: %d\r\n\r\n" % len(data)
        return Message(agent, "HTTP", (head + data,))
