"""Decides which responses of a blocking query are passed to a watch's handler, and when to query again. It does no I/O and reads no
clock."""

import json
from collections.abc import Container
from hashlib import sha256
from typing import Any, Final

from rostra.common.watches.types import EVENT, TYPES, Watched, query_of

INDEX_VARIABLE: Final = "CONSUL_INDEX"
NEEDS_TOKEN_HEADER: Final = "x-rostra-needs-token"  # noqa: S105 (the name of a header)
"""Marks a response that lacks entries because its request has no token."""
NO_TOKEN: Final = "the watch has no token, and the anonymous token lacks permission to read all of the watched data"  # noqa: S105 (an error text)
SEEN_MAX: Final = 4096
"""How many event IDs are remembered: several times as many as an agent remembers."""

_encode: Final = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False).encode


def is_empty_for_lack_of_token(headers: Container[str], body: bytes) -> bool:
    """Whether the response is empty, and a token could change that. A handler would take such a response as real, and could for example
    empty a proxy's list of backends."""
    return NEEDS_TOKEN_HEADER in headers and body.strip() in (b"", b"null", b"[]", b"{}")


class Follower:
    """The state of one watch. The caller requests ``path`` with ``query`` and ``index``, and reports each outcome to ``take`` or
    ``failed``.

    The pause after a failure grows from ``retry_s`` with the square of the number of consecutive failures, up to ``retry_max_s``. Raises
    ``BadRequest`` for an invalid watch.
    """

    def __init__(self, watched: Watched, retry_s: float, retry_max_s: float) -> None:
        self.path, self.query = query_of(watched)
        self.index = 0
        """The index for the next blocking query, or 0 if the query must not block."""
        self._type = watched.type
        self._retry_s, self._retry_max_s = retry_s, retry_max_s
        self._failures = 0
        self._last = b""
        self._seen: dict[str, None] = {}

    def take(self, index: int, response: Any) -> bytes:
        """Processes a response, and returns the handler's input as one line of JSON, or empty bytes if nothing has changed. ``response`` is
        None for a missing key."""
        self._failures = 0
        # An index that decreased belongs to another history: https://developer.hashicorp.com/consul/api-docs/features/blocking
        self.index = index if index >= self.index else 0
        document = TYPES[self._type].document(response)
        if self._type == EVENT and not (document := self._new_events(document or [])) and self._last:
            return b""
        # Encode record by record, so that other threads can run during a long list.
        text = f"[{','.join(map(_encode, document))}]" if isinstance(document, list) else _encode(document)
        line = f"{text}\n".encode()
        last, self._last = self._last, sha256(line).digest()
        return b"" if last == self._last else line

    def failed(self) -> float:
        """Returns the seconds to wait before the next query."""
        self._failures += 1
        self.index = 0
        return min(self._retry_s * self._failures**2, self._retry_max_s)

    def _new_events(self, events: list[Any]) -> list[Any]:
        """Returns the events that have not been seen before. An agent that was restarted may list old events again."""
        new = [event for event in events if event["ID"] not in self._seen]
        self._seen.update(dict.fromkeys(event["ID"] for event in new))
        while len(self._seen) > SEEN_MAX:
            del self._seen[next(iter(self._seen))]
        return new
