"""Converts a JSON body that is not plain UTF-8. Scripts that report health often pass on the raw output of another command.

Invalid bytes become ``REPLACEMENT``. ``bodies`` decides in which fields that is acceptable.
"""

import json
import re
from typing import Final

REPLACEMENT: Final = "\ufffd"

_HIGH: Final = rb"\\u[dD][89abAB][0-9a-fA-F]{2}"
_LOW: Final = rb"\\u[dD][c-fC-F][0-9a-fA-F]{2}"
_UNPAIRED: Final = re.compile(rb"%b(?!%b)|%b(?<!%b.{6})" % (_HIGH, _LOW, _LOW, _HIGH))
_INVALID: Final = b"\xff"
"""A byte that never occurs in UTF-8."""


def in_utf8(body: bytes) -> tuple[bytes, bool]:
    """Returns the body in UTF-8 without a byte-order mark, and whether invalid bytes or escapes of unpaired surrogates were replaced."""
    text = body.decode(json.detect_encoding(body), errors="replace")
    masked = text.encode().replace(b"\\\\", _INVALID * 2)  # an escaped backslash starts no further escape
    paired, count = _UNPAIRED.subn(rb"\\ufffd", masked)
    return paired.replace(_INVALID, b"\\"), bool(count) or REPLACEMENT in text
