"""Tokens and ACL settings for tests of the web console."""

from ..process.harness.http import Api
from .visitor import Visitor

MANAGEMENT = "11111111-2222-3333-4444-555555555555"
READER = "22222222-2222-3333-4444-555555555555"
RULES = 'key_prefix "shop/" {\n  policy = "read"\n}'
TOKENS = f'initial_management = "{MANAGEMENT}" agent = "{MANAGEMENT}" dns = "{MANAGEMENT}"'
SETTINGS = f'acl {{ enabled = true default_policy = "deny" tokens {{ {TOKENS} }} }}'
REFUSED = "status of 403"
"""Part of what the browser says by itself when a response is 403, as are those to the head of a page without a token."""


def create(api: Api, kind: str, **fields: object) -> dict[str, str]:
    response = api.put(f"/v1/acl/{kind}", fields)
    assert response.status_code == 200, response.text
    return response.json()


def enter(visitor: Visitor, secret: str) -> None:
    """Enters a token as a user does."""
    visitor.open("setting")
    visitor.page.get_by_label("Secret ID").fill(secret)
    with visitor.page.expect_event("load"):
        visitor.click("Use this token")
