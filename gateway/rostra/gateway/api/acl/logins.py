"""``/v1/acl/login``, ``/v1/acl/logout`` and ``/v1/acl/oidc``: https://developer.hashicorp.com/consul/api-docs/acl#login-to-auth-method

Every failed verification returns 403, so that it is not mistaken for a server bug. In Consul, most are 500, with the same texts.
"""

from collections.abc import Sequence
from functools import partial
from typing import Final

from msgspec import field

from rostra.common.listener.failed_logins import FailureLimit
from rostra.common.model.access import OidcCallback
from rostra.common.role_clients.access import AccessClient
from rostra.gateway.api.acl.acl import AclEndpointGroup
from rostra.gateway.api.acl.records import acl_record
from rostra.gateway.api.base.endpoint_group import EndpointContext
from rostra.gateway.api.base.permissions import NO_PERMISSIONS
from rostra.gateway.api.base.rejected_writes import refused_as_in_consul
from rostra.gateway.api.base.route import JSON_ONLY, OLD_SERVERS, Route
from rostra.gateway.http.bodies import Body, decode_body
from rostra.gateway.http.request import Request
from rostra.gateway.http.response import HttpResponse

MAX_FAILURES: Final = 30
FAILURES_PER_S: Final = 5.0
"""Rate limit on failed logins from one address: a burst of ``MAX_FAILURES``, and then this many per second."""
DECODE_ERROR_PREFIX: Final = "Bad request: Failed to decode request body: "


class LoginBody(Body):
    """``POST /v1/acl/login``."""

    auth_method: str = ""
    bearer_token: str = ""
    meta: dict[str, str] = {}


class AuthUrlBody(Body):
    """``POST /v1/acl/oidc/auth-url``."""

    auth_method: str = ""
    redirect_uri: str = field(name="RedirectURI", default="")
    client_nonce: str = ""
    meta: dict[str, str] = {}


class CallbackBody(Body):
    """``POST /v1/acl/oidc/callback``."""

    auth_method: str = ""
    state: str = ""
    code: str = ""
    client_nonce: str = ""
    iss: str | None = None
    error: str = ""


class LoginEndpoints(AclEndpointGroup):
    """The endpoints for login and logout. Failed logins are rate-limited per client address."""

    def __init__(self, context: EndpointContext, acl: AccessClient) -> None:
        super().__init__(context, acl)
        self._failures = FailureLimit(MAX_FAILURES, FAILURES_PER_S)

    def routes(self) -> Sequence[Route]:
        oidc = partial(Route, permissions=NO_PERMISSIONS, parameters=("dc",), responses=JSON_ONLY, errors=OLD_SERVERS)
        return [
            Route("POST", "/v1/acl/login", "Exchanges credentials from another system for a token.", self.login, NO_PERMISSIONS, ("dc",),
                  body=LoginBody),
            Route("POST", "/v1/acl/logout", "Deletes a token that was created by a login.", self.logout, NO_PERMISSIONS, ("dc",)),
            oidc("GET", "/v1/acl/oidc/methods", "Lists the names of the auth methods that support browser login.", self.oidc_methods,
                 version=self._versions.catalog),
            oidc("POST", "/v1/acl/oidc/auth-url", "Returns the URL at which a user logs in.", self.auth_url, body=AuthUrlBody,
                 is_read_only=True),
            oidc("POST", "/v1/acl/oidc/callback", "Exchanges a provider's authorization code for a token.", self.callback,
                 body=CallbackBody),
        ]  # fmt: skip

    async def login(self, request: Request) -> HttpResponse:
        """Exchanges a bearer token of another system for an ACL token. An ACL token in the request is ignored."""
        acl = self._acl_client(request)
        body = decode_body(request.body, LoginBody, DECODE_ERROR_PREFIX)
        async with self._failures.attempt(request.client, (body.auth_method, body.bearer_token)):
            token = await refused_as_in_consul(acl.login(body.auth_method, body.bearer_token, body.meta))
        return self._json(request, acl_record(token))

    async def oidc_methods(self, request: Request) -> HttpResponse:
        return self._json(request, [{"Name": name, "DisplayName": shown} for name, shown in await self._acl_client(request).oidc_methods()])

    async def auth_url(self, request: Request) -> HttpResponse:
        body = decode_body(request.body, AuthUrlBody, DECODE_ERROR_PREFIX)
        url = await self._acl_client(request).begin_oidc_login(body.auth_method, body.redirect_uri, body.client_nonce, body.meta)
        return self._json(request, {"AuthURL": url})

    async def callback(self, request: Request) -> HttpResponse:
        acl = self._acl_client(request)
        body = decode_body(request.body, CallbackBody, DECODE_ERROR_PREFIX)
        callback = OidcCallback(body.state, body.code, body.client_nonce, body.iss, body.error)
        async with self._failures.attempt(request.client, (body.auth_method, callback)):
            return self._json(request, acl_record(await acl.finish_oidc_login(body.auth_method, callback)))

    async def logout(self, request: Request) -> HttpResponse:
        """Removes the token that the request carries."""
        await refused_as_in_consul(self._acl_client(request).logout())
        return self._json(request, True)
