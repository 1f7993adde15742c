"""The login of a person in a browser: the authorization code flow of OpenID Connect Core 1.0, section 3.1, with PKCE (RFC 7636)."""

from __future__ import annotations

import asyncio
import re
import secrets
from base64 import b64encode
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from hashlib import sha256
from typing import Any, Final, NamedTuple
from urllib.parse import quote, urlencode

from msgspec.structs import replace

from rostra.catalog.acl.logins.addresses import Target, check_next, check_url, refuse_exposed
from rostra.catalog.acl.logins.fetch import fetch
from rostra.catalog.acl.logins.jwt_verifier import JwtVerifier
from rostra.catalog.acl.logins.oidc_state import VALID_S, State, StateKey, base64url
from rostra.catalog.acl.logins.settings import OidcSettings
from rostra.catalog.acl.logins.web_tokens import Claims, lacks_claims, names_in
from rostra.common.filters.logins import Identity
from rostra.common.model.access_rules import MAX_ROLE_NAME_LENGTH
from rostra.errors import BadRequest, PermissionDenied, Unavailable

TIMEOUT_S: Final = 8.0
"""For all requests to the provider in one step of a login. There can be six, and the client waits 10 s."""
FORM: Final = "application/x-www-form-urlencoded"
MAX_CLAIM_NAMES: Final = 100
_ERROR: Final = re.compile(r"[a-z_]{1,64}")
"""The code of an error (RFC 6749, section 5.2). Other text of the provider is not passed on, because it can repeat the client secret."""


class Person(NamedTuple):
    """Who has logged in. ``name`` is the mail address, or else the provider's ID. ``meta`` is the client's free text."""

    identity: Identity
    name: str
    claim_names: Sequence[str]
    meta: Mapping[str, str]


