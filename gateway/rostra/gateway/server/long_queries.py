"""Limits the memory of blocking queries with long heads (docs/design/views.md#limits-in-bytes).

A query keeps its name, filter, tags, token and headers while it waits. The limit on the number of queries pays for a usual head.
"""

from __future__ import annotations

from typing import Final

from rostra.gateway.server.router import Head

USUAL_BYTES: Final = 8 * 1024
MAX_BYTES: Final = 64 * 1024 * 1024
"""Memory that all queries of a listener together may take beyond ``USUAL_BYTES`` each."""
URL_COPIES: Final = 6
"""The parts of a URL are kept as they came, decoded, and as the names of topics and answers."""
FIELD_BYTES: Final = 200
"""What a parameter or header takes without its text."""
TOO_LONG: Final = "Too many blocking queries with long URLs or headers"


def excess_bytes(head: Head) -> int:
    """About how many bytes of memory a query takes beyond the usual."""
    headers = head.headers
    texts = URL_COPIES * len(head.url) + sum(map(len, headers)) + sum(map(len, headers.values()))
    return max(0, texts + FIELD_BYTES * (head.query.count(b"&") + len(headers)) - USUAL_BYTES)
