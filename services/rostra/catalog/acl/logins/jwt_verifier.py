"""Verifies the tokens of a ``jwt`` method, and the ID tokens of an ``oidc`` method, with configured or fetched keys."""

import asyncio
from collections.abc import Callable, Sequence

from rostra.catalog.acl.logins.key_sets import FetchedKeys
from rostra.catalog.acl.logins.keys import Key, read_public_key
from rostra.catalog.acl.logins.settings import JwtSettings
from rostra.catalog.acl.logins.web_tokens import Claims, check_claims, identity_from_claims, key_id_of, read_claims
from rostra.common.filters.logins import Identity
from rostra.errors import BadRequest, PermissionDenied, Unavailable


class JwtVerifier:
    """Verifies JSON Web Tokens.

    ``from_provider`` is true if the tokens come only from the provider itself. Each may then trigger a fetch of the keys, without a rate
    limit.
    """

    def __init__(self, settings: JwtSettings, clock: Callable[[], float], *, requires_https: bool, from_provider: bool = False) -> None:
        self._from_provider = from_provider
        self._settings = settings
        self._clock = clock
        self._configured_keys = [
            read_public_key(text, f"JWTValidationPubKeys[{number}]") for number, text in enumerate(settings.public_keys)
        ]
        self.fetched = FetchedKeys(settings, clock, requires_https=requires_https)

    async def prepare(self) -> Sequence[str]:
        if self._configured_keys:
            return ()
        name = "JWKSURL" if self._settings.keys_url else "OIDCDiscoveryURL"
        try:
            return await self.fetched.fetch()
        except Unavailable as error:
            raise BadRequest(f"Invalid Auth Method: error checking {name}: {error}", field=f"Config.{name}") from None

    async def verify(self, token: str) -> Identity:
        return identity_from_claims(await self.claims(token), self._settings)

    async def claims(self, token: str) -> Claims:
        """Validates the token, and returns its claims."""
        settings = self._settings
        claims = await self.signed_claims(token)
        if settings.discovery_url and claims.get("iss") != settings.discovery_url:
            raise PermissionDenied(f'error validating signature: token issued by a different provider, expected "{settings.discovery_url}"')
        check_claims(claims, settings, self._clock(), needs_expiration=bool(settings.discovery_url))
        return claims

    async def signed_claims(self, token: str) -> Claims:
        """Returns the token's claims after checking only its signature."""
        key_id = key_id_of(token)
        if self._configured_keys:
            return await self._read(token, self._configured_keys)
        keys = await self.fetched.candidates(key_id)
        try:
            return await self._read(token, keys)
        except PermissionDenied:  # the provider may have a new key, under a new ID or under the same
            renewed = await self.fetched.refreshed_candidates(key_id, immediately=self._from_provider)
            unreadable = self.fetched.unreadable(key_id)
            if renewed == keys and not unreadable:
                raise
        return await self._read(token, renewed, unreadable)

    async def _read(self, token: str, keys: Sequence[Key], unreadable: str = "") -> Claims:
        return await asyncio.to_thread(read_claims, token, keys, self._settings.algorithms, unreadable)  # each key takes up to 1 ms
