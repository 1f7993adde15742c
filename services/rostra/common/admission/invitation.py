"""The text of an invitation: one word that a shell need not quote. Pure."""

from __future__ import annotations

import zlib
from base64 import urlsafe_b64decode, urlsafe_b64encode
from typing import Annotated, Final

import msgspec

from rostra.errors import BadRequest

PREFIX: Final = "rostra1_"


class Invite(msgspec.Struct, frozen=True, array_like=True):
    """``addresses`` are admission ports. ``fingerprint`` is the SHA-256 of the authority's certificate. ``expires_s`` 0: no end.
    The servers believe only the secret: they have their own record of the other fields."""

    addresses: tuple[str, ...]
    fingerprint: bytes
    secret: str
    for_servers: bool
    expires_s: Annotated[int, msgspec.Meta(ge=0, le=2**34)]
    datacenter: str
    domain: str

    def __repr__(self) -> str:
        return f"Invite({self.addresses})"

    @property
    def text(self) -> str:
        data = msgspec.msgpack.encode(self)
        return PREFIX + urlsafe_b64encode(data + _checksum(data)).decode().rstrip("=")


def read_invitation(text: str) -> Invite:
    """Raises ``BadRequest``, which does not repeat the text."""
    text = "".join(text.split())
    if not text.startswith(PREFIX):
        raise BadRequest(f"this is no invitation: it must begin with {PREFIX}; rostra invite prints one", field="invite")
    try:
        data = urlsafe_b64decode(f"{text.removeprefix(PREFIX)}==")
        if _checksum(data[:-4]) == data[-4:]:
            return msgspec.msgpack.decode(data[:-4], type=Invite)
    except (ValueError, msgspec.DecodeError):
        pass
    raise BadRequest("the invitation is damaged or incomplete: copy it again", field="invite")


def _checksum(data: bytes) -> bytes:
    """Finds mistakes in copying, so that they do not look like a revoked invitation or a false server."""
    return zlib.crc32(data).to_bytes(4)
