"""``/v1/acl/login`` and ``/v1/acl/logout``: https://developer.hashicorp.com/consul/api-docs/acl#login-to-auth-method

Every failed verification is 403, so that it does not look like a defect of the server. In Consul, most are 500, with the same texts.
"""

from __future__ import annotations

from typing import Final

from rostra.common.rpc.failed_logins import FailureLimit
from rostra.gateway.api.acl.records import acl_record
from rostra.gateway.api.base.refusals import refused_as_in_consul
from rostra.gateway.api.base.remote_datacenters import other_datacenter
from rostra.gateway.api.base.upstreams import AclApi
from rostra.gateway.http.answer import Answer
from rostra.gateway.http.bodies import Body, decode_body
from rostra.gateway.http.render import render_json
from rostra.gateway.http.request import Request
from rostra.gateway.settings import GatewaySettings

MAX_FAILURES: Final = 30
FAILURES_PER_S: Final = 5.0
"""Failed logins from one address: so many at once, and then at this rate."""
DECODING: Final = "Bad request: Failed to decode request body: "


class LoginBody(Body):
    """``POST /v1/acl/login``."""

    auth_method: str = ""
    bearer_token: str = ""
    meta: dict[str, str] = {}


class LoginEndpoints:
    """Each public method is an endpoint."""

    def __init__(self, acl: AclApi, settings: GatewaySettings) -> None:
        self._acl = acl
        self._settings = settings
        self._failures = FailureLimit(MAX_FAILURES, FAILURES_PER_S)

    async def login(self, request: Request) -> Answer:
        """A token that the request carries is ignored."""
        acl = self._asked(request)
        wish = decode_body(request.body, LoginBody, DECODING)
        async with self._failures.attempt(request.client, (wish.auth_method, wish.bearer_token)):
            token = await refused_as_in_consul(acl.login(wish.auth_method, wish.bearer_token, wish.meta))
        return render_json(request, acl_record(token), self._settings)

    async def logout(self, request: Request) -> Answer:
        """Removes the token that the request carries."""
        await refused_as_in_consul(self._asked(request).logout())
        return render_json(request, True, self._settings)

    def _asked(self, request: Request) -> AclApi:
        return self._acl.of(other_datacenter(request.parameters.get("dc"), self._settings.datacenter))
