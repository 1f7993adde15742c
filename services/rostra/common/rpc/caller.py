"""The token that the present task acts for, and the address of its client.

Each call to another process carries both as metadata, and the listener there takes them over. Within a process they need no transport. A
task that sets no token acts for the anonymous one, so what is forgotten grants nothing.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, Final, NamedTuple
from urllib.parse import unquote

TOKEN: Final[ContextVar[str]] = ContextVar("token", default="")
"""The secret. Empty: the anonymous token."""
DEFAULT_TOKEN: Final[ContextVar[str]] = ContextVar("default token", default="")
"""The secret for a call from outside that has none. The public listener sets it (``rostra.gateway.grpc_port.default_token``)."""
TOKEN_KEY: Final = "x-consul-token"  # noqa: S105 (the name of the metadata)

CLIENT: Final[ContextVar[str]] = ContextVar("client", default="")
"""The address of the client, in the agent that it called. Only the audit log uses it: another program could send any address."""
CLIENT_KEY: Final = "x-rostra-client"
IS_SYNC: Final[ContextVar[bool]] = ContextVar("is sync", default=False)
"""Whether the present task syncs its own node to the catalog. The list of changes then names the agent as the author."""
SENDER: Final[ContextVar[tuple[str, str] | None]] = ContextVar("sender", default=None)
"""Name and ID of the node whose stream of writes the present task serves."""
_CALL: Final[ContextVar[Any]] = ContextVar("call", default=None)
"""The context of the call from another process that the present task answers."""


class LinkMark(NamedTuple):
    """Identifies the linked cluster from which a call comes."""

    member: str
    """``link-NAME``."""
    key: str
    """The digest of its public key, in hexadecimal."""


LINK: Final[ContextVar[LinkMark | None]] = ContextVar("link", default=None)
"""Set by the server port from the caller's certificate. Only a catalog's role listener takes it from the metadata ``LINK_KEY``."""
LINK_KEY: Final = "x-rostra-link"


@contextmanager
def acting_for(secret: str) -> Iterator[None]:
    """The calls and writes within the block act for this token."""
    before = TOKEN.set(secret)
    try:
        yield
    finally:
        TOKEN.reset(before)


def take_token(context: Any) -> None:
    """Takes over the token of a call from another process, for the rest of the present task. A call within the process runs in the context
    of its caller, which has the token already."""
    if getattr(context, "is_in_process", False):
        return
    _CALL.set(context)
    TOKEN.set(own_token(context) or DEFAULT_TOKEN.get())


def own_token(context: Any) -> str:
    """The token that a call from another process has brought; empty: none."""
    return token_in(context.invocation_metadata() or ())


def client_addresses() -> tuple[str, str]:
    """The address of the client that the present task acts for, and that of the agent which passed the request on. Empty if unknown, or if
    there is no such agent."""
    call = _CALL.get()
    if CLIENT.get() or call is None:
        return CLIENT.get(), ""
    peer = peer_address(call)
    told = next((str(value) for key, value in call.invocation_metadata() or () if key == CLIENT_KEY), "")
    return (told, peer) if told else (peer, "")


def peer_address(context: Any) -> str:
    """``HOST:PORT`` of the process at the other end of a call. For a unix socket it begins with ``unix``, and stays escaped."""
    kind, _, address = context.peer().partition(":")
    return unquote(address) if kind in ("ipv4", "ipv6") else str(context.peer())


def token_in(metadata: Iterable[tuple[str, str | bytes]]) -> str:
    """The token in the metadata of a call, also as ``authorization: Bearer``."""
    bearer = ""
    for key, value in metadata:
        if key == TOKEN_KEY and isinstance(value, str) and value.strip():
            return value.strip()
        if key == "authorization" and isinstance(value, str):
            scheme, _, credentials = value.strip().partition(" ")
            bearer = credentials.strip() if scheme.lower() == "bearer" else ""
    return bearer
