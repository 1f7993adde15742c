"""The rules of Happy Eyeballs (RFC 8305) that ``streams`` and ``blocking`` share: the order and timing of connection attempts, and which
failure is reported. No I/O.

Attempts start only after both address families are resolved. gRPC, botocore, httpx and the trace exporters open their own connections.
"""

import errno
from collections.abc import Iterable, Sequence
from itertools import zip_longest
lazy from typing import Any

NEXT_ADDRESS_S = 0.3
"""The next attempt starts after this time, or after a failure. Earlier attempts continue (RFC 8305, section 5)."""
_UNUSABLE = (errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL, errno.ENETUNREACH)


def in_order(found: Iterable[tuple[Any, ...]]) -> list[str]:
    """Returns each address in a result of ``getaddrinfo`` once. IPv6 and IPv4 alternate, starting with the family of the first address,
    so that a broken family costs only one delay (RFC 8305, section 4)."""
    families: dict[int, list[str]] = {}
    for family, *_, endpoint in found:
        zone = endpoint[3] if len(endpoint) == 4 else 0
        families.setdefault(family, []).append(f"{endpoint[0]}%{zone}" if zone else endpoint[0])
    return list(dict.fromkeys(address for pair in zip_longest(*families.values()) for address in pair if address))


def failure_to_report(failures: Sequence[BaseException]) -> BaseException:
    """Returns the first failure at an address that this machine can use, or else the first one. A machine without IPv6 would otherwise
    report only that, whatever is wrong with the server."""
    return next((each for each in failures if getattr(each, "errno", None) not in _UNUSABLE), failures[0])
