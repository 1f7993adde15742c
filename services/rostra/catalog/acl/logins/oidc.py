"""The login of a person in a browser: the authorization code flow of OpenID Connect Core 1.0, section 3.1, with PKCE (RFC 7636). The server
stores nothing between the two steps. The signed ``state`` parameter carries the login's data, including a random value from which the nonce
and the PKCE verifier are derived. An ``Unreadable`` claim counts neither as present nor as absent in binding rules."""

import logging
import secrets
from collections.abc import Callable, Mapping, Sequence
from hashlib import sha256
from typing import Final, NamedTuple
from urllib.parse import quote, urlencode

from rostra.catalog.acl.logins.jwt_verifier import JwtVerifier
from rostra.catalog.acl.logins.oidc_errors import one_line
from rostra.catalog.acl.logins.oidc_requests import ProviderRequests, UserInfoRefused, new_deadline
from rostra.catalog.acl.logins.oidc_state import VALID_S, State, StateKey, base64url
from rostra.catalog.acl.logins.settings import OidcSettings
from rostra.catalog.acl.logins.web_tokens import Claims, Unreadable, identity_from_claims, missing_claims
from rostra.common.filters.logins import Identity
from rostra.common.model.access import OidcCallback
from rostra.common.model.access_rules import as_token_name
from rostra.errors import BadRequest, PermissionDenied, Unavailable

log = logging.getLogger("rostra.catalog")

MAX_CLAIM_NAMES: Final = 100
MAX_SUBJECT: Final = 255
"""The maximum length of ``sub`` (section 2)."""
UNVERIFIED: Final = Unreadable("the provider has not verified the email address (email_verified)")
"""The value of the claim ``email`` for binding rules, if the provider says that it is unverified."""


class Person(NamedTuple):
    """The person who has logged in."""

    identity: Identity
    """The claims for binding rules."""
    name: str
    """The verified email address, or else ``sub``."""
    account: str
    """The value for ``Token.account``: the provider's URL and ``sub``."""
    claim_names: Sequence[str]
    meta: Mapping[str, str]
    """The client's free-form metadata."""


