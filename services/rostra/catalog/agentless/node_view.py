"""Presents one virtual node of the store to the validation and permission rules of the agent API.

A virtual node holds the services of applications that have no agent. With this adapter, the leader applies the same rules to it as an agent
does to its own node.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final

from rostra.catalog.store.store import Store, fold
from rostra.catalog.store.tables import Key, Table
from rostra.common.model.catalog import Check, Node, Service
from rostra.common.model.topics import SEPARATOR
from rostra.common.rpc.pages import entries_after
from rostra.errors import Conflict

CHUNK: Final = 32
"""Number of records that a listing reads from the store at a time."""


class NodeView:
    """The services and checks of one virtual node, which need not exist yet. Implements ``NodeState``.

    IDs are compared and sorted case-insensitively, as in the catalog. ``with_output`` adds the latest heartbeat output to a listed check.
    ``age_s`` returns a lower bound for how long a check has been registered.
    """

    def __init__(
        self,
        store: Store,
        node: Node,
        with_output: Callable[[Check], Check] = lambda check: check,
        age_s: Callable[[Check], float] = lambda check: 0.0,
    ) -> None:
        if node.name in store.nodes and node.name not in store.virtual.nodes:
            raise Conflict(f'the node "{node.name}" exists and is not a virtual node: deregister or rename it')
        self.store = store
        self.node = node
        self.age_s = age_s
        self._with_output = with_output

    def service(self, service_id: str) -> Service | None:
        return self.store.services.get((self.node.name, fold(service_id)))

    def check(self, check_id: str) -> Check | None:
        return self.store.checks.get((self.node.name, fold(check_id)))

    def checks_of(self, service_id: str) -> list[Check]:
        return self.store.checks_of(self.node.name, fold(service_id))

    def spellings(self, key: str) -> Sequence[str]:
        return (key.partition(SEPARATOR)[2],)

    def listed_services(self, service_id: str, after: str) -> Iterable[Service]:
        if not service_id:
            return self._records_after(self.store.services, after)
        service = self.service(service_id)
        return (service,) if service is not None and fold(service_id) > fold(after) else ()

    def listed_checks(self, concerning: Sequence[str], after: str) -> Iterable[Check]:
        if not concerning:
            return map(self._with_output, self._records_after(self.store.checks, after))
        checks = {fold(check.check_id): check for service_id in {"", *concerning} for check in self.checks_of(service_id)}
        return (self._with_output(checks[check_id]) for check_id in sorted(checks) if check_id > fold(after))

    def _records_after[R: (Service, Check)](self, table: Table[Key, R], after: str) -> Iterator[R]:
        """Yields this node's records whose IDs sort after ``after``, in order."""
        for (node, _), record in entries_after(lambda key: table.after(key, CHUNK), (self.node.name, fold(after))):
            if node != self.node.name:
                return
            yield record
