"""``/v1/catalog/datacenters``: the datacenters with servers in the WAN pool, nearest first.

https://developer.hashicorp.com/consul/api-docs/catalog#list-datacenters
"""

from __future__ import annotations

from typing import Final

from rostra.gateway.api.base.remote_datacenters import Datacenters
from rostra.gateway.http.answer import Answer
from rostra.gateway.http.render import render_json
from rostra.gateway.http.request import Request
from rostra.gateway.settings import GatewaySettings

CACHED: Final = ((b"X-Cache", b"HIT"), (b"Age", b"0"))
"""Headers for ``?cached``. The list is always kept up to date, like Consul's cache."""


class DatacenterReads:
    """The one endpoint."""

    def __init__(self, datacenters: Datacenters, settings: GatewaySettings) -> None:
        self._datacenters = datacenters
        self._settings = settings

    async def datacenters(self, request: Request) -> Answer:
        """The list from a server, because a client agent is not in the WAN pool."""
        answer = render_json(request, list(await self._datacenters.list()), self._settings)
        return Answer(answer.status, (*answer.headers, *CACHED), answer.body) if "cached" in request.parameters else answer
