"""The base class of the catalog's gRPC servicers, which gives them access to the state and to the shared components."""

from rostra.catalog.core.state import CatalogState
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.serving.read_service import FreshReads
from rostra.catalog.serving.write_service import ClientWrites


class Servicer:
    """Holds the components that a servicer uses.

    ``_writes`` checks the caller's permissions and records the write in the audit log; ``_commands`` does neither. ``datacenters`` is
    public because the decorator ``in_any_datacenter`` uses it.
    """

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
