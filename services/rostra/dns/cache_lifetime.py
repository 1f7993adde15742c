"""Calculates how long a response may be cached, for HTTP caches, which do not read DNS messages (RFC 8484 section 5.1)."""

from __future__ import annotations

import dnslib

from rostra.dns.core.wire import RRType


def lifetime_s(message: bytes) -> int:
    """Returns the smallest TTL in the answer section of ``message``. For a negative answer, this is the TTL of the SOA record or its
    minimum field, whichever is less (RFC 2308 section 5). Returns 0 if the message has neither."""
    try:
        record = dnslib.DNSRecord.parse(message)
    except dnslib.DNSError:
        return 0
    if record.rr:
        return min(int(answer.ttl) for answer in record.rr)
    negative = [min(int(found.ttl), int(found.rdata.times[-1])) for found in record.auth if found.rtype == RRType.SOA]
    return negative[0] if negative else 0
