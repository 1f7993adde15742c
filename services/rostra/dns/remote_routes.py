"""Remembers which DNS queries are for another datacenter, so that a repeated query reaches that datacenter's response cache without being
parsed."""

from collections.abc import Callable
from typing import Final

from msgspec import Struct

from rostra.errors import RostraError

MAX_MESSAGES: Final = 16_384
MAX_MESSAGE_BYTES: Final = 320
"""Enough for the longest name, with EDNS."""


class RemoteDatacenter[R](Struct):
    name: str
    responder: R | None = None
    update_count: int = -1
    """The value of ``Freshness.update_count`` when ``responder`` was looked up. The responder is valid until that value changes."""


class RemoteRoutes[R]:
    """Maps queries to their datacenters. ``responder_for`` returns the up-to-date responder of a datacenter, or raises ``NoPath``."""

    def __init__(self, responder_for: Callable[[str], R | None]) -> None:
        self.by_message: dict[bytes, RemoteDatacenter[R]] = {}
        """The datacenter of each query, keyed by the message without its ID."""
        self._by_name: dict[str, RemoteDatacenter[R]] = {}
        self._responder_for = responder_for

    def add(self, message: bytes, datacenter: str) -> None:
        if len(self.by_message) >= MAX_MESSAGES:
            self.clear()
        if len(message) <= MAX_MESSAGE_BYTES:
            self.by_message[message[2:]] = self._by_name.setdefault(datacenter, RemoteDatacenter(datacenter))

    def renew(self, datacenter: RemoteDatacenter[R], update_count: int) -> None:
        """Finds the responder again, because the datacenter may have been removed or replaced."""
        datacenter.update_count = update_count
        try:
            datacenter.responder = self._responder_for(datacenter.name)
        except RostraError:
            datacenter.responder = None

    def clear(self) -> None:
        self.by_message.clear()
        self._by_name.clear()
