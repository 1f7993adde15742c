"""Keeps a restore from reviving dead instances and sessions on virtual nodes, which have no agent that would correct them.

An instance that exists only in the backup is put into maintenance, as "unconfirmed", until its next heartbeat or registration. A session
without a TTL that exists only in the backup is invalidated. These corrections are ordinary records that follow those of the file, so
servers of every version apply them alike.
"""

from collections.abc import Iterator

from msgspec.structs import replace

from rostra.catalog.store.store import Store, fold
from rostra.common.agent_api.rules import maintenance_check
from rostra.common.backup.records import Record, ServiceOnNode
from rostra.common.model.catalog import SERF_HEALTH, Check, Node
from rostra.common.model.sessions import Session, has_ttl
from rostra.common.model.virtual_nodes import CONFIRM_ALL, UNCONFIRMED, is_unconfirmed, is_virtual


class VirtualRecords:
    """Collects the instances and sessions that a file has on virtual nodes."""

    def __init__(self) -> None:
        self.has_instances = False
        self._nodes: set[str] = set()
        self._maintenance_checks: dict[tuple[str, str], Check] = {}
        """The maintenance check to add for each instance that is not already in maintenance in the file."""
        self._sessions: list[Session] = []

    def __bool__(self) -> bool:
        return bool(self._maintenance_checks or self._sessions)

    def add(self, record: Record) -> None:
        match record:
            case Node() if is_virtual(record):
                self._nodes.add(record.name)
            case ServiceOnNode() if fold(record.node) in self._nodes:
                service, self.has_instances = record.service, True
                maintenance = replace(
                    maintenance_check(service.id, UNCONFIRMED), node=record.node, service_name=service.name, service_tags=service.tags
                )
                self._maintenance_checks[fold(maintenance.node), fold(maintenance.check_id)] = maintenance
            case Check() if self._maintenance_checks and not is_unconfirmed(record):
                self._maintenance_checks.pop((fold(record.node), fold(record.check_id)), None)
            case Session() if fold(record.node) in self._nodes and not has_ttl(record):
                self._sessions.append(record)
            case _:
                pass

    def corrections(self, current: Store, date_ns: int, *, is_recovery: bool) -> Iterator[Record]:
        """Yields the records to append to the restore.

        Instances get their maintenance check, except in the recovery of a lost cluster. ``restore_virtual`` removes it again from those
        that also exist in the current state. Each session that no longer exists is made to depend on a check that virtual nodes lack, so
        the restore invalidates it and its locks get their lock delay.
        """
        if not is_recovery:
            yield from (replace(maintenance, status_since_ns=date_ns) for maintenance in self._maintenance_checks.values())
        yield from (replace(each, node_checks=(SERF_HEALTH,)) for each in self._sessions if fold(each.id) not in current.sessions)

    def warnings(self, restored: Store) -> list[str]:
        count = sum(map(is_unconfirmed, filter(None, map(restored.checks.get, self._maintenance_checks))))
        advice = (
            f"They are excluded from DNS until their next heartbeat or registration. If they are running, confirm all with: {CONFIRM_ALL}"
        )
        return [f"Agentless instances that exist only in the backup: {count:,}. {advice}"] if count else []
