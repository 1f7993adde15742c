"""Stanzas of other recipients in the header of a sealed file."""

import pytest

from rostra.common.backup.archive import BadSnapshot
from rostra.common.backup.seal import WrongKey, new_key, private_keys, seal, unseal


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
