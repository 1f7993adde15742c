"""A generic handler for endpoints that write a single command to the catalog, such as ``PUT /v1/kv/{key}``."""

from collections.abc import Callable

from rostra.common.model.changes import Command
from rostra.errors import RostraError
from rostra.gateway.api.base.remote_datacenters import Datacenters, other_datacenter
from rostra.gateway.http.request import Request
from rostra.gateway.http.response import HttpResponse
from rostra.views.reader import Outcome, Writer


class CommandEndpoint[CommandT: Command]:
    """An endpoint that writes one command. ``parse`` parses a request into the command and the name of its datacenter. ``respond`` builds
    the response from the outcome, which is a log index or an error, or raises that error."""

    def __init__(
        self,
        parse: Callable[[Request], tuple[CommandT, str]],
        respond: Callable[[Request, CommandT, Outcome], HttpResponse],
        writer: Writer,
        datacenters: Datacenters,
        datacenter: str,
    ) -> None:
        self.respond = respond
        self.parse = parse
        self._local_writer = writer
        self._datacenters = datacenters
        self._datacenter = datacenter

    async def handle(self, request: Request) -> HttpResponse:
        """Parses the request, writes the command to its datacenter, and returns the response."""
        command, datacenter = self.parse(request)
        other = other_datacenter(datacenter, self._datacenter)
        writer = self._datacenters.reach(other).writer if other else self._local_writer
        outcome: Outcome
        try:
            outcome = await writer.write(command)
        except RostraError as error:
            outcome = error
        return self.respond(request, command, outcome)
