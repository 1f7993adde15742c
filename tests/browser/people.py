"""People who log in at a real provider, and their permissions."""

import re
from urllib.parse import parse_qs, urlsplit

from playwright.sync_api import expect

from tests.support.oidc_provider import Provider, fill_in

from ..process.harness.http import Api
from .stored import NOT_THERE
from .tokens import create
from .visitor import Visitor

BUTTON = "Log in with Example Ltd"
RULES = 'key_prefix "config/" { policy = "write" }'


def admit_operators(api: Api, provider: Provider) -> None:
    """People in the group ``ops`` may write the keys below ``config/``."""
    create(api, "policy", Name="config", Rules=RULES)
    create(api, "role", Name="ops", Policies=[{"Name": "config"}])
    named = {"Name": "company", "DisplayName": "Example Ltd", "TokenNameFormat": "${value.email}"}
    create(api, "auth-method", Type="oidc", Config=provider.config(), **named)
    create(api, "binding-rule", AuthMethod="company", BindType="role", BindName="ops", Selector="ops in list.groups")


def as_stranger(visitor: Visitor, provider: Provider) -> Visitor:
    """The provider knows nobody in this browser. Its own page asks for a font and an icon, which the browser cannot get."""
    visitor.page.context.clear_cookies()
    for pattern in ("status of 403", NOT_THERE, re.escape(provider.url), r"fonts\.googleapis\.com"):
        visitor.allow(pattern)
    return visitor


def log_in(visitor: Visitor, user: str) -> None:
    visitor.click(BUTTON)
    fill_in(visitor.page, user)
    expect(visitor.page.locator("header .whose")).to_have_text(f"token: {user}@example.org")


def secret_of(visitor: Visitor) -> str | None:
    return visitor.page.evaluate("sessionStorage.getItem('rostra.token')")


def token_of(user: str, provider: Provider, api: Api) -> str:
    """Logs in without a browser."""
    asked = {"AuthMethod": "company", "ClientNonce": user}
    begun = api.ask("POST", "/v1/acl/oidc/auth-url", {**asked, "RedirectURI": provider.redirect_uris[0]}).json()
    response = parse_qs(urlsplit(provider.log_in(begun["AuthURL"], user)).query)
    return api.ask("POST", "/v1/acl/oidc/callback", {**asked, "State": response["state"][0], "Code": response["code"][0]}).json()[
        "SecretID"
    ]
