"""Decides when a server on etcd may store its member record, and when records expire (docs/design/admission.md#on-etcd). No I/O.

With etcd instead of Raft, a server is a member of consensus only while it holds a lease, which it acquires on its own. The records of
replicas (DNS and gateway processes without a node) expire by the same rule.
"""

from collections.abc import Mapping
from typing import Final

from rostra.catalog.store.store import fold
from rostra.common.model.consensus import Configuration
from rostra.common.model.identity import Identity

RECORD_RETENTION_S: Final = 3600.0
"""How long a record stays after a server's lease ends, or after a replica's last report. A pod never returns under its old name."""


def may_store_record(configuration: Configuration, own: Identity, store_id: str, *, is_taken: bool) -> bool:
    """Whether this server may store the record for its name. ``is_taken`` is true if another machine has that record.

    That machine keeps it while it has a lease. Otherwise two servers with the same name would replace each other's record forever.
    """
    if not configuration.engine:
        return any(each.node_id == own.id for each in configuration.members)
    same_name = {(each.node_id, each.store_id) for each in configuration.members if fold(each.node_name) == fold(own.name)}
    return (own.id, store_id) in same_name and not (is_taken and len(same_name) > 1)


class FormerMembers:
    """Tracks how long each server or replica has had a record but no lease. A replica never has a lease."""

    def __init__(self) -> None:
        self._since: dict[tuple[str, int], float] = {}
        """When each was first seen without a lease, by the name and the modify index of its record."""

    def expired(self, records: Mapping[str, int], configuration: Configuration, now: float) -> list[str]:
        """Returns the names whose records have expired. ``records`` has the modify index of each record, by case-folded name.

        A server reports at each start, which changes that index. So even a short run between two calls restarts its timer.
        """
        leased = {fold(each.node_name) for each in configuration.members}
        self._since = {record: self._since.get(record, now) for record in records.items() if record[0] not in leased}
        return [name for (name, _), since in self._since.items() if now - since >= RECORD_RETENTION_S]
