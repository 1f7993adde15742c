"""The types for reading a large list from the catalog page by page, instead of building a view of it
(docs/design/gateway.md#large-lists)."""

import enum
from collections.abc import AsyncGenerator, Sequence
from typing import Any, Final, Protocol

from msgspec import Struct

from rostra.common.model.conditions import NO_CONDITIONS, Conditions
from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.key_responses import KeyPrefix, ListedKeys
from rostra.common.model.topics import ANY_CHECKS, NODES, SERVICES_WITH_INSTANCES, Topic, TopicKind

type Page = Sequence[Any]
"""A page of records of one type, which depends on the topic: ``Node``, ``ServiceSummary``, ``ServiceInstance`` or ``Check``."""
SMALL_TOPIC_ENTRIES: Final = 1000
"""Up to this many entries, a view takes only a few MB and can serve stale reads in an outage, so it is worth building even for a first
read."""


class FilterFields(enum.IntEnum):
    """Which fields a filter expression refers to. The value is the number in the protobuf enum of the same name."""

    OWN = 0
    """The fields of the topic's records."""
    CATALOG_SERVICE = 1
    """The fields of an instance without its checks. The list of services then has only the tags of the matching instances."""
    CHECK = 2
    """The fields of a check. Each instance then has only its own matching checks."""


class Selection(Struct, frozen=True):
    """The records of a topic that a read selects."""

    topic: Topic
    conditions: Conditions = NO_CONDITIONS
    fields: FilterFields = FilterFields.OWN
    filter: str = ""
    wan_addresses: bool = False
    """Whether nodes and services are translated to their WAN addresses, before the filter is applied."""
    with_checks: bool = True
    """Whether the reader needs the checks of instances."""


LISTS: Final = (
    Selection(NODES),
    Selection(SERVICES_WITH_INSTANCES),
    Selection(SERVICES_WITH_INSTANCES, fields=FilterFields.CATALOG_SERVICE),
    Selection(ANY_CHECKS),
    *(Selection(Topic(TopicKind.CHECKS, state)) for state in ("passing", "warning", "critical")),
)
"""The lists of the whole catalog. The position of each is its bit in ``Contact.small_lists``, so new ones must be appended."""


class ListedTopic(Struct, frozen=True):
    """A consistent list of the selected records, in the order of a view. ``contact`` says how fresh they are. The caller must read
    ``pages`` to the end, or close it. A page can be empty."""

    index: int
    contact: Contact
    hides: bool
    """Whether the topic has records that the token may not see, regardless of the conditions."""
    is_empty: bool
    """Whether the topic has no records at all."""
    pages: AsyncGenerator[Page]


class InProcessLists(Protocol):
    """Direct access to the catalog in the same process, which lists its records with the token of the current task."""

    def is_large(self, topic: Topic) -> bool:
        """Whether paging serves a single read of the topic faster than building a view."""
        ...

    def count_records(self, selection: Selection) -> int:
        """Returns how many records the conditions would be applied to."""
        ...

    async def list(
        self, selection: Selection, consistency: Consistency, timeout_s: float | None, *, wait_index: int = 0, wait_s: float = 0.0
    ) -> ListedTopic:
        """Selects the records. With ``wait_index``, first waits up to ``wait_s`` for a later change."""
        ...

    async def list_keys(
        self, wanted: KeyPrefix, consistency: Consistency, timeout_s: float | None, *, after: bytes = b"", limit: int = 0
    ) -> ListedKeys:
        """Selects the keys that sort after ``after``, at most ``limit`` of them unless that is 0."""
        ...