class OidcVerifier:
    """Performs the logins of one ``oidc`` method. ``id_tokens`` verifies the provider's ID tokens. ``clock`` returns Unix time."""

    def __init__(self, settings: OidcSettings, id_tokens: JwtVerifier, clock: Callable[[], float]) -> None:
        self._settings = settings
        self._id_tokens = id_tokens
        self._clock = clock
        self._key = StateKey(settings.client_secret)
        self._provider = ProviderRequests(settings, id_tokens)

    async def prepare(self) -> Sequence[str]:
        warnings = await self._id_tokens.prepare()
        try:
            for name in ("authorization_endpoint", "token_endpoint"):
                await self._provider.endpoint(name)
        except Unavailable as error:
            raise BadRequest(f"Invalid Auth Method: error checking OIDCDiscoveryURL: {error}", field="Config.OIDCDiscoveryURL") from None
        return warnings

    async def verify(self, token: str) -> Identity:
        """Refuses every token: an ID token alone does not prove that its holder has logged in."""
        raise PermissionDenied('an auth method of type "oidc" does not accept a bearer token: use rostra login -type oidc')

    async def start_login(self, method: str, redirect_uri: str, client_nonce: str, meta: Mapping[str, str]) -> str:
        """Returns the provider's authorization URL for the browser. ``method`` is the name of the auth method."""
        settings, derive, random = self._settings, self._key.derive, secrets.token_urlsafe(16)
        if redirect_uri not in settings.redirect_uris:
            raise BadRequest(f'RedirectURI "{redirect_uri[:200]}" is not in AllowedRedirectURIs of the auth method', field="RedirectURI")
        async with self._provider.timed_request("discovery", new_deadline()):
            target = await self._provider.endpoint("authorization_endpoint")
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

    async def finish_login(self, method: str, callback: OidcCallback) -> Person:
        """Exchanges the callback's code for an ID token, and returns the person. Only the provider knows if the code was already used.

        Raises ``PermissionDenied`` if the login is invalid, and ``Unavailable`` if the provider fails.
        """
        state, deadline = self._key.read(callback.state, method, callback.client_nonce, self._clock()), new_deadline()
        if state.redirect_uri not in self._settings.redirect_uris:
            raise PermissionDenied("the redirect URI is no longer in AllowedRedirectURIs")
        description = await self._provider.discovery_document(deadline)
        self._check_callback(callback, announces_issuer=description.get("authorization_response_iss_parameter_supported") is True)
        form = {"grant_type": "authorization_code", "code": callback.code, "redirect_uri": state.redirect_uri}
        tokens = await self._provider.tokens({**form, "code_verifier": self._key.derive("verifier", state.random)}, deadline)
        async with self._provider.timed_request("keys", deadline):
            claims = await self._id_tokens.claims(tokens["id_token"])
        self._check_id_token(claims, state)
        if self._settings.uses_user_info and description.get("userinfo_endpoint"):
            claims = await self._with_user_info(claims, str(tokens.get("access_token")), deadline)
        return self._person(claims, state.meta)

    def _check_callback(self, callback: OidcCallback, *, announces_issuer: bool) -> None:
        """Validates the callback, so that one provider's code is never sent to another (RFC 9207, section 2.4)."""
        issuer = self._settings.id_tokens.discovery_url
        if callback.iss and callback.iss != issuer:
            raise PermissionDenied(f'Iss is "{one_line(callback.iss)}", but the login was started with the provider "{issuer}"')
        if callback.error:
            raise PermissionDenied(f"the provider rejected the authorization request: {one_line(callback.error)}")
        if callback.iss == "" and announces_issuer:
            raise PermissionDenied(f'Iss is empty, but the provider "{issuer}" always sends it')
        if not callback.code:
            raise PermissionDenied("Code is missing")

    def _check_id_token(self, claims: Claims, state: State) -> None:
        """Performs the checks that section 3.1.3.7 adds to those for every JWT. ``BoundAudiences`` does not replace the client ID."""
        client_id, audience = self._settings.client_id, claims["aud"]
        if client_id not in (audience if isinstance(audience, list) else [audience]) or claims.get("azp", client_id) != client_id:
            raise PermissionDenied("error validating claims: the ID token is for another client (aud, azp)")
        if claims.get("nonce") != self._key.derive("nonce", state.random):
            raise PermissionDenied("error validating claims: the ID token belongs to another login (nonce)")
        if not claims.get("sub"):
            raise PermissionDenied("error validating claims: the ID token has no subject (sub)")
        if len(subject := str(claims["sub"])) > MAX_SUBJECT or not subject.isprintable():
            raise PermissionDenied(f"error validating claims: sub contains a control character or exceeds {MAX_SUBJECT} characters")

    async def _with_user_info(self, claims: Claims, access_token: str, deadline: float) -> Claims:
        """Returns the claims, plus those from UserInfo (section 5.3) if any are needed.

        If UserInfo is refused, the missing claims become unreadable rather than absent, because an absent claim matches ``not in``. If it
        is down, a login that lacks mapped claims fails, because its token could otherwise lack permissions for hours.
        """
        own = {name: value for name, value in claims.items() if value is not None}
        lacking = missing_claims(own, self._settings.id_tokens)
        if not lacking and ("email" not in own or "email_verified" in own):
            return own
        try:
            info = await self._provider.user_info(access_token, deadline)
        except Unavailable as error:
            if lacking and not isinstance(error, UserInfoRefused):
                raise
            log.warning(
                "failed to fetch UserInfo, continuing the login without it", extra={"error": str(error), "claims": " ".join(lacking)}
            )
            return dict.fromkeys(lacking, Unreadable(str(error))) | own
        if info.get("sub") != own["sub"]:
            raise PermissionDenied("error validating claims: UserInfo is for a different subject (sub)")
        if info.get("email") != own.get("email"):  # email_verified applies only to the address from the same source
            without_address = info if "email" in own else own
            without_address.pop("email_verified", None)
        return info | own

    def _person(self, claims: Claims, meta: Mapping[str, str]) -> Person:
        """Builds the person from the claims. Only a verified email address becomes the name (section 5.7).

        Binding rules and an explicit name format also see an address without ``email_verified``, which many providers never send. Some send
        it as a string.
        """
        settings, verified, email = self._settings.id_tokens, claims.get("email_verified"), claims.get("email")
        is_verified = str(verified).lower() == "true"
        is_readable = is_verified or verified is None or not email
        return Person(
            identity=identity_from_claims(claims if is_readable else claims | {"email": UNVERIFIED}, settings),
            name=as_token_name(email if is_verified and email and isinstance(email, str) else str(claims["sub"])),
            account=f"{settings.discovery_url}#{claims['sub']}",
            claim_names=[each[:64] for each in sorted(claims)[:MAX_CLAIM_NAMES] if not isinstance(claims[each], Unreadable)],
            meta=meta,
        )
