"""Questions about large lists, and their responses in pages (docs/design/gateway.md#large-lists)."""

from __future__ import annotations

import enum
from collections.abc import AsyncGenerator, Sequence
from typing import Any, Final, Protocol, TypeAlias

from msgspec import Struct

from rostra.common.model.conditions import NO_CONDITIONS, Conditions
from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.key_responses import KeyPrefix, ListedKeys
from rostra.common.model.topics import Topic

Page: TypeAlias = Sequence[Any]
"""Some records of one type, which the topic decides: ``Node``, ``ServiceSummary``, ``ServiceInstance`` or ``Check``."""
SMALL: Final = 1000
"""A view of so many entries takes a few MB, and serves stale reads in an outage. So even a first read is worth one."""


class Fields(enum.IntEnum):
    """The fields that a filter names. The value is the number of ``FilterFields`` in the contract."""

    OWN = 0
    """Those of the topic's records."""
    CATALOG_SERVICE = 1
    """Those of an instance without its checks. The list of services then has only the tags of the instances that match."""
    CHECK = 2
    """Those of a check. Each instance has only its own checks that match."""


class Selection(Struct, frozen=True):
    """The records of a topic that a read wants."""

    topic: Topic
    conditions: Conditions = NO_CONDITIONS
    fields: Fields = Fields.OWN
    filter: str = ""
    wan_addresses: bool = False
    """Whether nodes and services have their WAN addresses, also for the filter."""
    with_checks: bool = True
    """Whether the reader needs the checks of instances."""


class ListedTopic(Struct, frozen=True):
    """The selected records of one moment, in the order of a view. Read ``pages`` to the end, or close it. A page can be empty."""

    index: int
    contact: Contact
    hides: bool
    """Whether the topic has records that the token may not see, whatever the conditions."""
    is_empty: bool
    """Whether the topic has no records at all."""
    pages: AsyncGenerator[Page, None]


class NearLists(Protocol):
    """The catalog of this process, which lists its own records for the token of the present task."""

    def is_large(self, topic: Topic) -> bool:
        """Whether pages answer a single read of the topic faster than a view."""
        ...

    def count_records(self, selection: Selection) -> int:
        """How many records the conditions would be applied to."""
        ...

    async def list(
        self, selection: Selection, consistency: Consistency, timeout_s: float | None, *, wait_index: int = 0, wait_s: float = 0.0
    ) -> ListedTopic:
        """Selects the records. With ``wait_index``, first waits up to ``wait_s`` for a later change."""
        ...

    async def list_keys(
        self, wanted: KeyPrefix, consistency: Consistency, timeout_s: float | None, *, after: bytes = b"", limit: int = 0
    ) -> ListedKeys:
        """Selects the keys behind ``after``, at most ``limit`` if that is not 0."""
        ...
