"""Reads base64 as Consul does, in JSON and in files: RFC 4648, section 4, with padding. Line ends do not count; spaces are a mistake."""

from __future__ import annotations

from binascii import a2b_base64


def decode_base64(text: str | bytes) -> bytes:
    """Raises ``ValueError`` with the reason, which repeats nothing of the text."""
    data = (text.encode(errors="replace") if isinstance(text, str) else text).translate(None, b"\r\n")
    decoded = a2b_base64(data, strict_mode=True)
    if len(data) != (len(decoded) + 2) // 3 * 4:  # Python 3.11 accepts any number of signs behind a whole group
        raise ValueError("Excess padding not allowed")
    return decoded
