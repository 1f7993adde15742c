"""``?dc=``: reads and writes of another datacenter, through views of it (https://developer.hashicorp.com/consul/api-docs/features).

Requests for another datacenter go through the servers of this one, which forward them.
"""

from collections.abc import Mapping, Sequence
from typing import Protocol

from rostra.common.model.consistency import Contact
from rostra.common.model.coordinates import Coordinate
from rostra.errors import NoPath
from rostra.gateway.http.response import HttpError
from rostra.gateway.reads.reads import contact_headers
from rostra.views.access.callers import Callers
from rostra.views.reader import BarrierReader, Writer


class DatacenterViews(BarrierReader, Protocol):
    """Reads and writes of one datacenter. ``callers`` knows what a token may see there."""

    @property
    def callers(self) -> Callers: ...

    @property
    def writer(self) -> Writer: ...


class Datacenters(Protocol):
    """Access to the other datacenters."""

    def reach(self, datacenter: str) -> DatacenterViews:
        """Returns the views of a datacenter. Raises ``NoPath``."""
        ...

    def is_link(self, datacenter: str) -> bool:
        """Whether it is a linked cluster, which serves only nodes, services and checks."""
        ...

    def servers(self, datacenter: str) -> Sequence[str]:
        """``HOST:PORT`` of each server. Raises ``NoPath``."""
        ...

    async def coordinates(self, datacenter: str) -> Mapping[str, Coordinate]:
        """Network coordinates of the nodes, by node name. Raises ``NoPath``."""
        ...

    async def list(self) -> Sequence[str]:
        """Names of all datacenters including this one, nearest first."""
        ...

    def count_change(self) -> None:
        """Records a write that changes that list."""
        ...


def other_datacenter(name: str, own: str) -> str:
    """Returns ``name`` in lower case, or an empty string if it is this agent's ``own`` datacenter."""
    name = name.lower()
    return name if name != own.lower() else ""


def no_path(error: NoPath | None = None) -> HttpError:
    """Returns Consul's error for an unreachable datacenter."""
    return HttpError(500, str(error or NoPath()), contact_headers(1, Contact()))
