"""Decodes text files of any system (with a byte-order mark, in UTF-16, with any line endings), and byte escapes in string literals."""

import re
lazy import json

_BYTE_ESCAPES = re.compile(r"\\\\|((?:\\x[89a-fA-F][0-9a-fA-F]|\\[23][0-7]{2})+)")
"""An escaped backslash, or consecutive escapes of bytes above 127."""


def decode(data: bytes, errors: str = "strict") -> str:
    """Returns the text of a file, with line feeds as line ends. Raises ``ValueError``, which names the invalid byte and what to do.

    ``errors`` is as for ``bytes.decode``. Keys and certificates are read with ``replace``, because their comments may be in any encoding.
    """
    try:
        text = data.decode(json.detect_encoding(data), errors)
    except UnicodeDecodeError as error:
        offset = error.start + len(data) - len(error.object)  # the codec may have removed the byte-order mark
        line = decode(data[:offset], "replace").count("\n") + 1
        raise ValueError(f"not {error.encoding.upper()} at byte {offset} (line {line}): save it as UTF-8") from None
    return text.replace("\r\n", "\n").replace("\r", "\n")


def decode_byte_escapes(text: str) -> str:
    """Replaces the escapes of non-ASCII bytes in a string literal. As in Go, hexadecimal and octal escapes are bytes of UTF-8.

    If they are not valid UTF-8, each is the character with that number. Stored ACL rules and selectors depend on this: any other reading
    would change the names that they allow or deny.
    """

    def characters(found: re.Match[str]) -> str:
        if not found[1]:
            return found[0]
        numbered = found[1].encode().decode("unicode_escape")
        try:
            return numbered.encode("latin-1").decode()
        except UnicodeDecodeError:
            return numbered

    return _BYTE_ESCAPES.sub(characters, text)
