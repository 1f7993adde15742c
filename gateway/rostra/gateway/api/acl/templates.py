"""``/v1/acl/templated-policy``: https://developer.hashicorp.com/consul/api-docs/acl/templated-policies"""

from collections.abc import Sequence
from typing import Final

from msgspec import Struct

from rostra.common.access.authorization_checks import AuthorizationCheck
from rostra.common.access.identities import TEMPLATES, VARIABLE, render
from rostra.common.access.levels import Level, Resource
from rostra.common.model.access import Policy
from rostra.errors import BadRequest, PermissionDenied
from rostra.gateway.api.acl.acl import AclEndpointGroup
from rostra.gateway.api.acl.logins import DECODE_ERROR_PREFIX
from rostra.gateway.api.acl.records import acl_record
from rostra.gateway.api.base.permissions import ACL_READ
from rostra.gateway.api.base.route import Route
from rostra.gateway.http.bodies import Body, decode_body
from rostra.gateway.http.request import Request
from rostra.gateway.http.response import HttpError, HttpResponse

NAME_VARIABLE_SCHEMA: Final = '{"type":"object","properties":{"name":{"type":"string","minLength":1}},"required":["name"]}'
"""The JSON schema of a template's variables, as a string."""


class VariablesBody(Body):
    """``POST /v1/acl/templated-policy/preview/…``: the variables of the template."""

    name: str = ""


class TemplateRecord(Struct, rename="pascal"):
    """A template of policies. ``schema`` is empty if it has no variables."""

    template_name: str
    schema: str
    template: str


class TemplateEndpoints(AclEndpointGroup):
    """The endpoints for templated policies. All need acl:read, although every agent has the same templates."""

    def routes(self) -> Sequence[Route]:
        return [
            Route("GET", "/v1/acl/templated-policies", "Lists the templated policies.", self.list, ACL_READ,
                  version=self._versions.catalog),
            Route("GET", "/v1/acl/templated-policy/name/{name}", "Shows a templated policy.", self.get, ACL_READ,
                  version=self._versions.catalog),
            Route("POST", "/v1/acl/templated-policy/preview/{name}", "Previews the policy that a template generates.", self.preview,
                  ACL_READ, body=VariablesBody, is_read_only=True),
        ]  # fmt: skip

    async def list(self, request: Request) -> HttpResponse:
        await self._require_acl_read(request)
        return self._json(request, {name: _record(name) for name in TEMPLATES})

    async def get(self, request: Request) -> HttpResponse:
        await self._require_acl_read(request)
        return self._json(request, _record(_existing_template(request.tail)))

    async def preview(self, request: Request) -> HttpResponse:
        """Shows the policy that the template makes for the variables in the body."""
        await self._require_acl_read(request)
        template = _existing_template(request.tail)
        name = decode_body(request.body, VariablesBody, DECODE_ERROR_PREFIX).name if request.body.strip() else ""
        try:
            rules = render(template, name)
        except BadRequest as error:
            raise HttpError(400, f"Bad request: {error}") from None
        policy = Policy("", f"{template} {name}".rstrip(), f"generated from the templated policy {template}", rules)
        return self._json(request, acl_record(policy))

    async def _require_acl_read(self, request: Request) -> None:
        _, (decision,) = await self._acl.explain([AuthorizationCheck(Resource.ACL, Level.READ)])
        if not decision.allowed:
            raise PermissionDenied("Permission denied")


def _existing_template(name: str) -> str:
    if name not in TEMPLATES:
        raise HttpError(400, f"Bad request: Invalid templated policy Name: {name}")
    return name


def _record(name: str) -> TemplateRecord:
    return TemplateRecord(name, NAME_VARIABLE_SCHEMA if VARIABLE in TEMPLATES[name] else "", TEMPLATES[name])
