"""Gives programs and watches the bytes that the user wrote, whatever the locale of the agent.

Files and requests are UTF-8. Python decodes the command line with the locale, so text from there must be encoded with the locale again.
"""

from __future__ import annotations

import os
import re
from contextlib import suppress
from typing import Final

_UNPAIRED: Final = re.compile("[\ud800-\udc7f\udd00-\udfff]")
"""JSON can write half of a character. The surrogates in between stand for bytes that were typed."""
_typed: Final[dict[str, bytes]] = {}
"""The strings of this process's command line that are not ASCII. If a file has an equal string, that also gets the typed bytes."""


def note_typed(text: str) -> None:
    """Records a string from the command line."""
    if not text.isascii():
        with suppress(UnicodeEncodeError):  # an escape sequence can name a character that the locale lacks
            _typed[text] = os.fsencode(text)


def as_written(*texts: str) -> tuple[bytes, ...]:
    """Encodes each string as it was typed, if it is from the command line, and otherwise as UTF-8."""
    return tuple(_typed.get(text) or _UNPAIRED.sub("\ufffd", text).encode(errors="surrogateescape") for text in texts)
