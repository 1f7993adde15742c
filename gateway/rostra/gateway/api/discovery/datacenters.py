"""``/v1/catalog/datacenters``: the datacenters with servers in the WAN pool, nearest first.

https://developer.hashicorp.com/consul/api-docs/catalog#list-datacenters
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from rostra.gateway.api.base.rights import NO_RIGHTS
from rostra.gateway.api.base.route import Route
from rostra.gateway.api.base.subject import Subject
from rostra.gateway.http.answer import Answer
from rostra.gateway.http.request import Request, check_read_parameters

CACHED: Final = ((b"X-Cache", b"HIT"), (b"Age", b"0"))
"""Headers for ``?cached``. The list is always kept up to date, like Consul's cache."""


class DatacenterReads(Subject):
    """The one endpoint."""

    def routes(self) -> Sequence[Route]:
        return [
            Route("GET", "/v1/catalog/datacenters", "Lists the datacenters.", self.datacenters, NO_RIGHTS, ("cached",),
                  checks=(check_read_parameters,)),
        ]  # fmt: skip

    async def datacenters(self, request: Request) -> Answer:
        """The list from a server, because a client agent is not in the WAN pool."""
        return self._json(request, list(await self._backends.datacenters.list()), CACHED if "cached" in request.parameters else ())
