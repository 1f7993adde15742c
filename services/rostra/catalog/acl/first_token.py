"""The checks around a bootstrap, which needs no token. No error repeats a secret. Pure."""

from __future__ import annotations

from typing import Final

from rostra.catalog.core.access_commands import check_bootstrap
from rostra.catalog.core.results import reused_id
from rostra.catalog.store.store import Store
from rostra.common.model.access import RESERVED, Token, digest
from rostra.common.model.access_rules import is_uuid
from rostra.errors import BadRequest, Conflict

REPEAT_NS: Final = 30 * 10**9
"""How long a repeated bootstrap returns its token: three times the time limit of a client. For so long, the request ID is as good as the
secret."""


def check_secret(secret: str) -> None:
    """Checks a secret that the caller has chosen."""
    if not is_uuid(secret):
        raise BadRequest("Invalid Token: BootstrapSecret is not a valid UUID", field="BootstrapSecret")
    if secret.startswith(RESERVED):
        raise BadRequest("Invalid Token: BootstrapSecret is reserved for built-in records; choose a random UUID", field="BootstrapSecret")


def check_first_token(store: Store, wish: Token, reset_index: int) -> None:
    """Raises the error with which the bootstrap would be refused."""
    check_bootstrap(store, reset_index)
    tokens = store.access.tokens
    if wish.secret_id.lower() in tokens or tokens.find(digest(wish.secret_id)) is not None:
        raise Conflict("Invalid Token: BootstrapSecret is already in use")


def made_token(store: Store, wish: Token, since_ns: int = 0) -> Token:
    """The token that this bootstrap has made at ``since_ns`` or later. If there is none, the request is refused like any late bootstrap."""
    made = store.access.tokens.get(wish.accessor_id)
    if made is not None and made.create_time_ns >= since_ns:
        return made
    check_bootstrap(store, 0)
    raise reused_id()
