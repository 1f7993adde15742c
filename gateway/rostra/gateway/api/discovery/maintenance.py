"""Maintenance of any node. It is not a parameter of ``/v1/agent/maintenance``, because Consul would ignore the parameter and put its own
node into maintenance."""

from collections.abc import Sequence

from rostra.errors import Conflict, Timeout, Unavailable, UnknownOutcome
from rostra.gateway.api.base.endpoint_group import EndpointGroup
from rostra.gateway.api.base.permissions import WRITE_NODE, WRITE_SERVICE
from rostra.gateway.api.base.route import OLD_SERVERS, TENANCY_CHECKS, Route
from rostra.gateway.http.render import required
from rostra.gateway.http.request import Request, required_flag
from rostra.gateway.http.response import DONE, HttpError, HttpResponse
from rostra.views.servers import MAY_BE_APPLIED
from rostra.views.streams.writes import NOT_APPLIED


class MaintenanceEndpoints(EndpointGroup):
    """The endpoint for maintenance of any node. The leader authorizes the request."""

    def routes(self) -> Sequence[Route]:
        errors = {
            404: "The node or the service was not found.",
            409: "The node's agent did not apply the change; the response body gives the reason.",
        }
        return [
            Route("PUT", "/v1/catalog/maintenance/{node}", "Enables or disables maintenance mode for any node, or for a service on it.",
                  self.set_maintenance, (WRITE_NODE,), ("dc", "enable", "reason", "service"), checks=TENANCY_CHECKS,
                  needs_one_of=("enable",),
                  permissions_if=(lambda request: "service" in request.parameters, (WRITE_SERVICE,)), errors={**errors, **OLD_SERVERS},
                  descriptions={"service": "ID of one service. Requires service:write instead of node:write."}),
        ]  # fmt: skip

    async def set_maintenance(self, request: Request) -> HttpResponse:
        node, parameters = required(request.tail, "node name"), request.parameters
        enable = required_flag(parameters, "enable")
        # An empty variable in a script must not put the whole node into maintenance.
        service_id = required(parameters.get("service"), "service ID") if "service" in parameters else ""
        try:
            await self._backends.maintenance.of(self._remote_datacenter(request)).order(
                node, service_id, enable=enable, reason=parameters.get("reason")
            )
        except Conflict as error:
            raise HttpError(409, str(error)) from None
        except (Unavailable, Timeout) as error:
            raise error if isinstance(error, (*NOT_APPLIED, UnknownOutcome)) else UnknownOutcome(MAY_BE_APPLIED) from None
        return DONE
