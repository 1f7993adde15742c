"""The authorities of a cluster that issues certificates, as programs fetch them."""

from __future__ import annotations

from datetime import datetime

from msgspec import Struct


class Authority(Struct, frozen=True):
    """``digest`` is the SHA-1 of the certificate, by which Consul names a root. ``is_active``: it has issued this node's certificate."""

    pem: str
    digest: bytes
    name: str
    serial: int
    key_id: bytes
    begins: datetime
    ends: datetime
    is_active: bool


class Authorities(Struct, frozen=True):
    """``index`` is above 0, and changes when the list does."""

    index: int
    all: tuple[Authority, ...]
