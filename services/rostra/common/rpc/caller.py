"""Context variables for the token that the current task acts for, and for the address of its client.

Each call to another process carries both as gRPC metadata, and the listener there sets the variables again. Calls within a process share
the context. A task that sets no token acts for the anonymous token, so forgetting to set one grants nothing.
"""

from collections.abc import Generator, Iterable
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, Final, NamedTuple
from urllib.parse import unquote

TOKEN: Final[ContextVar[str]] = ContextVar("token", default="")
"""The token's secret, or empty for the anonymous token."""
DEFAULT_TOKEN: Final[ContextVar[str]] = ContextVar("default token", default="")
"""The secret for an external call that carries no token. The public listener sets it (``rostra.gateway.grpc_port.default_token``)."""
TOKEN_KEY: Final = "x-consul-token"  # noqa: S105 (the name of the metadata)

CLIENT: Final[ContextVar[str]] = ContextVar("client", default="")
"""The client's address, as seen by the agent that it called. Only the audit log uses it, because another application could send any
address."""
CLIENT_KEY: Final = "x-rostra-client"
IS_SYNC: Final[ContextVar[bool]] = ContextVar("is sync", default=False)
"""Whether the current task syncs its own node to the catalog. The list of changes then names the agent as the author."""
SENDER: Final[ContextVar[tuple[str, str] | None]] = ContextVar("sender", default=None)
"""The name and ID of the node whose Write stream the current task serves."""
_CALL: Final[ContextVar[Any]] = ContextVar("call", default=None)
"""The gRPC context of the call from another process that the current task handles."""


class LinkMark(NamedTuple):
    """Identifies the linked cluster from which a call comes."""

    member: str
    """The link's member name, ``link-NAME``."""
    key: str
    """The digest of its public key, in hexadecimal."""


LINK: Final[ContextVar[LinkMark | None]] = ContextVar("link", default=None)
"""The linked cluster that the current call comes from. The server port sets it from the caller's certificate. Only a catalog's role
listener accepts it from the metadata ``LINK_KEY``."""
LINK_KEY: Final = "x-rostra-link"


@contextmanager
def acting_for(secret: str) -> Generator[None]:
    """Makes the calls and writes within the block act for this token."""
    before = TOKEN.set(secret)
    try:
        yield
    finally:
        TOKEN.reset(before)


def take_token(context: Any) -> None:
    """Adopts the token of a call from another process for the rest of the current task. Does nothing for a call within the process, which
    runs in its caller's context and so has the token already."""
    if getattr(context, "is_in_process", False):
        return
    _CALL.set(context)
    TOKEN.set(own_token(context) or DEFAULT_TOKEN.get())


def own_token(context: Any) -> str:
    """Returns the token that a call from another process carries, or an empty string."""
    return token_in(context.invocation_metadata() or ())


def client_addresses() -> tuple[str, str]:
    """Returns the address of the client that the current task acts for, and that of the agent that forwarded the request. Empty if unknown,
    or if there is no such agent."""
    call = _CALL.get()
    if CLIENT.get() or call is None:
        return CLIENT.get(), ""
    peer = peer_address(call)
    forwarded = next((str(value) for key, value in call.invocation_metadata() or () if key == CLIENT_KEY), "")
    return (forwarded, peer) if forwarded else (peer, "")


def peer_address(context: Any) -> str:
    """Returns ``HOST:PORT`` of the process at the other end of a call. For a unix socket, the result starts with ``unix`` and stays
    escaped."""
    kind, _, address = context.peer().partition(":")
    return unquote(address) if kind in ("ipv4", "ipv6") else str(context.peer())


def token_in(metadata: Iterable[tuple[str, str | bytes]]) -> str:
    """Returns the token in the metadata of a call, which may also be sent as ``authorization: Bearer``."""
    bearer = ""
    for key, value in metadata:
        if key == TOKEN_KEY and isinstance(value, str) and value.strip():
            return value.strip()
        if key == "authorization" and isinstance(value, str):
            scheme, _, credentials = value.strip().partition(" ")
            bearer = credentials.strip() if scheme.lower() == "bearer" else ""
    return bearer
