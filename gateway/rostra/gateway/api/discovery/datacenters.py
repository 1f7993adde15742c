"""``/v1/catalog/datacenters``: the datacenters with servers in the WAN pool, nearest first.

https://developer.hashicorp.com/consul/api-docs/catalog#list-datacenters
"""

from collections.abc import Sequence

from rostra.common.model.consistency import Contact
from rostra.gateway.api.base.endpoint_group import EndpointContext, EndpointGroup
from rostra.gateway.api.base.last_results import LastResults, RenderedResult
from rostra.gateway.api.base.permissions import NO_PERMISSIONS
from rostra.gateway.api.base.route import Route
from rostra.gateway.http.encoding import encode_json
from rostra.gateway.http.request import Request, check_read_parameters
from rostra.gateway.http.response import HttpResponse
from rostra.views.access.callers import EVERYBODY


class DatacenterReads(EndpointGroup):
    """The endpoint that lists the datacenters."""

    def __init__(self, context: EndpointContext) -> None:
        super().__init__(context)
        self._last_results = LastResults(context.backends)

    def routes(self) -> Sequence[Route]:
        return [
            Route("GET", "/v1/catalog/datacenters", "Lists the datacenters.", self.datacenters, NO_PERMISSIONS, ("cached",),
                  checks=(check_read_parameters,), version=self._version),
        ]  # fmt: skip

    def _version(self, request: Request) -> object:
        """With ``?cached`` there is none, because each request must renew the result that is kept for an outage."""
        return None if "cached" in request.parameters else self._backends.datacenters_version()

    async def datacenters(self, request: Request) -> HttpResponse:
        """Fetches the list from a server, because a client agent is not in the WAN pool."""
        if "cached" not in request.parameters:
            return self._encoded(request, (await self._list()).body)
        result = await self._last_results.read(request.with_token("", EVERYBODY), (), self._list)  # the list is the same for all tokens
        return self._encoded(request, result.body, result.cache_headers)

    async def _list(self) -> RenderedResult:
        return RenderedResult(encode_json(list(await self._backends.datacenters.list())), Contact())
