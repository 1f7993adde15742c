"""The retry policy of the httpx transports, which send requests to a service by name.

``Call`` decides which instance gets a request, and whether the request is sent again after a failure. The ``httpx`` module does the
sending.
"""

import random
import re
import time
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final

from rostra.client.choosing import Chooser, Endpoint, endpoint_of
from rostra.client.errors import BadSetting
from rostra.client.values import Instance

IDEMPOTENT: Final = frozenset({"GET", "HEAD", "OPTIONS", "TRACE", "PUT", "DELETE"})
"""The methods that are safe to repeat (RFC 9110, section 9.2.2)."""
DOMAIN: Final = ".service.consul"
NOT_A_SERVICE_NAME: Final = re.compile(r"|localhost|\d+|0x[0-9a-f]+|.*[.:].*")
"""Matches hosts that are not service names: ``localhost``, hosts with dots or colons, and single numbers, which are IPv4 addresses too."""
PAUSE_S: Final = 0.1
"""The longest pause before the next attempt, while no instance of a service is reachable."""


class Failure(Enum):
    """The way in which an attempt failed."""

    UNREACHED = auto()
    """There was no connection, so nothing was sent."""
    BROKEN = auto()
    """The connection broke. It may only have been too old, so the same instance may respond on a new one."""
    UNAVAILABLE = auto()
    """The instance did not respond in time, or reported that it cannot serve. The request is not sent to it again."""


@dataclass(frozen=True, slots=True)
class Limits:
    """The retry limits that the user passed to a transport."""

    tries: int
    """The maximum number of attempts. Failed connections within ``wait`` do not count."""
    wait: float
    """How long a request waits for a reachable instance, in seconds."""
    avoid: float
    """How long a failed instance is avoided, in seconds."""

    def __post_init__(self) -> None:
        if self.tries < 1:
            raise BadSetting(f"tries: expected at least 1, not {self.tries}")


def service_in(host: str, port: int | None) -> tuple[str, str] | None:
    """Returns the service and the tag that a URL's host names: ``shop``, ``shop.service.consul`` or ``v2.shop.service.consul``. Returns
    None for any other host, and if the URL has a port."""
    if port is not None:
        return None
    if (name := host.removesuffix(".")).endswith(DOMAIN):
        tag, _, service = name.removesuffix(DOMAIN).rpartition(".")
        return service, tag
    return None if NOT_A_SERVICE_NAME.fullmatch(host) else (host, "")


class Call:
    """The attempts to send one request. ``is_repeatable`` means that the request does no harm if it arrives twice, and that its body can be
    sent again. ``chooser`` has the cached lists of healthy instances, and picks one by weight."""

    def __init__(self, chooser: Chooser, service: str, tag: str, limits: Limits, *, is_repeatable: bool) -> None:
        self.chooser = chooser
        self.service = service
        self.tag = tag
        self.is_closed = False
        """Whether the transport was closed. The resulting failure is not blamed on an instance."""
        self._limits = limits
        self._is_repeatable = is_repeatable
        self._tries = 0
        self._tried: set[Endpoint] = set()
        self._wait_until: float | None = None

    def next_instance(self) -> Instance | None:
        """Returns an instance, preferably one on which this request has not failed. Returns None if the chooser's list is missing or
        empty."""
        return self.chooser.choose_cached(self.service, self.tag, self._tried)

    def pause_without_instance(self) -> float | None:
        """Returns the seconds to pause before checking for an instance again, or None if ``wait`` has expired."""
        return random.uniform(PAUSE_S / 2, PAUSE_S) if self._may_wait() and not self.is_closed else None

    def pause_after(self, instance: Instance, failure: Failure) -> float | None:
        """Records a failed attempt, and avoids all instances with the same address and port. Returns the seconds to pause before the next
        attempt, or None to give up."""
        if self.is_closed:
            return None
        endpoint, others = endpoint_of(instance), self.chooser.instances(self.service, self.tag)
        for other in others:
            if endpoint_of(other) == endpoint:
                self.chooser.avoid(other, self._limits.avoid)
        self._tried.add(endpoint)
        has_untried = any(endpoint_of(other) not in self._tried for other in others)
        # a refused connection is fast and harmless, so it does not count as an attempt
        if failure is Failure.UNREACHED and self._may_wait():
            return 0.0 if has_untried else random.uniform(PAUSE_S / 2, PAUSE_S)
        self._tries += 1
        is_safe = failure is Failure.UNREACHED or self._is_repeatable
        return 0.0 if is_safe and self._tries < self._limits.tries and (has_untried or failure is Failure.BROKEN) else None

    def _may_wait(self) -> bool:
        """Whether the ``wait`` period is still running. It starts when the request first fails to reach an instance."""
        if self._wait_until is None:
            self._wait_until = time.monotonic() + self._limits.wait
        return time.monotonic() < self._wait_until
