"""The writes of ``/v1/catalog``: https://developer.hashicorp.com/consul/api-docs/catalog#register-entity"""

from collections.abc import Sequence
from functools import partial

from msgspec.structs import replace

from rostra.common.model.catalog import Deregistration, Registration
from rostra.common.model.changes import Command
from rostra.common.telemetry.dns_names import warn_about_dns_names
from rostra.errors import RostraError
from rostra.gateway.api.base.endpoint_group import EndpointGroup
from rostra.gateway.api.base.permissions import WRITE_NODE, WRITE_SERVICE
from rostra.gateway.api.base.route import JSON_ONLY, TENANCY_CHECKS, Route
from rostra.gateway.api.discovery.payloads import DeregisterBody, RegisterBody
from rostra.gateway.api.discovery.registrations import deregistration, registration
from rostra.gateway.http.bodies import decode_body
from rostra.gateway.http.request import Request
from rostra.gateway.http.response import HttpResponse
from rostra.views.reader import Outcome


class CatalogWrites(EndpointGroup):
    """The endpoints that register and deregister. A rejected write changes nothing. Once the response is ``true``, the write is on disk at
    a majority of the servers, and reads at this agent reflect it."""

    def routes(self) -> Sequence[Route]:
        route = partial(Route, parameters=("dc",), checks=TENANCY_CHECKS, responses=JSON_ONLY)
        register, deregister = (
            self._command(_registration, self._registration_response),
            self._command(_deregistration, self._write_response),
        )
        either = (replace(WRITE_NODE, is_alternative=True), replace(WRITE_SERVICE, is_alternative=True))
        return [
            # The permissions are needed for the node if it is new or changed, and for each service in the body.
            route("PUT", "/v1/catalog/register", "Registers a node, a service or checks.", register.handle, (WRITE_NODE, WRITE_SERVICE),
                  body=RegisterBody),
            route("PUT", "/v1/catalog/deregister", "Deregisters a node, a service or a check.", deregister.handle, either,
                  body=DeregisterBody),
        ]  # fmt: skip

    def _registration_response(self, request: Request, command: Registration, outcome: Outcome) -> HttpResponse:
        if isinstance(outcome, int):
            warn_about_dns_names(command.service)
        return self._write_response(request, command, outcome)

    def _write_response(self, request: Request, _: Command, outcome: Outcome) -> HttpResponse:
        if isinstance(outcome, RostraError):
            raise outcome
        return self._encoded(request, b"true")


def _registration(request: Request) -> tuple[Registration, str]:
    body = decode_body(request.body, RegisterBody)
    return registration(body), body.datacenter or request.parameters.get("dc")


def _deregistration(request: Request) -> tuple[Deregistration, str]:
    body = decode_body(request.body, DeregisterBody)
    return deregistration(body), body.datacenter or request.parameters.get("dc")
