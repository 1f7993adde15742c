"""Counts what virtual nodes hold, for their limits, and collects their changes for the leader's timers."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec import Struct

from rostra.catalog.store.tables import Key
from rostra.common.model.catalog import Check, Service, maintenance_check_id
from rostra.common.model.check_kinds import CHECK_KINDS, NO_DEFINITION
from rostra.common.model.virtual_nodes import is_unconfirmed

MAX_ACTIVE_CHECKS: Final = 2000
"""For one node, because a single runner runs all of them."""


class Usage(Struct, gc=False):
    """What one virtual node holds."""

    instances: int = 0
    active_checks: int = 0


class VirtualIndex:
    """Derived from the tables. Only the store changes the counts."""

    def __init__(self) -> None:
        self.nodes: dict[str, Usage] = {}
        self.instances = 0
        self.unchecked: set[Key] = set()
        """The instances without a health check."""
        self.unconfirmed: set[Key] = set()
        """The instances that a restore holds back."""
        self.full_nodes: set[str] = set()
        """The nodes that have ``MAX_ACTIVE_CHECKS``."""
        self.changed: set[Key] | None = None
        """Collects changed checks, and nodes under an empty ID, once the leader's timers have put a set here."""

    def add_node(self, name: str, instances: int, checks: Sequence[Check]) -> None:
        self.nodes[name] = Usage()
        self.count_instances(name, instances)
        self._note((name, ""))
        for check in checks:
            self.change_check((name, check.check_id.lower()), None, check)

    def remove_node(self, name: str) -> None:
        self.instances -= self.nodes.pop(name).instances
        self.full_nodes.discard(name)
        self._note((name, ""))

    def count_instances(self, node: str, added: int) -> None:
        self.nodes[node].instances += added
        self.instances += added
        if not self.nodes[node].instances:
            self._note((node, ""))

    def classify(self, key: Key, service: Service | None, checks: Sequence[Check]) -> None:
        """Call it when an instance or one of its checks has changed. None: the instance is gone, or its node is not virtual."""
        self.unchecked.discard(key)
        self.unconfirmed.discard(key)
        if service is not None and all(check.check_id == maintenance_check_id(service.id) for check in checks):
            self.unchecked.add(key)
        if service is not None and any(map(is_unconfirmed, checks)):
            self.unconfirmed.add(key)

    def change_check(self, key: Key, old: Check | None, new: Check | None) -> None:
        self.nodes[key[0]].active_checks += is_active(new) - is_active(old)
        (self.full_nodes.add if self.nodes[key[0]].active_checks >= MAX_ACTIVE_CHECKS else self.full_nodes.discard)(key[0])
        self._note(key)

    def _note(self, key: Key) -> None:
        if self.changed is not None:
            self.changed.add(key)


def is_active(check: Check | None) -> bool:
    """Whether the check needs a runner."""
    return check is not None and check.definition.interval_s > 0


def needs_runner(check: Check) -> bool:
    """False without a definition, and for a TTL: the program that registered such a check writes its status."""
    definition = check.definition
    return definition is not NO_DEFINITION and any(getattr(definition, kind.field) for kind in CHECK_KINDS if kind.type != "ttl")