class OidcVerifier:
    """``id_tokens`` verifies the ID tokens of the provider. ``clock`` returns seconds since 1970."""

    def __init__(self, settings: OidcSettings, id_tokens: JwtVerifier, clock: Callable[[], float]) -> None:
        self._settings = settings
        self._id_tokens = id_tokens
        self._clock = clock
        self._key = StateKey(settings.client_secret)

    async def prepare(self) -> Sequence[str]:
        warnings = await self._id_tokens.prepare()
        try:
            for name in ("authorization_endpoint", "token_endpoint"):
                await self._endpoint(name)
        except Unavailable as error:
            raise BadRequest(f"Invalid Auth Method: error checking OIDCDiscoveryURL: {error}", field="Config.OIDCDiscoveryURL") from None
        return warnings

    async def verify(self, token: str) -> Identity:
        """Refuses every token: an ID token alone does not prove that its holder has logged in."""
        raise PermissionDenied('an auth method of the type "oidc" takes no bearer token: use rostra login -type oidc')

    async def begin(self, method: str, redirect_uri: str, client_nonce: str, meta: Mapping[str, str]) -> str:
        """The address for the browser. ``method`` is the name of the auth method."""
        settings, derive, random = self._settings, self._key.derive, secrets.token_urlsafe(16)
        if redirect_uri not in settings.redirect_uris:
            raise BadRequest(f'RedirectURI "{redirect_uri[:200]}" is not in AllowedRedirectURIs of the auth method', field="RedirectURI")
        async with self._asking():
            target = await self._endpoint("authorization_endpoint")
        query = {
            "response_type": "code",
            "client_id": settings.client_id,
            "redirect_uri": redirect_uri,
            "scope": " ".join(settings.scopes),
            "state": self._key.sign(
                State(method, redirect_uri, int(self._clock()) + VALID_S, random, derive("client", client_nonce), meta)
            ),
            "nonce": derive("nonce", random),
            "code_challenge": base64url(sha256(derive("verifier", random).encode()).digest()),
            "code_challenge_method": "S256",
            **({"acr_values": " ".join(settings.acr_values)} if settings.acr_values else {}),
        }
        return f"{target.origin}{target.path}{'&' if '?' in target.path else '?'}{urlencode(query, quote_via=quote)}"

    async def finish(self, method: str, state_text: str, code: str, client_nonce: str) -> Person:
        """Raises ``PermissionDenied``, and ``Unavailable`` if the provider fails. Only the provider knows whether the code was used."""
        settings, state = self._settings, self._key.read(state_text, method, client_nonce, self._clock())
        if not code or state.redirect_uri not in settings.redirect_uris:
            raise PermissionDenied("the redirect URI is no longer in AllowedRedirectURIs" if code else "Code is missing")
        async with self._asking():
            tokens = await self._exchange(code, state)
            claims = await self._id_tokens.claims(tokens["id_token"])
            self._check_id_token(claims, state)
            if lacks_claims(claims, settings.id_tokens) and (await self._description()).get("userinfo_endpoint"):
                claims = await self._with_user_info(claims, str(tokens.get("access_token")))
        name = str(claims.get("email") or claims["sub"])[:MAX_ROLE_NAME_LENGTH]
        return Person(names_in(claims, settings.id_tokens), name, [each[:64] for each in sorted(claims)[:MAX_CLAIM_NAMES]], state.meta)

    @asynccontextmanager
    async def _asking(self) -> AsyncIterator[None]:
        """Limits the time of the requests to the provider, and names it in their errors."""
        try:
            async with asyncio.timeout(TIMEOUT_S):
                yield
        except (TimeoutError, Unavailable) as error:
            problem = str(error) or f"no answer within {TIMEOUT_S:g} s"
            raise Unavailable(f"the login with the provider {self._settings.id_tokens.discovery_url} failed: {problem}") from None

    async def _description(self) -> dict[str, Any]:
        return await self._id_tokens.fetched.description()

    async def _endpoint(self, name: str) -> Target:
        try:
            target = check_next(check_url(self._settings.id_tokens.discovery_url), str((await self._description()).get(name)))
            refuse_exposed(target)
        except BadRequest as error:
            raise Unavailable(f"the provider names no usable {name}: {error}") from None
        return target

    async def _exchange(self, code: str, state: State) -> dict[str, Any]:
        """The tokens for a code (RFC 6749, sections 2.3.1 and 4.1.3)."""
        settings, verifier = self._settings, self._key.derive("verifier", state.random)
        form = {"grant_type": "authorization_code", "code": code, "redirect_uri": state.redirect_uri, "code_verifier": verifier}
        basic = b64encode(f"{quote(settings.client_id, safe='')}:{quote(settings.client_secret, safe='')}".encode()).decode()
        ways = (await self._description()).get("token_endpoint_auth_methods_supported")
        if isinstance(ways, list) and "client_secret_basic" not in ways:
            basic, form = "", {**form, "client_id": settings.client_id, "client_secret": settings.client_secret}
        target, body = await self._endpoint("token_endpoint"), urlencode(form).encode()
        page = await fetch(target, settings.id_tokens.authorities, token=basic, scheme="Basic", body=body, body_type=FORM)
        tokens = (replace(page, status=200) if page.status in (400, 401) else page).json()  # these two have the reason in their body
        if (error := str(tokens.get("error"))) == "invalid_grant":
            raise PermissionDenied("the provider refuses the Code: it is wrong, was used before, or has expired")
        if error == "invalid_client":
            raise Unavailable("it refuses OIDCClientID or OIDCClientSecret")
        if page.status != 200 or not isinstance(tokens.get("id_token"), str):
            raise Unavailable(f"it sent no ID token, but the status {page.status} {error if _ERROR.fullmatch(error) else ''}".rstrip())
        return tokens

    def _check_id_token(self, claims: Claims, state: State) -> None:
        """What section 3.1.3.7 asks besides the checks of every JWT. ``BoundAudiences`` does not replace the client ID."""
        client_id, audience = self._settings.client_id, claims["aud"]
        if client_id not in (audience if isinstance(audience, list) else [audience]) or claims.get("azp", client_id) != client_id:
            raise PermissionDenied("error validating claims: the ID token is for another client (aud, azp)")
        if claims.get("nonce") != self._key.derive("nonce", state.random):
            raise PermissionDenied("error validating claims: the ID token is of another login (nonce)")
        if not claims.get("sub"):
            raise PermissionDenied("error validating claims: the ID token names nobody (sub)")

    async def _with_user_info(self, claims: Claims, access_token: str) -> Claims:
        """Adds the claims of UserInfo (section 5.3). Its failure ends the login, because an absent claim matches ``not in``."""
        info = (await fetch(await self._endpoint("userinfo_endpoint"), self._settings.id_tokens.authorities, token=access_token)).json()
        if info.get("sub") != claims["sub"]:
            raise PermissionDenied("error validating claims: UserInfo is about another person (sub)")
        return info | {name: value for name, value in claims.items() if value is not None}
