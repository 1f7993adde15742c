"""The CA certificates ("authorities") of a cluster that issues certificates, in the form in which applications fetch them."""

from datetime import datetime

from msgspec import Struct


class Authority(Struct, frozen=True):
    """One CA certificate. ``digest`` is its SHA-1, by which Consul identifies a root. ``is_active`` is true if it issued this node's
    certificate."""

    pem: str
    digest: bytes
    name: str
    serial: int
    key_id: bytes
    not_before: datetime
    not_after: datetime
    is_active: bool


class Authorities(Struct, frozen=True):
    """The list of CAs. ``index`` is above 0, and changes when the list does."""

    index: int
    all: tuple[Authority, ...]
