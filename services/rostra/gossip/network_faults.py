"""Detects network faults of this machine that gossip survives and that would therefore go unnoticed: blocked UDP, and the loss of the
advertised address. They are reported as persistent problems (troubles) in ``rostra status``."""

import errno
import ipaddress
import math
import socket
from typing import Final

from rostra.common.telemetry import troubles
from rostra.gossip.wire.address import Address

CHECK_INTERVAL_S: Final = 3.0
"""Minimum time between two checks of the machine's addresses."""


class NetworkFaults:
    """Reports the network faults of one pool. ``address`` is the advertised address. Behind NAT the machine never has that address, so its
    absence is not reported."""

    def __init__(self, pool: str, address: Address) -> None:
        self._pool = pool.upper()
        self._address = address
        self._had_address = has_address(address.host)
        self._checked_at = -math.inf

    def check(self, now: float, *, is_udp_blocked: bool) -> None:
        """Reports or clears the faults. Call it at each tick of the pool."""
        if is_udp_blocked:
            troubles.report("udp_blocked", f"The {self._pool} pool of this node is at {self._address}.", source=self)
        else:
            troubles.clear("udp_blocked", source=self)
        if now - self._checked_at < CHECK_INTERVAL_S:
            return
        self._checked_at = now
        has_it = has_address(self._address.host)
        if has_it:
            self._had_address = True
            troubles.clear("address_lost", source=self)
        elif has_it is not None and self._had_address:
            troubles.report("address_lost", f"This node advertises {self._address.host} in the {self._pool} pool.", source=self)

    def close(self) -> None:
        """Clears the reported faults, because the pool has stopped."""
        for kind in ("udp_blocked", "address_lost"):
            troubles.clear(kind, source=self)


def has_address(host: str) -> bool | None:
    """Whether the machine has this IP address; None if that cannot be found out now."""
    try:
        with _socket(host) as probe:
            probe.bind((host, 0))
    except OSError as error:
        return False if error.errno == errno.EADDRNOTAVAIL else None
    return True


def other_source(bound: str, target: str) -> str:
    """Returns the source address from which the machine would connect to ``target``, or an empty string if that is the ``bound`` one. Sends
    nothing."""
    own = ipaddress.ip_address(bound)
    if own.is_unspecified or own.is_loopback:
        return ""
    try:
        with _socket(target) as probe:
            probe.connect((target, 1))
            source = str(probe.getsockname()[0])
    except OSError:
        return ""
    return "" if ipaddress.ip_address(source) == own or source == target else source


def _socket(host: str) -> socket.socket:
    return socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, socket.SOCK_DGRAM)
