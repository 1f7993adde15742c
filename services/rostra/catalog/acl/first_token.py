"""Creates a cluster's initial tokens, and validates an ACL bootstrap, which needs no token. The module performs no I/O.

After the first bootstrap, another one requires a *reset file* on the leader that contains the current reset index. No error message
includes a secret.
"""

from typing import Final

from msgspec.structs import replace

from rostra.catalog.core.access_commands import check_bootstrap
from rostra.catalog.core.results import reused_id
from rostra.catalog.store.access_tables import SINGLETON_KEY
from rostra.catalog.store.store import Store
from rostra.common.admission.cluster_file import FirstTokens
from rostra.common.model.access import RESERVED, BeginAccess, Invitation, SetAccess, Token, digest
from rostra.common.model.access_rules import is_uuid
from rostra.errors import BadRequest, Conflict, PermissionDenied

REPEAT_WINDOW_NS: Final = 30 * 10**9
"""How long a retried bootstrap returns its token: three times a client's timeout. Until then, the request ID is as good as the secret."""
FIRST_RESET_INDEX: Final = 1
"""The reset index of a secure cluster until its first management token is created."""


def is_bootstrapped(store: Store) -> bool:
    """Whether a management token was ever created. The record of that outlives the token."""
    return store.access.bootstraps.get(SINGLETON_KEY) is not None


def next_first_token(store: Store, first: FirstTokens, accessor_id: str, now_ns: int) -> SetAccess | BeginAccess | None:
    """Returns the command that creates the next initial token, or None if all exist.

    The management token comes last, so that nobody can delete an invitation before the log records that all were created.
    """
    if is_bootstrapped(store) or not first.management:
        return None
    for secret, kind in ((first.server_invitation, "servers"), (first.client_invitation, "clients")):
        if secret and store.access.tokens.find(digest(secret)) is None:
            token = Token(accessor_id, secret, f"invitation for {kind}", is_local=True, create_time_ns=now_ns)
            return SetAccess(replace(token, invitation=Invitation(for_servers=kind == "servers")), create=True)
    return BeginAccess(Token(accessor_id, first.management, "First management token", name="admin.env"))


def require_reset_file(store: Store, reset_index: int) -> None:
    """Raises ``PermissionDenied`` for a first bootstrap without the reset file. A secure cluster requires that file even then."""
    if not is_bootstrapped(store) and reset_index != FIRST_RESET_INDEX:
        raise PermissionDenied(f"Permission denied: ACL bootstrap no longer allowed (reset index: {FIRST_RESET_INDEX})")


def check_secret(secret: str) -> None:
    """Checks a secret that the caller has chosen."""
    if not is_uuid(secret):
        raise BadRequest("Invalid Token: BootstrapSecret is not a valid UUID", field="BootstrapSecret")
    if secret.startswith(RESERVED):
        raise BadRequest("Invalid Token: BootstrapSecret is reserved for built-in records; choose a random UUID", field="BootstrapSecret")


def check_first_token(store: Store, requested: Token, reset_index: int) -> None:
    """Raises the error with which the bootstrap would be refused."""
    check_bootstrap(store, reset_index)
    tokens = store.access.tokens
    if requested.secret_id.lower() in tokens or tokens.find(digest(requested.secret_id)) is not None:
        raise Conflict("Invalid Token: BootstrapSecret is already in use")


def bootstrapped_token(store: Store, requested: Token, since_ns: int = 0) -> Token:
    """Returns the token that this bootstrap created at ``since_ns`` or later. If there is none, refuses it like any late bootstrap."""
    created = store.access.tokens.get(requested.accessor_id)
    if created is not None and created.create_time_ns >= since_ns:
        return created
    check_bootstrap(store, 0)
    raise reused_id()
