"""User events on the wire: Consul's form byte for byte, its limits, and what strangers may send."""

import msgpack
import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from rostra.common.model.events import RECEIVED_BYTES, Event, decode_event, encode_event
from rostra.errors import BadRequest

ID = "c68a10fc-4b85-0d53-48bd-2bdf780b85b8"
ID_HEX = "a24944d924" + ID.encode().hex()


@pytest.mark.parametrize(
    ("event", "encoded"),
    [
        (Event(ID, "deploy", b"hello"), f"84{ID_HEX}a16ea66465706c6f79a170c40568656c6c6fa17601"),
        (Event(ID, "nopay"), f"83{ID_HEX}a16ea56e6f706179a17601"),
        (Event(ID, "x", b"f1", "n", "s", "t"), f"87{ID_HEX}a16ea178a26e66a16ea170c4026631a27366a173a27466a174a17601"),
    ],
)
def test_an_event_has_the_bytes_that_consul_sends(event: Event, encoded: str) -> None:
    name, payload = encode_event(event)
    assert (name, payload.hex()) == (f"consul:event:{event.name}", encoded)
    assert decode_event(payload, 7) == replace(event, ltime=7)


def test_the_largest_payload_is_that_of_consul() -> None:
    encode_event(Event(ID, "big", b"x" * 410))
    with pytest.raises(BadRequest, match="encoded user event exceeds configured limit of 512 bytes after encoding"):
        encode_event(Event(ID, "big", b"x" * 411))
    with pytest.raises(BadRequest, match=r"^user event exceeds configured limit of 512 bytes before encoding"):
        encode_event(Event(ID, "big", b"x" * 460))


def test_old_and_newer_formats_are_read() -> None:
    old = msgpack.packb({"ID": ID, "n": "old", "p": b"\xff", "v": 1}, use_bin_type=False)
    assert decode_event(old, 1) == Event(ID, "old", b"\xff", ltime=1)
    newer = msgpack.packb({"ID": ID, "n": "newer", "v": 2, "zz": [1], 5: None})
    assert decode_event(newer, 1) == Event(ID, "newer", version=2, ltime=1)


@pytest.mark.parametrize(
    "fields",
    [[1], {}, {"ID": ID}, {"ID": "short", "n": "a"}, {"ID": ID, "n": 5}, {"ID": ID, "n": "a", "v": "1"}, {"ID": ID, "n": "a", "v": -1}],
)
def test_what_is_no_event_is_refused(fields: object) -> None:
    with pytest.raises(ValueError, match=r"."):
        decode_event(msgpack.packb(fields), 1)


def test_a_payload_larger_than_gossip_can_carry_is_not_even_parsed() -> None:
    with pytest.raises(ValueError, match="more than 9216 bytes"):
        decode_event(b"\x91" * (RECEIVED_BYTES + 1), 1)


LEAVES = st.none() | st.booleans() | st.integers(-(2**63), 2**64 - 1) | st.floats() | st.binary(max_size=40) | st.text(max_size=40)
KEYS = st.sampled_from(["ID", "n", "nf", "p", "sf", "tf", "v"]) | st.text(max_size=3) | st.integers(0, 9)
MAPS = st.dictionaries(KEYS, LEAVES | st.just(ID) | st.lists(LEAVES, max_size=3), max_size=8)


@given(st.binary(max_size=200) | MAPS.map(msgpack.packb))
def test_no_bytes_raise_anything_but_a_value_error(payload: bytes) -> None:
    try:
        event = decode_event(payload, 1)
    except ValueError:
        return
    assert event.name
    assert 0 <= event.version < 1 << 32
