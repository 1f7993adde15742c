"""Forwards queries for names outside of our domains to the configured recursors. This module never recurses itself.

It is off without ``recursors``, and for clients outside of ``allow_recursion``, so that an agent on a public address is not an open
resolver. It is imported only if there are recursors, because dnspython takes 14 MiB.

An ``OutsideName`` is the query to forward: the name (``labels``), the client's ``request``, the CNAMEs of ours that led to the name
(``answer``), and the largest response that the client accepts (``size``).
"""

import asyncio
import contextlib
import random
import socket
from ipaddress import ip_address, ip_network
from typing import Any, Final

import dns.asyncbackend
import dns.asyncquery
import dns.exception
import dns.inet
import dns.message
import dns.name
import dns.rcode
import dns.rdatatype

from rostra.common.model.addresses import host_port
from rostra.dns.core.answer import Answer, ErrorCode, ExtendedError
from rostra.dns.core.core import OutsideName
from rostra.dns.core.settings import DnsSettings
from rostra.dns.core.wire import AD, CD, TC, TCP_SIZE, UDP_SIZE, Rcode
from rostra.dns.recursor_responses import Response, read_response
from rostra.dns.shares import Shares
from rostra.errors import Busy, ConfigError

DNS_PORT: Final = 53
_PAYLOAD: Final = 1232
_MAX_CLIENTS: Final = 4096
_FINAL: Final = (Rcode.NOERROR, Rcode.NXDOMAIN, Rcode.YXDOMAIN)
"""The response codes that are about the name. After any other, the next recursor may do better."""
_NO_EDNS: Final = (Rcode.FORMERR, Rcode.NOTIMP, Rcode.BADVERS)
_WITHOUT_EDNS_S: Final = 300.0

type Server = tuple[str, int]


class Recursor:
    """Forwards to the recursors of the settings, in their order or in random order."""

    def __init__(self, settings: DnsSettings, source: random.Random) -> None:
        self._settings = settings
        self._source = source
        self._servers = [parse_server(server) for server in settings.recursors]
        self._networks = [ip_network(network) for network in settings.allow_recursion]
        self._allowed: dict[str, bool] = {}
        self._without_edns: dict[Server, float] = {}
        """The servers that respond only to queries without EDNS, each with the time until which EDNS is not tried."""

    def serves(self, client: str) -> bool:
        """Whether the client at the address ``client`` may use the recursors."""
        allowed = self._allowed.get(client)
        if allowed is None:
            if len(self._allowed) >= _MAX_CLIENTS:
                self._allowed.clear()
            address = ip_address(client.partition("%")[0])
            mapped = getattr(address, "ipv4_mapped", None) or address
            allowed = self._allowed[client] = any(mapped in network for network in self._networks)
        return allowed

    async def complete(self, outside: OutsideName, shares: Shares) -> Answer:
        """Returns the records that are already known, then the answer of the first recursor that responds. A negative answer counts too.
        Skips a recursor that already holds its share of the slots for waiting queries (``shares``)."""
        reason = "no recursor responded"
        for server in self._shuffled():
            with (
                contextlib.suppress(Busy, dns.exception.DNSException, OSError, EOFError),
                shares.waiting_for(f"recursor {host_port(*server)}", self._settings.max_pending),
            ):
                response = await self._query_server(server, outside)
                if response.rcode in _FINAL:
                    return _merged(outside, response)
                reason = f"a recursor returned {dns.rcode.to_text(dns.rcode.Rcode.make(response.rcode))}"
        return Answer(Rcode.SERVFAIL, authoritative=False, error=ExtendedError(ErrorCode.NO_REACHABLE_AUTHORITY, reason))

    async def _query_server(self, server: Server, outside: OutsideName) -> Response:
        """Returns the response of ``server``. After a truncated response, the query is retried over TCP, unless the client accepts no more
        than ``UDP_SIZE``. If that fails, the truncated response with TC is returned."""
        query, response = await self._query_over_udp(server, outside)
        if response.flags & TC and outside.size > UDP_SIZE:
            with contextlib.suppress(dns.exception.DNSException, OSError, EOFError):
                async with asyncio.timeout(self._settings.recursor_timeout_s):
                    return await _exchange_over_tcp(query, server)
        return response

    async def _query_over_udp(self, server: Server, outside: OutsideName) -> tuple[dns.message.Message, Response]:
        """Returns the query that ``server`` understood, and its response. Raises ``TimeoutError``.

        If the server refuses EDNS, or does not respond for half of the time, the query is sent again without EDNS (RFC 6891 section 6.2.2).
        The server lacks EDNS only if that query succeeds, and neither response has an OPT record (section 7).
        """
        clock = asyncio.get_running_loop().time
        deadline = clock() + self._settings.recursor_timeout_s
        plain = _query(outside, size=0)
        backend = dns.asyncbackend.get_default_backend()
        family = dns.inet.af_for_address(server[0])
        # Only a connected socket learns that the port is closed.
        async with await backend.make_socket(family, socket.SOCK_DGRAM, destination=server) as udp:  # type: ignore[no-untyped-call]
            may_lack_edns = self._tries_edns(server, outside, clock())
            if may_lack_edns:
                query = _query(outside, size=min(outside.size, _PAYLOAD))
                query.id = plain.id  # a late response to this query is then valid for the plain one too
                with contextlib.suppress(TimeoutError):
                    response = await _exchange(query, (clock() + deadline) / 2, udp)
                    if response.rcode not in _NO_EDNS or (response.rcode == Rcode.NOTIMP and response.has_edns):
                        return query, response
                    may_lack_edns = not response.has_edns
            response = await _exchange(plain, deadline, udp)
        if may_lack_edns and not response.has_edns and response.rcode in _FINAL:
            self._without_edns[server] = clock() + _WITHOUT_EDNS_S
        return plain, response

    def _tries_edns(self, server: Server, outside: OutsideName, now: float) -> bool:
        """Whether to try EDNS first. That is the case if the client uses EDNS or accepts long responses, unless the server is known not to
        support it.

        A query for DNSSEC signatures (the DO bit) always tries EDNS. Signatures require it, and the server's earlier silence may have been
        only a lost datagram.
        """
        edns = outside.request.edns
        if edns is not None and edns.dnssec_ok:
            return True
        return (edns is not None or outside.size > UDP_SIZE) and self._without_edns.get(server, 0.0) <= now

    def _shuffled(self) -> list[Server]:
        if self._settings.recursor_strategy == "random":
            return self._source.sample(self._servers, len(self._servers))
        return self._servers


