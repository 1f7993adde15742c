"""Compares the records of servers with the members of consensus (docs/design/admission.md#on-etcd). Pure.

With an engine other than Raft, a server is a member only while it has a lease, and it gets that lease by itself.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from rostra.catalog.store.store import fold
from rostra.common.model.consensus import Configuration
from rostra.common.model.identity import Identity

KEPT_S: Final = 3600.0
"""The record of a server stays this long after its lease, and that of a replica after its last report. A pod does not return under
its name."""


def may_store_record(configuration: Configuration, own: Identity, store_id: str, *, is_taken: bool) -> bool:
    """Whether this server may store the record for its name. ``is_taken``: another machine has that record. That machine keeps it while it
    has a lease, or two servers with one name would replace each other's record for ever."""
    if not configuration.engine:
        return any(each.node_id == own.id for each in configuration.members)
    namesakes = {(each.node_id, each.store_id) for each in configuration.members if fold(each.node_name) == fold(own.name)}
    return (own.id, store_id) in namesakes and not (is_taken and len(namesakes) > 1)


class FormerMembers:
    """The servers and replicas that have a record and no lease. A replica never has one."""

    def __init__(self) -> None:
        self._since: dict[tuple[str, int], float] = {}
        """When each was first seen without a lease, by the name and the modify index of its record."""

    def look(self, records: Mapping[str, int], configuration: Configuration, now: float) -> list[str]:
        """Returns the names whose records are due to end. ``records`` has the modify index of each record, by folded name. A
        server reports at each start, so a short run between two looks restarts its time too."""
        leased = {fold(each.node_name) for each in configuration.members}
        self._since = {record: self._since.get(record, now) for record in records.items() if record[0] not in leased}
        return [name for (name, _), since in self._since.items() if now - since >= KEPT_S]
