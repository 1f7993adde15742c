"""Decodes base64 as Consul does, in JSON and in files: RFC 4648, section 4, with padding. Line breaks are ignored; spaces are an error."""

from binascii import a2b_base64


def decode_base64(text: str | bytes) -> bytes:
    """Returns the decoded bytes. Raises ``ValueError`` with a reason that does not quote the text."""
    data = (text.encode(errors="replace") if isinstance(text, str) else text).translate(None, b"\r\n")
    return a2b_base64(data, strict_mode=True)
