"""The base class for a group of related HTTP endpoints, with helpers for parsing requests and building responses."""

from collections.abc import Callable, Sequence

from msgspec import Struct, field

from rostra.common.model.changes import Command
from rostra.common.role_clients.catalog import CatalogClient
from rostra.gateway.api.base.commands import CommandEndpoint
from rostra.gateway.api.base.remote_datacenters import other_datacenter
from rostra.gateway.api.base.upstreams import Backends
from rostra.gateway.api.base.versions import Versions
from rostra.gateway.http.encoding import encode_json
from rostra.gateway.http.render import render_encoded
from rostra.gateway.http.request import ReadOptions, Request, read_options
from rostra.gateway.http.response import Header, HttpResponse
from rostra.gateway.reads.reads import QuerySlots
from rostra.gateway.settings import GatewaySettings
from rostra.gateway.traffic import Traffic
from rostra.views.reader import Outcome


class EndpointContext(Struct, frozen=True):
    """The dependencies of all endpoints. Each blocking query occupies one of the ``query_slots``."""

    backends: Backends
    settings: GatewaySettings
    query_slots: QuerySlots
    traffic: Traffic = field(default_factory=Traffic)


class EndpointGroup:
    """A group of related endpoints. A subclass has one method for each endpoint, and lists them in its ``routes`` method."""

    def __init__(self, context: EndpointContext) -> None:
        self._backends = context.backends
        self._versions = Versions(context.backends)
        self._settings = context.settings
        self._query_slots = context.query_slots

    def _remote_datacenter(self, request: Request) -> str:
        """Returns the datacenter that the request names, or an empty string if it is this one."""
        return other_datacenter(request.parameters.get("dc"), self._settings.datacenter) if "dc" in request.parameters else ""

    def _catalog_client(self, request: Request) -> CatalogClient:
        """Returns the client for the servers of the datacenter that the request names."""
        return self._backends.catalog.of(self._remote_datacenter(request))

    def _options(self, request: Request) -> ReadOptions:
        settings = self._settings
        return read_options(request.parameters, default_wait_s=settings.default_query_time_s, max_wait_s=settings.max_query_time_s)

    def _command[CommandT: Command](
        self, read: Callable[[Request], tuple[CommandT, str]], response: Callable[[Request, CommandT, Outcome], HttpResponse]
    ) -> CommandEndpoint[CommandT]:
        """Returns an endpoint that writes one command; see ``CommandEndpoint``."""
        return CommandEndpoint(read, response, self._backends.writer, self._backends.datacenters, self._settings.datacenter)

    def _json(self, request: Request, value: object, headers: Sequence[Header] = (), *, status: int = 200) -> HttpResponse:
        return render_encoded(request, encode_json(value), self._settings, status=status, headers=headers)

    def _encoded(self, request: Request, body: bytes, headers: Sequence[Header] = (), *, status: int = 200) -> HttpResponse:
        """Returns a response for a body that is already encoded as single-line JSON."""
        return render_encoded(request, body, self._settings, status=status, headers=headers)
