"""Lists the nodes and the service names of the whole cluster."""

from rostra.client.arguments import checked
from rostra.client.http import Http, path_of
from rostra.client.values import Node


class Catalog:
    """``client.catalog``."""

    def __init__(self, http: Http) -> None:
        self._http = http

    @checked
    async def services(self, *, timeout: float | None = None) -> dict[str, tuple[str, ...]]:
        """Returns the names of all services, each with the tags of its instances."""
        response = await self._http.request("GET", path_of("catalog", "services"), timeout=timeout)
        return response.parsed(lambda services: {name: tuple(tags) for name, tags in services.items()})

    @checked
    async def nodes(self, *, timeout: float | None = None) -> tuple[Node, ...]:
        """Returns all nodes, sorted by name."""
        response = await self._http.request("GET", path_of("catalog", "nodes"), timeout=timeout)
        return response.each(Node.from_json)
