"""Failed checks that the catalog has refused with every token, and the instances that must leave it for that reason. Pure.

Such an instance would stay in DNS as healthy. A removal needs fewer rights than a new check, and older servers accept it too.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from rostra.common.model.catalog import Check, HealthStatus, Service
from rostra.common.model.topics import node_service_key
from rostra.local.spellings import catalog_key


class HiddenFailures:
    """The keys of the critical checks that the catalog refuses, and does not have as critical already. Keys are in lower case."""

    def __init__(self) -> None:
        self._of_services: set[str] = set()
        self._of_node: set[str] = set()
        self._services_there: set[str] = set()
        """The services that the catalog has, or may have."""
        self._critical_there: set[str] = set()
        """The checks that the catalog is known to have as critical."""

    def __contains__(self, key: str) -> bool:
        return key in self._of_services or key in self._of_node

    @property
    def concern_node(self) -> bool:
        """Whether one is a check of the node. Then no service may be in the catalog."""
        return bool(self._of_node)

    def may_show(self, service_id: str) -> bool:
        """Whether the catalog may have the service."""
        return catalog_key(node_service_key(service_id)) in self._services_there

    def compared(self, there: Mapping[str, object], unseen: Iterable[str]) -> None:
        """Takes the entries of the catalog. ``unseen`` are the keys of further services that it may have."""
        self._services_there = {*unseen, *(key for key, value in there.items() if isinstance(value, Service))}
        self._critical_there = {key for key, value in there.items() if _is_failure(value)}

    def written(self, key: str, value: object) -> None:
        """Records that the catalog has ``value`` now; None: nothing."""
        self._services_there.discard(key)
        self.maybe_written(key, value)
        if _is_failure(value):
            self._critical_there.add(key)
        if value is not None:
            self._forget(key)

    def maybe_written(self, key: str, value: object) -> None:
        """Records a write whose result is unknown."""
        self._critical_there.discard(key)
        if isinstance(value, Service):
            self._services_there.add(key)

    def refused(self, key: str, check: Check) -> None:
        if _is_failure(check) and key not in self._critical_there:
            (self._of_services if check.service_id else self._of_node).add(key)

    def follow(self, key: str, here: object) -> None:
        """Takes the entry of this node. A failure ends when its check recovers or is removed."""
        if not _is_failure(here):
            self._forget(key)

    def _forget(self, key: str) -> None:
        self._of_services.discard(key)
        self._of_node.discard(key)


def _is_failure(entry: object) -> bool:
    return isinstance(entry, Check) and entry.status is HealthStatus.CRITICAL
