"""Creates and caches a verifier for each auth method. Verifiers call other systems, so they are never used while applying the log."""

from collections import OrderedDict
from collections.abc import Callable, Sequence
from typing import Final, Protocol

from rostra.catalog.acl.logins.jwt_verifier import JwtVerifier
from rostra.catalog.acl.logins.kubernetes import KubernetesVerifier
from rostra.catalog.acl.logins.oidc import OidcVerifier
from rostra.catalog.acl.logins.settings import read_jwt_settings, read_oidc_settings
from rostra.common.filters.logins import Identity
from rostra.common.model.access import AuthMethod
from rostra.common.model.access_rules import config_of

MAX_VERIFIERS: Final = 256


class Verifier(Protocol):
    """Verifies the credentials for one auth method."""

    async def prepare(self) -> Sequence[str]:
        """Validates the method against the other system when it is written. Returns warnings. Raises ``BadRequest``."""
        ...

    async def verify(self, token: str) -> Identity:
        """Returns the identity that the token proves. Raises ``PermissionDenied``, or ``Unavailable`` if the other system does not
        respond."""
        ...


class Verifiers:
    """An LRU cache of verifiers, which hold the keys that they have fetched. ``clock`` returns Unix time."""

    def __init__(self, clock: Callable[[], float], *, requires_https: bool = False) -> None:
        self._requires_https = requires_https
        self._clock = clock
        self._cache: OrderedDict[tuple[str, str], Verifier] = OrderedDict()

    def of(self, method: AuthMethod) -> Verifier:
        """Returns the verifier for the method's settings. Raises ``BadRequest`` if they are invalid."""
        key = (method.type, method.config)
        if key not in self._cache:
            config = config_of(method)
            if method.type == "jwt":
                self._cache[key] = JwtVerifier(read_jwt_settings(config), self._clock, requires_https=self._requires_https)
            elif method.type == "oidc":
                settings = read_oidc_settings(config)
                id_tokens = JwtVerifier(settings.id_tokens, self._clock, requires_https=True, from_provider=True)
                self._cache[key] = OidcVerifier(settings, id_tokens, self._clock)
            else:
                self._cache[key] = KubernetesVerifier(config)
        self._cache.move_to_end(key)
        while len(self._cache) > MAX_VERIFIERS:
            self._cache.popitem(last=False)
        return self._cache[key]
