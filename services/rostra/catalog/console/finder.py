"""Ranks the results of the web console's search, which covers services, nodes, instances, tags, keys and prepared queries.

The order is: names that equal the text, names that start with it, names that contain it, and then matches in details such as metadata.
"""

import enum
from collections.abc import Iterable, Mapping
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.catalog.console.rows import NodeRow, ServiceRow
from rostra.catalog.store.health_summary import State
from rostra.errors import BadRequest

DEFAULT_HITS: Final = 10
MAX_HITS: Final = 100
DETAIL_RANK: Final = 3
"""The rank of a match in a detail: after all matches in names."""


class HitKind(enum.IntEnum):
    """The kind of a search result. Hits of equal rank are sorted in this order."""

    SERVICE = 0
    NODE = 1
    INSTANCE = 2
    TAG = 3
    KEY = 4
    QUERY = 5


class Hit(Struct, frozen=True):
    """A match (``rostra.v1.Hit``)."""

    kind: HitKind
    name: str
    id: str = ""
    node: str = ""
    detail: str = ""
    state: State | None = None


type Order = tuple[int, HitKind, str, str, str]


class Finder:
    """Collects candidates, and keeps the best hits. Raises ``BadRequest`` for an empty query or too high a limit."""

    def __init__(self, query: str, limit: int = 0, *, separate_maintenance: bool = False) -> None:
        if limit > MAX_HITS:
            raise BadRequest(f"{limit} hits were requested; the maximum is {MAX_HITS}", field="limit")
        self.as_written = query.strip()
        self.query = self.as_written.lower()
        if not self.query:
            raise BadRequest("a search text is required", field="query")
        self._limit = limit or DEFAULT_HITS
        self._separate_maintenance = separate_maintenance
        self._found: list[tuple[Order, Hit]] = []

    def add_service(self, row: ServiceRow) -> None:
        """Searches the name and the tags of a service."""
        if self.query not in row.text:
            return
        if self._separate_maintenance:
            row = row.with_separate_maintenance()
        self.add(Hit(HitKind.SERVICE, row.name, detail=str(row.total), state=row.state), (row.key,))
        for tag, count in row.tags.items():
            self.add(Hit(HitKind.TAG, row.name, tag, detail=str(count), state=row.state), (tag.lower(),))

    def add_node(self, row: NodeRow) -> None:
        """Searches the name, the ID, the address and the metadata of a node."""
        if self.query in row.text:
            hit = Hit(HitKind.NODE, row.node.name, detail=row.node.address, state=row.state)
            self.add(hit, (row.key, row.node.id.lower(), row.node.address.lower()), self.entry_in(row.node.meta))

    def entry_in(self, meta: Mapping[str, str]) -> str:
        """Returns the first metadata entry that contains the text, as ``key=value``, or an empty string."""
        return next((entry for key, value in meta.items() if self.query in (entry := f"{key}={value}").lower()), "")

    def add(self, hit: Hit, words: Iterable[str], detail: str = "") -> None:
        """Adds the hit if one of ``words``, which are lowercase, contains the text. If only ``detail`` contains it, the hit shows that
        detail."""
        rank = min((self.rank(word) for word in words if self.query in word), default=None)
        if rank is None and self.query in detail.lower():
            rank, hit = DETAIL_RANK, replace(hit, detail=detail)
        if rank is not None:
            self._found.append(((rank, hit.kind, hit.name, hit.id, hit.node), hit))
            if len(self._found) >= 4 * MAX_HITS:
                self._sort_and_trim()

    def rank(self, word: str) -> int:
        """Returns the rank of a word that contains the text: 0 if it is equal, 1 if it starts with the text, otherwise 2."""
        return 0 if word == self.query else 1 if word.startswith(self.query) else 2

    def hits(self) -> list[Hit]:
        """Returns the best hits, in order."""
        self._sort_and_trim()
        return [hit for _, hit in self._found]

    def _sort_and_trim(self) -> None:
        self._found.sort(key=lambda found: found[0])
        del self._found[self._limit :]
