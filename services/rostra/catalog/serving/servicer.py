"""The base of the servicers that answer single requests."""

from __future__ import annotations

from rostra.catalog.core.state import CatalogState
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.serving.read_service import FreshReads
from rostra.catalog.serving.write_service import ClientWrites


class Servicer:
    """``_writes`` checks the permissions of the caller and records the write; ``_commands`` does neither. ``in_any_datacenter`` needs
    ``datacenters``."""

    def __init__(self, parts: CatalogParts) -> None:
        self.datacenters = parts.datacenters
        self._access = parts.access
        self._audit = parts.audit
        self._driver = parts.driver
        self._leadership = parts.leadership
        self._leader = parts.leader
        self._reads = FreshReads(parts)
        self._writes = ClientWrites(parts)
        self._commands = parts.writes

    @property
    def _state(self) -> CatalogState:
        return self._driver.state
