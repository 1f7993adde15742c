"""Validates the secret of a token. It is sent as an HTTP header and as gRPC metadata, which allow only printable ASCII."""

from typing import Final

LENGTH_MAX: Final = 1024
SECRET_REQUIREMENT: Final = f"secret of at most {LENGTH_MAX} printable ASCII characters, without leading or trailing spaces"


def is_secret(text: str) -> bool:
    """Whether a token can have this secret. Empty text means that there is no token, and is allowed."""
    return len(text) <= LENGTH_MAX and text.isascii() and text.isprintable() and text == text.strip()


def bounded_secret(text: str) -> str:
    """Truncates an overlong text, but leaves it too long to be a valid secret."""
    return text[: LENGTH_MAX + 1]
