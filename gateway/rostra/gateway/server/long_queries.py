"""Limits the memory of blocking queries with long heads (docs/design/views.md#limits-in-bytes).

A query keeps its name, filter, tags, token and headers while it waits. The limit on the number of queries covers normal heads.
"""

from typing import Final

from rostra.gateway.server.router import Head

USUAL_BYTES: Final = 8 * 1024
MAX_BYTES: Final = 64 * 1024 * 1024
"""Total memory that the queries of one listener may take beyond ``USUAL_BYTES`` each."""
URL_COPIES: Final = 6
"""The number of copies of a URL in memory: raw, decoded, and in the names of topics and result sets."""
FIELD_BYTES: Final = 200
"""Memory overhead of a parameter or header, excluding its text."""
TOO_LONG: Final = "Too many blocking queries with long URLs or headers"


def excess_bytes(head: Head) -> int:
    """Returns the approximate memory that a query takes beyond ``USUAL_BYTES``."""
    headers = head.headers
    texts = URL_COPIES * len(head.url) + sum(map(len, headers)) + sum(map(len, headers.values()))
    return max(0, texts + FIELD_BYTES * (head.query.count(b"&") + len(headers)) - USUAL_BYTES)
