"""Preserves the bytes that the user typed on the command line, so that check programs and watches get them unchanged in any locale.

Files and requests are UTF-8. Python decodes the command line with the locale, so text from there must be encoded with the locale again.
"""

import os
import re
from contextlib import suppress
from typing import Final

_UNPAIRED: Final = re.compile("[\ud800-\udc7f\udd00-\udfff]")
"""Matches the unpaired surrogates that JSON escapes can produce. The range left out stands for undecodable typed bytes
(``surrogateescape``)."""
_typed: Final[dict[str, bytes]] = {}
"""The original bytes of each non-ASCII string on this process's command line. An equal string from a file also gets these bytes."""


def note_typed(text: str) -> None:
    """Records a string from the command line."""
    if not text.isascii():
        with suppress(UnicodeEncodeError):  # an escape sequence can name a character that the locale lacks
            _typed[text] = os.fsencode(text)


def as_written(*texts: str) -> tuple[bytes, ...]:
    """Encodes each string as it was typed, if it is from the command line, and otherwise as UTF-8."""
    return tuple(_typed.get(text) or _UNPAIRED.sub("\ufffd", text).encode(errors="surrogateescape") for text in texts)
