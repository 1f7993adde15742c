"""The conditions by which a read selects nodes and instances, the same for HTTP, gRPC, DNS and the console."""

from collections.abc import Iterable
from typing import Final

from msgspec import Struct

from rostra.common.model.catalog import HealthStatus, Node, ServiceInstance


class Conditions(Struct, frozen=True):
    """The conditions that a record must satisfy, besides permissions and a filter expression. They are compared by value, and are falsy if
    empty."""

    tags: frozenset[str] = frozenset()
    """The tags that an instance must all have, ignoring letter case. They are stored in lower case."""
    node_meta: frozenset[tuple[str, str]] = frozenset()
    """The metadata pairs that the node must all have. If two have the same key, no node matches."""
    worst: HealthStatus = HealthStatus.CRITICAL
    """The worst state that any check of an instance or of its node may have."""

    @classmethod
    def of(cls, tags: Iterable[str] = (), node_meta: Iterable[tuple[str, str]] = (), *, passing_only: bool = False) -> Conditions:
        """Builds the conditions from the parameters of a request."""
        worst = HealthStatus.PASSING if passing_only else HealthStatus.CRITICAL
        return cls(frozenset(map(str.lower, tags)), frozenset(node_meta), worst)

    @classmethod
    def usable(cls, *, only_passing: bool) -> Conditions:
        """Returns the conditions for instances that may receive traffic, which always exclude critical ones."""
        return cls(worst=HealthStatus.PASSING if only_passing else HealthStatus.WARNING)

    def __bool__(self) -> bool:
        return bool(self.tags or self.node_meta) or self.worst is not HealthStatus.CRITICAL

    def admits_node(self, node: Node) -> bool:
        return not self.node_meta or node.meta.items() >= self.node_meta

    def admits_tags(self, tags: Iterable[str]) -> bool:
        return not self.tags or self.tags.issubset(map(str.lower, tags))

    def admits_status(self, status: HealthStatus) -> bool:
        return status is HealthStatus.PASSING or status.severity <= self.worst.severity

    def admits(self, instance: ServiceInstance) -> bool:
        return (
            (not self.node_meta or self.admits_node(instance.node))
            and (not self.tags or self.admits_tags(instance.service.tags))
            and (self.worst is HealthStatus.CRITICAL or self.admits_status(instance.status))
        )


NO_CONDITIONS: Final = Conditions()
