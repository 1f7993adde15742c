"""The interface through which the DNS responder forwards names to upstream resolvers (recursors), and a null implementation."""

import random
from typing import Protocol

from rostra.dns.core.answer import Answer
from rostra.dns.core.core import OutsideName
from rostra.dns.core.settings import DnsSettings
from rostra.dns.shares import Shares
lazy from rostra.dns.recursor import Recursor


class Recursion(Protocol):
    """Resolves names outside of our domains."""

    def serves(self, client: str) -> bool:
        """Whether the client at the address ``client`` may use the recursors."""
        ...

    async def complete(self, outside: OutsideName, shares: Shares) -> Answer:
        """Resolves the name. Returns the records that were already known, then those that were found."""
        ...


class NoRecursion:
    """Serves no client."""

    def serves(self, client: str) -> bool:
        return False

    async def complete(self, outside: OutsideName, shares: Shares) -> Answer:
        return outside.answer


def make_recursion(settings: DnsSettings, source: random.Random) -> Recursion:
    """Returns the recursor for these settings. Raises ``ConfigError`` if one of ``recursors`` is not an IP address."""
    if not settings.recursors:
        return NoRecursion()
    return Recursor(settings, source)