def _query(outside: OutsideName, *, size: int) -> dns.message.Message:
    """Returns the client's question as a query, with the client's flags (RFC 5625 section 4.1). ``size`` is the EDNS payload size, or 0 for
    no EDNS."""
    request = outside.request
    name = dns.name.Name((*outside.labels, b""))
    wants_signatures = bool(size and request.edns and request.edns.dnssec_ok)
    qtype = dns.rdatatype.RdataType.make(request.qtype)
    query = dns.message.make_query(name, qtype, use_edns=0 if size else False, payload=size, want_dnssec=wants_signatures)
    query.flags |= request.flags & (AD | CD)
    return query


async def _exchange(query: dns.message.Message, deadline: float, udp: Any) -> Response:
    """Sends a query and returns the response, also if it is truncated. Ignores datagrams that are not the response. Raises
    ``TimeoutError``."""
    async with asyncio.timeout_at(deadline):
        await dns.asyncquery.send_udp(udp, query, destination=None)
        while True:
            datagram, _ = await udp.recvfrom(TCP_SIZE, None)
            with contextlib.suppress(dns.exception.DNSException):
                return read_response(datagram, query)


async def _exchange_over_tcp(query: dns.message.Message, server: Server) -> Response:
    reader, writer = await asyncio.open_connection(*server)
    with contextlib.closing(writer):
        writer.write(query.to_wire(prepend_length=True))
        size = int.from_bytes(await reader.readexactly(2), "big")
        return read_response(await reader.readexactly(size), query)


def _merged(outside: OutsideName, response: Response) -> Answer:
    """Joins our CNAMEs, if there are any, and the recursor's sections. The answer is authoritative only if it starts with our records."""
    return Answer(
        Rcode(response.rcode),
        authoritative=bool(outside.answer.answer),
        answer=outside.answer.answer + response.answer,
        authority=response.authority,
        additional=response.additional,
        is_truncated=bool(response.flags & TC),
        is_authentic=bool(response.flags & AD) and not outside.answer.answer,
    )


def parse_server(text: str) -> Server:
    """Parses ``ADDRESS``, ``ADDRESS:PORT`` or ``[ADDRESS]:PORT``. Raises ``ConfigError`` if the address is not an IP address."""
    host, colon, port = text.rpartition(":")
    if not colon or ("[" not in text and text.count(":") > 1) or text.endswith("]"):
        host, port = text, str(DNS_PORT)
    host = host.strip("[]")
    try:
        ip_address(host)
        number = int(port)
    except ValueError:
        number = 0
    if not 0 < number < 65536:
        raise ConfigError([f"recursors: {text} is not an IP address with an optional port"])
    return host, number
