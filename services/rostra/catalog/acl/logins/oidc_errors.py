"""Extracts the error from an OIDC provider's response, for safe display (RFC 6749, section 5.2, and RFC 6750, section 3). No I/O."""

import re
from typing import Final, NamedTuple
from urllib.parse import unquote_plus

from msgspec.structs import replace

from rostra.catalog.acl.logins.fetch import FetchedPage
from rostra.errors import Unavailable

MAX_TEXT: Final = 300
SECRET_MATCH_LENGTH: Final = 8
"""A text is not shown if it repeats this many consecutive characters of a secret."""
_PARAMETER: Final = re.compile(r'\b(error|error_description)="([^"]*)"')


class ProviderError(NamedTuple):
    """A provider's error. ``text`` has the status, the code and the description, and may be shown to anybody."""

    code: str
    text: str


def refusal_in(page: FetchedPage, *secrets: str) -> ProviderError:
    """Returns the error in a response with any status. ``secrets`` are the request's secrets, which some providers echo."""
    try:
        fields = replace(page, status=200).json()
    except Unavailable:
        fields = {}
    fields = dict(_PARAMETER.findall(page.challenge)) | fields
    code, description = (one_line(fields.get(name)) for name in ("error", "error_description"))
    parts = [text for text in (code, description) if text and not any(_repeats(text, secret) for secret in secrets)]
    return ProviderError(code, ": ".join([page.status_text, *parts]))


def one_line(value: object) -> str:
    """Returns the text of another system as one short line."""
    return "".join(each if each.isprintable() else " " for each in value[:MAX_TEXT]) if isinstance(value, str) else ""


def _repeats(text: str, secret: str) -> bool:
    size = min(SECRET_MATCH_LENGTH, len(secret))
    return any(form[start : start + size] in secret for form in {text, unquote_plus(text)} for start in range(len(form) - size + 1))
