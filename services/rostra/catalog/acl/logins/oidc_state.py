"""Signs and verifies the ``state`` parameter of an OIDC login. The module performs no I/O.

Unauthenticated callers can start a login, and another server may finish it. Nothing is therefore stored: the state carries everything that
the second request needs. It is signed with a key derived from the client secret, which all servers have.

Only the provider can reject a reused authorization code. Anyone can obtain a signed state and use it to brute-force a weak client secret.
There are no refresh tokens, so a token remains valid until it expires, even if the account is removed.

Changing the client secret cancels logins in progress.
"""

import hmac
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Mapping
from typing import Final

from msgspec import Struct, msgpack

from rostra.errors import PermissionDenied

VALID_S: Final = 600


class State(Struct, frozen=True, array_like=True):
    """The content of the parameter. ``ends_s`` is its expiry in Unix time, and ``client`` is a hash of the client's nonce."""

    method: str
    redirect_uri: str
    ends_s: int
    random: str
    client: str
    meta: Mapping[str, str]


class StateKey:
    """Signs and reads the states of the auth methods with this client secret."""

    def __init__(self, client_secret: str) -> None:
        self._key = hmac.digest(client_secret.encode(), b"rostra oidc state", "sha256")

    def derive(self, purpose: str, text: str) -> str:
        """Returns 43 characters, derived from ``purpose`` and ``text``, that only holders of the key can compute."""
        return base64url(hmac.digest(self._key, f"{purpose}:{text}".encode(), "sha256"))

    def sign(self, state: State) -> str:
        content = base64url(msgpack.encode(state))
        return f"{content}.{self.derive('state', content)}"

    def read(self, text: str, method: str, client_nonce: str, now_s: float) -> State:
        """Returns the state. Raises ``PermissionDenied`` unless this client started the login with this method, and it has not expired."""
        content, _, signature = text.partition(".")
        if not hmac.compare_digest(signature.encode(), self.derive("state", content).encode()):
            raise PermissionDenied("State is not valid for this auth method, or the client secret has changed: log in again")
        state = msgpack.decode(urlsafe_b64decode(f"{content}=="), type=State)
        if state.method != method:
            raise PermissionDenied("State belongs to another auth method")
        if not hmac.compare_digest(state.client, self.derive("client", client_nonce)):
            raise PermissionDenied("ClientNonce does not match the nonce that started the login")
        if now_s > state.ends_s:
            raise PermissionDenied(f"State has expired: the login took over {VALID_S // 60} minutes, or the clocks of the servers differ")
        return state


def base64url(data: bytes) -> str:
    """Encodes as base64url without padding (RFC 7636, appendix A)."""
    return urlsafe_b64encode(data).decode().rstrip("=")
