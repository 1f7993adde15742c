"""Encodes and parses invitations. An invitation lets a node join a secure cluster, or lets another cluster link to it. Its text is a single
word that needs no shell quoting. No I/O."""

import zlib
from base64 import urlsafe_b64decode, urlsafe_b64encode
from typing import Annotated, Final

import msgspec

from rostra.common.model.admission import LINK_PREFIX
from rostra.errors import BadRequest

PREFIX: Final = "rostra1_"
LINK_TEXT_PREFIX: Final = "rostralink1_"


class Invite(msgspec.Struct, frozen=True, array_like=True):
    """An invitation for a node. ``addresses`` are the servers' admission ports. ``fingerprint`` is the SHA-256 of the CA certificate. An
    ``expires_s`` of 0 means that it never expires.

    The servers trust only the secret, and have their own record of the other fields.
    """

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
        return PREFIX + _encode(self)


class LinkInvite(msgspec.Struct, frozen=True, array_like=True):
    """An invitation for another cluster to link to this one. ``name`` is the inviting cluster's name for the link; the other fields are as
    in ``Invite``."""

    addresses: tuple[str, ...]
    fingerprint: bytes
    secret: str
    name: str
    expires_s: Annotated[int, msgspec.Meta(ge=0, le=2**34)]
    datacenter: str
    domain: str

    def __repr__(self) -> str:
        return f"LinkInvite({self.addresses})"

    @property
    def member(self) -> str:
        return LINK_PREFIX + self.name

    @property
    def text(self) -> str:
        return LINK_TEXT_PREFIX + _encode(self)


def read_invitation(text: str) -> Invite:
    """Parses a node invitation. Raises ``BadRequest``, whose message does not quote the text."""
    text = "".join(text.split())
    if text.startswith(LINK_TEXT_PREFIX):
        raise BadRequest("this invitation is for a link, not a node: use it with rostra link add in the other cluster", field="invite")
    if not text.startswith(PREFIX):
        raise BadRequest(f"invalid invitation: it must start with {PREFIX}; create one with rostra invite", field="invite")
    return _decode(text.removeprefix(PREFIX), Invite, field="invite")


def read_link_invitation(text: str) -> LinkInvite:
    """Parses a link invitation. Raises ``BadRequest``, whose message does not quote the text."""
    text, advice = "".join(text.split()), "run rostra link invite in the other cluster"
    if text.startswith(PREFIX):
        raise BadRequest(f"this invitation is for a node, not a link: {advice}", field="Invitation")
    if not text.startswith(LINK_TEXT_PREFIX):
        raise BadRequest(f"invalid link invitation: it must start with {LINK_TEXT_PREFIX}; {advice}", field="Invitation")
    return _decode(text.removeprefix(LINK_TEXT_PREFIX), LinkInvite, field="Invitation")


def _encode(invite: Invite | LinkInvite) -> str:
    data = msgspec.msgpack.encode(invite)
    return urlsafe_b64encode(data + _checksum(data)).decode().rstrip("=")


def _decode[T](text: str, kind: type[T], *, field: str) -> T:
    try:
        data = urlsafe_b64decode(f"{text}==")
        if _checksum(data[:-4]) == data[-4:]:
            return msgspec.msgpack.decode(data[:-4], type=kind)
    except ValueError, RecursionError, msgspec.DecodeError:
        pass
    raise BadRequest("the invitation is corrupt or incomplete: copy it again", field=field)


def _checksum(data: bytes) -> bytes:
    """Returns a checksum that detects copying mistakes, so that they are not mistaken for a revoked invitation or an impostor server."""
    return zlib.crc32(data).to_bytes(4)
