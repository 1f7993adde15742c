"""Text files as people save them."""

import pytest

from rostra.common.text.text_files import decode

TEXT = 'a = "größe-東京"\nb = 1\n'


@pytest.mark.ci
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32"])
@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
def test_a_text_is_the_same_however_it_was_saved(encoding: str, line_end: str) -> None:
    assert decode(TEXT.replace("\n", line_end).encode(encoding)) == TEXT


def test_what_is_no_text_is_reported_with_its_location_and_what_to_do() -> None:
    with pytest.raises(ValueError, match=r"^not UTF-8 at byte 6 \(line 2\): save it as UTF-8$"):
        decode(b"a = 1\n\xe9")
    with pytest.raises(ValueError, match=r"^not valid UTF-16"):
        decode(b"\xff\xfea")
    assert decode(b"") == ""
