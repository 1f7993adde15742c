"""The writes of ``/v1/catalog``: https://developer.hashicorp.com/consul/api-docs/catalog#register-entity"""

from __future__ import annotations

from rostra.common.model.catalog import Deregistration, Registration
from rostra.common.model.changes import Command
from rostra.common.model.plain import plain_registration
from rostra.common.telemetry.dns_names import warn_about_dns_names
from rostra.common.views.reader import Outcome, Writer
from rostra.errors import RostraError
from rostra.gateway.api.base.commands import CommandEndpoint
from rostra.gateway.api.base.remote_datacenters import Datacenters
from rostra.gateway.api.discovery.payloads import DeregisterBody, RegisterBody
from rostra.gateway.api.discovery.registrations import deregistration, registration
from rostra.gateway.http.answer import Answer
from rostra.gateway.http.bodies import decode_body
from rostra.gateway.http.render import render_json
from rostra.gateway.http.request import Request, check_namespace, check_partition
from rostra.gateway.settings import GatewaySettings


class CatalogWrites:
    """The endpoints. A refused write changes nothing. After the answer ``true``, the write is on disk at a majority of the servers, and
    reads here show it."""

    def __init__(self, writer: Writer, datacenters: Datacenters, settings: GatewaySettings) -> None:
        def registered(request: Request, command: Registration, outcome: Outcome) -> Answer:
            if isinstance(outcome, int):
                warn_about_dns_names(command.service)
            return written(request, command, outcome)

        def written(request: Request, _: Command, outcome: Outcome) -> Answer:
            if isinstance(outcome, RostraError):
                raise outcome
            return render_json(request, True, settings)

        self.register = CommandEndpoint(_registration, registered, writer, datacenters, settings.datacenter)
        self.deregister = CommandEndpoint(_deregistration, written, writer, datacenters, settings.datacenter)


def _registration(request: Request) -> tuple[Registration, str]:
    check_partition(request)
    check_namespace(request)
    body = decode_body(request.body, RegisterBody)
    return plain_registration(registration(body)), body.datacenter or request.parameters.get("dc")


def _deregistration(request: Request) -> tuple[Deregistration, str]:
    check_partition(request)
    check_namespace(request)
    body = decode_body(request.body, DeregisterBody)
    return deregistration(body), body.datacenter or request.parameters.get("dc")
