"""Aggregates instances into a summary of each service. The caller adds them one by one. Pure."""

from collections import Counter
from typing import Final

from rostra.common.model.catalog import HealthStatus, Service, ServiceInstance
from rostra.common.model.proxies import destination_of
from rostra.v1 import catalog_pb2

EXTERNAL_SOURCE: Final = "external-source"
"""The metadata key in which tools such as Nomad identify themselves."""


class Inventory:
    """The summary of all instances with one service name."""

    def __init__(self, service: Service) -> None:
        self._name = service.name
        self._kind = service.kind
        self._nodes: list[str] = []
        self._tags: set[str] = set()
        self._sources: set[str] = set()
        self._destinations: set[str] = set()
        self._checks: Counter[HealthStatus] = Counter()

    def add(self, instance: ServiceInstance) -> None:
        """Adds an instance. A check of its node counts once for each instance, as in Consul."""
        service = instance.service
        self._nodes.append(instance.node.name)
        self._tags.update(service.tags)
        self._sources.add(service.meta.get(EXTERNAL_SOURCE, ""))
        self._destinations.add(destination_of(service))
        self._checks.update(check.status for check in instance.checks)

    def to_proto(self) -> catalog_pb2.ServiceInventory:
        return catalog_pb2.ServiceInventory(
            name=self._name,
            kind=self._kind,
            tags=sorted(self._tags),
            nodes=sorted(self._nodes),
            proxy_for=sorted(self._destinations - {""}),
            external_sources=sorted(self._sources - {""}),
            checks_passing=self._checks[HealthStatus.PASSING],
            checks_warning=self._checks[HealthStatus.WARNING],
            checks_critical=self._checks[HealthStatus.CRITICAL],
        )
