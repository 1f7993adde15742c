"""Counts the instances by kind, for the usage of a datacenter."""

from collections import Counter
from typing import Final

from rostra.common.model.catalog import CONSUL_SERVICE, Service

NATIVE: Final = "connect-native"
MESH_KINDS: Final = (NATIVE, "connect-proxy", "ingress-gateway", "mesh-gateway", "terminating-gateway")
"""The kinds that the usage response always lists. ``api-gateway`` is listed only if there is one."""


class Usage:
    """A kind that Consul does not define counts as an ordinary service, because clients can set any text."""

    def __init__(self) -> None:
        self.ordinary = 0
        """The instances outside the service mesh, without the servers."""
        self._mesh = Counter[str]()

    def change(self, old: Service | None, new: Service | None) -> None:
        """Replaces an instance."""
        if old is not None:
            self._add(old, -1)
        if new is not None:
            self._add(new, 1)

    def mesh(self) -> dict[str, int]:
        return dict.fromkeys(MESH_KINDS, 0) | +self._mesh

    def _add(self, service: Service, count: int) -> None:
        kind = service.kind or (NATIVE if service.connect_native else "")
        if kind in MESH_KINDS or kind == "api-gateway":
            self._mesh[kind] += count
        elif service.name != CONSUL_SERVICE:
            self.ordinary += count
