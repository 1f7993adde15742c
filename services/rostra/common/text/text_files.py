"""Decodes text files of any system: with a byte-order mark, in UTF-16, with any line endings."""

import codecs
import re

_MARKS = (
    (codecs.BOM_UTF8, "utf-8-sig"),
    (codecs.BOM_UTF32_LE, "utf-32"),  # must precede UTF-16, whose mark is a prefix of this one
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)
_BYTE_ESCAPES = re.compile(r"\\\\|((?:\\x[89a-fA-F][0-9a-fA-F]|\\[23][0-7]{2})+)")
"""An escaped backslash, or consecutive escapes of bytes above 127."""


def decode(data: bytes) -> str:
    """Returns the text of a file, with line feeds as line ends. Raises ``ValueError``, which names the invalid byte and what to do."""
    encoding = encoding_of(data)
    try:
        text = data.decode(encoding)
    except UnicodeDecodeError as error:
        if not encoding.startswith("utf-8"):
            raise ValueError(f"not valid {encoding.upper()}, although its first bytes indicate that encoding: save it as UTF-8") from None
        line = data.count(b"\n", 0, error.start) + 1
        raise ValueError(f"not UTF-8 at byte {error.start} (line {line}): save it as UTF-8") from None
    return text.replace("\r\n", "\n").replace("\r", "\n")


def as_utf8(data: bytes) -> bytes:
    """Converts a PEM file to UTF-8 without a byte-order mark. Returns undecodable data unchanged, because comments may be in any
    encoding."""
    try:
        return decode(data).encode()
    except ValueError:
        return data


def utf8_or_latin1(data: bytes) -> str:
    """Decodes bytes without a declared encoding: as UTF-8 if they are valid, otherwise one character for each byte."""
    try:
        return data.decode()
    except UnicodeDecodeError:
        return data.decode("latin-1")


def decode_byte_escapes(text: str) -> str:
    """Replaces the escapes of non-ASCII bytes in a string literal. As in Go, hexadecimal and octal escapes are bytes of UTF-8."""

    def characters(found: re.Match[str]) -> str:
        return utf8_or_latin1(found[1].encode().decode("unicode_escape").encode("latin-1")) if found[1] else found[0]

    return _BYTE_ESCAPES.sub(characters, text)


def encoding_of(data: bytes) -> str:
    """Returns the encoding, based on the byte-order mark. UTF-16 without a mark is recognized by a zero in one of the first two bytes,
    because these files start with an ASCII character."""
    for mark, encoding in _MARKS:
        if data.startswith(mark):
            return encoding
    if len(data) >= 2 and 0 in data[:2]:
        return "utf-16-be" if data[0] == 0 else "utf-16-le"
    return "utf-8"
