"""Fetches and caches the public keys that the provider of a ``jwt`` or ``oidc`` method publishes, and refreshes them at a limited rate."""

import asyncio
import logging
from collections.abc import Callable, Sequence
from typing import Any, Final

from rostra.catalog.acl.logins.addresses import Target, check_next_url, check_url
from rostra.catalog.acl.logins.fetch import FetchedPage, fetch
from rostra.catalog.acl.logins.keys import Key, KeySet, read_key_set
from rostra.catalog.acl.logins.settings import MAX_KEYS, JwtSettings
from rostra.errors import BadRequest, PermissionDenied, Unavailable

log = logging.getLogger("rostra.catalog")

REFRESH_AFTER_S: Final = 300.0
"""Keys are fetched again after this time, so that withdrawn ones stop working."""
MAX_AGE_S: Final = 3600.0
"""How long cached keys stay in use if they cannot be fetched again."""
MIN_FETCH_INTERVAL_S: Final = 10.0
"""The shortest time between two fetches caused by tokens that no known key has signed. Anybody can send such tokens."""
NO_KEYS: Final = "the provider publishes no usable key, so all logins fail: configure it to sign with a key pair, not with HS256"
EXPOSED: Final = "keys of an auth method are fetched without encryption: anyone who can modify this traffic can log in"


class FetchedKeys:
    """The cached keys of one provider. ``clock`` returns seconds.

    With ``requires_https``, plain HTTP to other machines is refused rather than only logged.
    """

    def __init__(self, settings: JwtSettings, clock: Callable[[], float], *, requires_https: bool) -> None:
        self._settings = settings
        self._clock = clock
        self._requires_https = requires_https
        self._key_set = KeySet()
        self._discovery_document: dict[str, Any] = {}
        self._fetched_at = self._tried_at = float("-inf")
        self._problem = ""
        """Why the last fetch failed."""
        self._renewal: asyncio.Task[None] | None = None
        """The fetch in progress, if any."""
        self._exposed = ""
        """The first origin that was contacted without encryption."""

    async def candidates(self, key_id: str) -> Sequence[Key]:
        """Returns the keys that may have signed a token with this key ID. While one login refreshes them, the others use the cached
        ones."""
        await self._keep_fresh()
        return self._with_id(key_id)

    async def refreshed_candidates(self, key_id: str, *, immediately: bool = False) -> Sequence[Key]:
        """Fetches the keys again, and returns those that match the key ID. Raises ``Unavailable`` if no keys are recent enough.

        The fetch is skipped if there has just been one, unless ``immediately`` is set.
        """
        await self._fetch_again(immediately=immediately)
        return self._with_id(key_id)

    def unreadable(self, key_id: str) -> str:
        """Returns why the key with this ID cannot be read, or an empty string. If the set has no usable key at all, the reason for any
        other key is returned instead."""
        reasons = self._key_set.unreadable
        if not self._key_set.keys and key_id not in reasons:
            key_id = next(iter(reasons), "")
        if key_id not in reasons or self._with_id(key_id):
            return ""
        return f'cannot parse the provider key "{key_id[:200]}": {reasons[key_id]}'

    async def discovery_document(self) -> dict[str, Any]:
        """Returns the provider's discovery document, which is fetched together with the keys."""
        await self._keep_fresh()
        return self._discovery_document

    async def _keep_fresh(self) -> None:
        if self._age_s() > (REFRESH_AFTER_S if self._renewal is None else MAX_AGE_S):
            await self._fetch_again()

    async def _fetch_again(self, *, immediately: bool = False) -> None:
        # abs, because the clock can be set back
        if self._renewal is None and (immediately or abs(self._clock() - self._tried_at) > MIN_FETCH_INTERVAL_S):
            # A separate task, bounded by its request timeouts. Otherwise a client could prevent every fetch by disconnecting.
            self._renewal = asyncio.create_task(self._renew(), name="logins: fetch keys")
        if self._renewal is not None:
            await asyncio.shield(self._renewal)
        if self._age_s() > MAX_AGE_S:
            raise Unavailable(f"cannot fetch the keys of the auth method: {self._problem}")

    async def fetch(self) -> Sequence[str]:
        """Fetches the keys now. Returns warnings. Raises ``Unavailable``."""
        settings = self._settings
        target = await self._discover(settings.discovery_url) if settings.discovery_url else check_url(settings.keys_url)
        document = _document(await fetch(target, settings.authorities, check_target=self._check_target))
        self._key_set = await asyncio.to_thread(read_key_set, document)
        self._fetched_at = self._tried_at = self._clock()
        warnings = [f"{EXPOSED} ({self._exposed})"] if self._exposed else []
        if not self._key_set.keys:
            warnings += filter(None, [NO_KEYS, self.unreadable("")])
        return warnings

    async def _renew(self) -> None:
        try:
            await self.fetch()
        except Unavailable as error:
            self._problem = str(error)
            log.warning("failed to fetch auth method keys", extra={"error": self._problem})
        finally:
            self._tried_at, self._renewal = self._clock(), None

    async def _discover(self, issuer: str) -> Target:
        """Fetches the discovery document, and returns the URL of the keys (OpenID Connect Discovery 1.0, section 4)."""
        try:
            target = check_url(f"{issuer.rstrip('/')}/.well-known/openid-configuration")
            page = await fetch(target, self._settings.authorities, check_target=self._check_target)
            document = _document(page)
            if (named := document.get("issuer")) != issuer:
                raise Unavailable(f'issuer did not match the issuer returned by provider, expected "{issuer}" got "{str(named)[:200]}"')
            self._discovery_document = document
            return check_next_url(page.target, str(document.get("jwks_uri")))
        except BadRequest as error:
            raise Unavailable(f"the provider's discovery document has no usable key set URL (jwks_uri): {error}") from None

    def _check_target(self, target: Target) -> None:
        if not target.is_exposed:
            return
        if self._requires_https:
            raise BadRequest(f"{target.display_url} is not encrypted: use HTTPS, or set acl.require_https_for_jwks = false on the servers")
        if not self._exposed:
            self._exposed = target.origin
            log.warning(EXPOSED, extra={"url": target.display_url})

    def _with_id(self, key_id: str) -> Sequence[Key]:
        keys = [key for key in self._key_set.keys if not key_id or key.id in ("", key_id)]
        if len(keys) > MAX_KEYS:
            raise PermissionDenied(f"more than {MAX_KEYS} provider keys match the token: it must have a key ID (kid) that identifies one")
        return keys

    def _age_s(self) -> float:
        return abs(self._clock() - self._fetched_at)  # the clock can be set back


def _document(page: FetchedPage) -> dict[str, Any]:
    try:
        return page.json()
    except Unavailable as error:
        raise Unavailable(f"{error} (GET {page.target.display_url})") from None
