"""An OpenID Connect provider, and servers that trust it."""

import json
import time
from collections.abc import AsyncIterator
from typing import Any
from urllib.parse import parse_qsl, urlsplit

import pytest

from rostra.catalog.acl.logins.oidc import OidcVerifier, Person
from rostra.catalog.acl.logins.verifiers import Verifiers
from rostra.common.model.access import AuthMethod, OidcCallback

from .credentials import CURVE, signed
from .provider import Provider, key_set
from .provider import provider as started

DISCOVERY = "/.well-known/openid-configuration"
BACK = "http://localhost:8550/oidc/callback"
SECRET = "the secret+"


class Company:
    """A provider, and servers that share nothing but the auth method."""

    def __init__(self, provider: Provider) -> None:
        self.provider, self.pages, self.url = provider, provider.pages, provider.url
        self.now_s = time.time()
        self.pages["/keys"] = key_set(one=CURVE)
        self.describe()

    def describe(self, **changes: Any) -> None:
        paths = {"jwks_uri": "/keys", "authorization_endpoint": "/auth?p=1", "token_endpoint": "/token", "userinfo_endpoint": "/me"}
        self.pages[DISCOVERY] = (200, {"issuer": self.url, **{name: self.url + path for name, path in paths.items()}, **changes})

    def config(self, **changes: Any) -> dict[str, Any]:
        client = {"OIDCDiscoveryURL": self.url, "OIDCClientID": "rostra", "OIDCClientSecret": SECRET, "AllowedRedirectURIs": [BACK]}
        return {**client, "ListClaimMappings": {"groups": "groups"}, **changes}

    def server(self, **changes: Any) -> OidcVerifier:
        found = Verifiers(lambda: self.now_s).of(AuthMethod("company", "oidc", config=json.dumps(self.config(**changes))))
        assert isinstance(found, OidcVerifier)
        return found

    def answer(self, url: str, key: Any = CURVE, **changes: Any) -> dict[str, str]:
        """Prepares the ID token for the login at this address. Returns the parameters of the address."""
        query = dict(parse_qsl(urlsplit(url).query))
        claims = {"iss": self.url, "aud": "rostra", "sub": "7", "nonce": query["nonce"], "iat": self.now_s, "exp": self.now_s + 3600}
        self.pages["/token"] = (200, {"id_token": signed({**claims, "groups": ["ops"], **changes}, key), "access_token": "access"})
        return query

    async def begin(self, **claims: Any) -> str:
        return self.answer(await self.server().start_login("company", BACK, "mine", {"a": "b"}), **claims)["state"]

    async def finish(self, state: str, **changes: Any) -> Person:
        return await self.server(**changes).finish_login("company", OidcCallback(state, "code", "mine"))

    def asked(self, path: str) -> list[tuple[str, dict[str, str]]]:
        """The head and the form of each request for a path."""
        both = zip(self.provider.heads, self.provider.requests, strict=True)
        return [(head, dict(parse_qsl(body.decode()))) for head, (_, asked, body) in both if asked == path]


@pytest.fixture
async def company() -> AsyncIterator[Company]:
    async with started() as provider:
        yield Company(provider)
