"""Sends a server's requests to an OpenID Connect provider: exchanges the code for tokens, and the access token for UserInfo."""

import asyncio
import re
from base64 import b64encode
from collections.abc import AsyncGenerator, Mapping
from contextlib import asynccontextmanager
from typing import Any, Final
from urllib.parse import quote, urlencode

from rostra.catalog.acl.logins.addresses import Target, check_next_url, check_url, refuse_exposed
from rostra.catalog.acl.logins.fetch import fetch
from rostra.catalog.acl.logins.jwt_verifier import JwtVerifier
from rostra.catalog.acl.logins.oidc_errors import refusal_in
from rostra.catalog.acl.logins.settings import OidcSettings
from rostra.catalog.acl.logins.web_tokens import Claims, audiences_in
from rostra.errors import BadRequest, PermissionDenied, Unavailable

TIMEOUT_S: Final = 8.0
"""The time limit for all requests to the provider in one step of a login. The client waits 10 s."""
FORM: Final = "application/x-www-form-urlencoded"
BASIC: Final = "client_secret_basic"
POST: Final = "client_secret_post"
WRONG_CODE: Final = ("invalid_grant", "invalid_code")
"""The error codes for a bad authorization code. The second is used by the provider Glewlwyd."""
WRONG_CLIENT: Final = ("invalid_client", "unauthorized_client")
PERMANENT_STATUSES: Final = frozenset(range(400, 500)) - {408, 429}
"""The statuses for which a retry would not help."""
_JWT: Final = re.compile(rb"[\w=-]+\.[\w=.-]+")


class UserInfoRefused(Unavailable):
    """The provider refuses to return UserInfo for its own access token, as AD FS does."""


class ProviderRequests:
    """The client for one provider. Each ``deadline`` comes from ``new_deadline``. Errors name the provider and the request."""

    def __init__(self, settings: OidcSettings, id_tokens: JwtVerifier) -> None:
        self._settings = settings
        self._id_tokens = id_tokens
        self._issuer = settings.id_tokens.discovery_url
        self._last_auth_method = ""
        """The client authentication method that the provider last accepted."""

    @asynccontextmanager
    async def timed_request(self, request: str, deadline: float) -> AsyncGenerator[None]:
        """Limits a request to the deadline, and adds its name to its errors."""
        failed = f"the {request} request to the provider {self._issuer} failed"
        try:
            async with asyncio.timeout_at(deadline):
                yield
        except TimeoutError:
            raise Unavailable(f"{failed}: no response within the login timeout of {TIMEOUT_S:g} s") from None
        except Unavailable as error:
            raise type(error)(f"{failed}: {error}") from None

    async def discovery_document(self, deadline: float) -> dict[str, Any]:
        async with self.timed_request("discovery", deadline):
            return await self._id_tokens.fetched.discovery_document()

    async def endpoint(self, name: str) -> Target:
        try:
            target = check_next_url(check_url(self._issuer), str((await self._id_tokens.fetched.discovery_document()).get(name)))
            refuse_exposed(target)
        except BadRequest as error:
            raise Unavailable(f"the provider's discovery document has no usable {name}: {error}") from None
        return target

    async def tokens(self, form: Mapping[str, str], deadline: float) -> dict[str, Any]:
        """Exchanges an authorization code for tokens (RFC 6749, section 4.1.3).

        Tries both ways to send the client secret (section 2.3.1), because a provider lists every way that it supports, but accepts only one
        from each client.
        """
        listed = (await self.discovery_document(deadline)).get("token_endpoint_auth_methods_supported")
        first = self._last_auth_method or (POST if isinstance(listed, list) and BASIC not in listed else BASIC)
        client_id, secret, authorities = self._settings.client_id, self._settings.client_secret, self._settings.id_tokens.authorities
        basic = b64encode(f"{quote(client_id, safe='')}:{quote(secret, safe='')}".encode()).decode()
        responses = []
        async with self.timed_request("token", deadline):
            target = await self.endpoint("token_endpoint")
            for auth_method in (BASIC, POST) if first == BASIC else (POST, BASIC):
                header, fields = (basic, form) if auth_method == BASIC else ("", {**form, "client_id": client_id, "client_secret": secret})
                page = await fetch(target, authorities, token=header, scheme="Basic", body=urlencode(fields).encode(), body_type=FORM)
                if page.is_success and isinstance((tokens := page.json()).get("id_token"), str):
                    self._last_auth_method = auth_method
                    return tokens
                refusal = refusal_in(page, secret, basic, form["code_verifier"])
                responses.append(f"{refusal.text} ({auth_method})")
                if refusal.code in WRONG_CODE:
                    self._last_auth_method = auth_method  # if the other method has used up the code, at least the next login works
                    problem = "the provider rejected the Code: it is invalid, already used, or expired"
                    raise PermissionDenied(f"{problem}: token request: {'; '.join(responses)}")
                if page.status not in PERMANENT_STATUSES and refusal.code not in WRONG_CLIENT:
                    break
            problem = "it rejected OIDCClientID or OIDCClientSecret" if refusal.code in WRONG_CLIENT else "it sent no ID token"
            raise Unavailable(f"{problem}: {'; '.join(responses)}")

    async def user_info(self, access_token: str, deadline: float) -> Claims:
        """Returns the claims of UserInfo, which is JSON or a signed JWT (OpenID Connect Core 1.0, section 5.3.2)."""
        async with self.timed_request("UserInfo", deadline):
            page = await fetch(await self.endpoint("userinfo_endpoint"), self._settings.id_tokens.authorities, token=access_token)
            if not page.is_success:
                raise (UserInfoRefused if page.status in PERMANENT_STATUSES else Unavailable)(refusal_in(page, access_token).text)
            if not _JWT.fullmatch(body := page.body.strip()):
                return page.json()
            try:
                claims = await self._id_tokens.signed_claims(body.decode())
                audiences = audiences_in(claims)
            except PermissionDenied as error:
                raise PermissionDenied(f"error validating UserInfo: {error}") from None
        if claims.get("iss", self._issuer) != self._issuer or (audiences and self._settings.client_id not in audiences):
            raise PermissionDenied("error validating UserInfo: it was issued by another provider or for another client (iss, aud)")
        return claims


def new_deadline() -> float:
    return asyncio.get_running_loop().time() + TIMEOUT_S
