"""Text files as people save them."""

import re

import pytest

from rostra.common.text.text_files import decode, decode_byte_escapes

TEXT = 'a = "größe-東京"\nb = 1\n'


@pytest.mark.ci
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32"])
@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
def test_a_text_is_the_same_however_it_was_saved(encoding: str, line_end: str) -> None:
    assert decode(TEXT.replace("\n", line_end).encode(encoding)) == TEXT


@pytest.mark.parametrize(
    ("data", "problem"),
    [
        (b"a = 1\n\xe9", "not UTF-8 at byte 6 (line 2)"),
        (b"\xef\xbb\xbfa = 1\r\n\xe9", "not UTF-8 at byte 10 (line 2)"),
        (b"\xff\xfe" + "上\n".encode("utf-16-le") + b"a", "not UTF-16-LE at byte 6 (line 2)"),
    ],
)
def test_what_is_no_text_is_reported_with_its_location_and_what_to_do(data: bytes, problem: str) -> None:
    with pytest.raises(ValueError, match=f"^{re.escape(problem)}: save it as UTF-8$"):
        decode(data)


def test_an_empty_file_is_an_empty_text() -> None:
    assert decode(b"") == ""


@pytest.mark.parametrize(
    ("written", "meaning"), [(r"\xc3\xa9", "é"), (r"\303\251", "é"), (r"\xe9", "é"), (r"\xc3\xa9\xe9", "Ã©é"), (r"\\xe9", r"\\xe9")]
)
def test_byte_escapes_keep_the_meaning_that_stored_rules_rely_on(written: str, meaning: str) -> None:
    assert decode_byte_escapes(written) == meaning
