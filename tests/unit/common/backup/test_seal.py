"""The recipients in the header of a sealed file."""

import pytest

from rostra.common.backup.archive import BadSnapshot
from rostra.common.backup.seal import WrongKey, new_key, private_keys, public_key, seal, unseal


@pytest.mark.parametrize(
    ("stanza", "error"),
    [
        (b"other\n", WrongKey),
        (b"other\nQQ", WrongKey),
        (b"other\n" + b"Q" * 64 + b"\nQUE", WrongKey),
        (b"other\nQR", BadSnapshot),
        (b"other\nQ", BadSnapshot),
        (b"scrypt c2FsdA 10\nQQ", BadSnapshot),
    ],
)
def test_an_invalid_stanza_is_refused_before_a_key_is_tried(stanza: bytes, error: type[Exception]) -> None:
    file = b"".join(seal([b"data"], new_key()[1])).replace(b"\n---", b"\n-> " + stanza + b"\n---", 1)
    with pytest.raises(error):
        list(unseal([file], private_keys(new_key()[0])))


@pytest.mark.parametrize("stanzas", [b"-> other\n\n" * 1100, b"-> " + b"x" * 70_000 + b"\n\n"], ids=["lines", "bytes"])
def test_a_huge_header_is_refused_before_a_key_is_tried(stanzas: bytes) -> None:
    file = b"".join(seal([b"data"], new_key()[1])).replace(b"\n---", b"\n" + stanzas + b"---", 1)
    with pytest.raises(BadSnapshot, match="header"):
        unseal([file], private_keys(new_key()[0]))


def test_a_file_for_hundreds_of_recipients_opens() -> None:
    text, recipient = new_key()
    file = b"".join(seal([b"data"], *(new_key()[1] for _ in range(300)), recipient))
    assert b"".join(unseal([file], private_keys(text))) == b"data"


def test_a_recipient_of_zeros_is_refused() -> None:
    with pytest.raises(ValueError, match="starts with age1"):
        public_key("age1qqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqq5cu47z")


def test_key_files_with_byte_order_marks_can_be_joined():
    assert len(private_keys(f"\ufeff{new_key()[0]}\ufeff{new_key()[0]}")) == 2
