"""An index of virtual nodes, which hold the instances that were registered without an agent.

It counts their instances and checks to enforce limits, and collects their changes for the leader's timers. A check is *active* if a health
checker (its "runner") must execute it at intervals.
"""

from collections.abc import Sequence
from typing import Final

from msgspec import Struct

from rostra.catalog.store.tables import Key
from rostra.common.model.catalog import Check, Service, maintenance_check_id
from rostra.common.model.check_kinds import CHECK_KINDS, NO_DEFINITION
from rostra.common.model.virtual_nodes import is_unconfirmed

MAX_ACTIVE_CHECKS: Final = 2000
"""The limit for one node, because a single runner executes all of the node's checks."""


class Usage(Struct, gc=False):
    """The number of instances and active checks on one virtual node."""

    instances: int = 0
    active_checks: int = 0


class VirtualIndex:
    """Counts that are derived from the catalog's tables. Only the store updates them."""

    def __init__(self) -> None:
        self.nodes: dict[str, Usage] = {}
        self.instances = 0
        self.unchecked: set[Key] = set()
        """The instances without a health check."""
        self.unconfirmed: set[Key] = set()
        """The instances that a restore has put into maintenance until they are confirmed."""
        self.full_nodes: set[str] = set()
        """The nodes that have ``MAX_ACTIVE_CHECKS``."""
        self.changed: set[Key] | None = None
        """Collects the keys of changed checks and nodes (with an empty ID), once the leader's timers have assigned a set."""

    def add_node(self, name: str, instances: int, checks: Sequence[Check]) -> None:
        self.nodes[name] = Usage()
        self.count_instances(name, instances)
        self._mark_changed((name, ""))
        for check in checks:
            self.change_check((name, check.check_id.lower()), None, check)

    def remove_node(self, name: str) -> None:
        self.instances -= self.nodes.pop(name).instances
        self.full_nodes.discard(name)
        self._mark_changed((name, ""))

    def count_instances(self, node: str, added: int) -> None:
        self.nodes[node].instances += added
        self.instances += added
        if not self.nodes[node].instances:
            self._mark_changed((node, ""))

    def classify(self, key: Key, service: Service | None, checks: Sequence[Check]) -> None:
        """Updates ``unchecked`` and ``unconfirmed`` after an instance or one of its checks has changed.

        ``service`` is None if the instance was removed, or if its node is not virtual.
        """
        self.unchecked.discard(key)
        self.unconfirmed.discard(key)
        if service is not None and all(check.check_id == maintenance_check_id(service.id) for check in checks):
            self.unchecked.add(key)
        if service is not None and any(map(is_unconfirmed, checks)):
            self.unconfirmed.add(key)

    def change_check(self, key: Key, old: Check | None, new: Check | None) -> None:
        self.nodes[key[0]].active_checks += is_active(new) - is_active(old)
        (self.full_nodes.add if self.nodes[key[0]].active_checks >= MAX_ACTIVE_CHECKS else self.full_nodes.discard)(key[0])
        self._mark_changed(key)

    def _mark_changed(self, key: Key) -> None:
        if self.changed is not None:
            self.changed.add(key)


def is_active(check: Check | None) -> bool:
    """Whether the check needs a runner."""
    return check is not None and check.definition.interval_s > 0


def needs_runner(check: Check) -> bool:
    """Whether the check has a definition that a runner must execute. A TTL check has none: its application writes the status."""
    definition = check.definition
    return definition is not NO_DEFINITION and any(getattr(definition, kind.field) for kind in CHECK_KINDS if kind.type != "ttl")
