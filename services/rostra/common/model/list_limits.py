"""Limits for the lists and maps of a request (docs/reference/limits.md).

An item takes two bytes to send and up to 40 microseconds to convert, so the size of a request does not bound its work. The listeners count
the items where they parse a request: ``rostra.gateway.http.bodies`` and ``rostra.common.rpc.request_lists``. Stored data and the log are
never counted.
"""

from typing import Final

from rostra.errors import BadRequest

MAX_ITEMS: Final = 16_384
"""The maximum number of items in one list or map. The longest real lists are the checks of a node, up to 8,000."""
MAX_LOCAL_CHECKS: Final = 1024
"""The maximum number of checks that can be registered together with a service, for an agent to run."""
MAX_ALL_ITEMS: Final = 131_072
"""The maximum number of items in all lists and maps of a request together."""
LOWEST_LIMIT: Final = MAX_LOCAL_CHECKS


class ItemCounter:
    """Counts the items in the lists and maps of one request."""

    __slots__ = ("_all",)

    def __init__(self) -> None:
        self._all = 0

    def add(self, field: str, items: int, limit: int) -> None:
        """Counts one list or map. Raises ``BadRequest`` if it, or the request, has too many items."""
        if items > limit:
            raise BadRequest(f"{field} has {items} items, which exceeds the limit of {limit}", field=field)
        self._all += items
        if self._all > MAX_ALL_ITEMS:
            raise BadRequest(f"the request exceeds the limit of {MAX_ALL_ITEMS} items in total, at {field}", field=field)
