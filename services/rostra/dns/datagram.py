"""Serves DNS over UDP. Each response is sent from the address that received the query.

This is a plain socket, not asyncio's datagram endpoint. It is as fast (measured). And a socket that is bound to all addresses can respond
from the right one, which clients require (RFC 2181 section 4.1).
"""

import asyncio
import contextlib
import socket
from functools import partial
from typing import Any, Final

from rostra.common.system import IP_PKTINFO, PKTINFO_LOCAL_ADDRESS
from rostra.dns import metrics
from rostra.dns.core.wire import Transport
from rostra.dns.rate_limit import RateLimitAction
from rostra.dns.responder import Responder

BURST: Final = 64
"""Datagrams read in one iteration of the event loop, so that other tasks can run during a flood."""
MAX_QUERY_BYTES: Final = 4096
"""The most bytes that are read from a datagram. No real query is longer; a longer one is truncated, and so gets FORMERR. A buffer of 64 KiB
would cost 2 µs for each datagram."""
_BUFFER_BYTES: Final = 4 << 20
_WILDCARDS: Final = ("0.0.0.0", "::")  # noqa: S104 - recognised here, not chosen
_ANCILLARY: Final = socket.CMSG_SPACE(20)

type Address = tuple[Any, ...]
type Ancillary = list[tuple[int, int, bytes]]


class DatagramListener:
    """One UDP socket. Serves queries until ``close``."""

    def __init__(self, responder: Responder, udp: socket.socket) -> None:
        self._responder = responder
        self._socket = udp
        self._loop = asyncio.get_running_loop()
        self._is_busy = False
        """Whether the last read found several messages. If so, responses reuse cached record orders, because shuffling is too slow under
        load."""
        self._responses: list[tuple[bytes, Address, Ancillary | None]] = []
        udp.setblocking(False)
        with contextlib.suppress(OSError):
            udp.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, _BUFFER_BYTES)
        self._is_wildcard = udp.getsockname()[0] in _WILDCARDS
        if self._is_wildcard:
            _enable_packet_info(udp)
        self._loop.add_reader(udp, self._read)

    def stop_reading(self) -> None:
        self._loop.remove_reader(self._socket)

    def close(self) -> None:
        self.stop_reading()
        self._socket.close()

    def _read(self) -> None:
        self._responder.freshness.update()
        received, source, responses = 0, None, self._responses
        while received < BURST:
            try:
                if self._is_wildcard:
                    message, ancillary, _, client = self._socket.recvmsg(MAX_QUERY_BYTES, _ANCILLARY)
                    source = [_as_source(*item) for item in ancillary]
                else:
                    message, client = self._socket.recvfrom(MAX_QUERY_BYTES)
            except OSError:
                break
            received += 1
            if response := self._handle(message, client, source):
                responses.append((response, client, source))
        self._is_busy = received > 1
        self._send_all()

    def _handle(self, message: bytes, client: Address, source: Ancillary | None) -> bytes | None:
        """Handles one query, and returns the response if it is ready now."""
        responder = self._responder
        if (
            responder.rate_limit is not None
            and (ruling := responder.rate_limit.decide(client[0], self._loop.time())) is not RateLimitAction.ANSWER
        ):
            metrics.RATE_LIMITED.inc()
            # ``SLIP``: send an empty response with TC, so that a real client retries over TCP.
            return responder.core.truncated(message) if ruling is RateLimitAction.SLIP else None
        outcome = responder.try_respond(message, Transport.UDP, client[0], reshuffle=not self._is_busy)
        if outcome is None or isinstance(outcome, bytes):
            return outcome
        responder.defer(outcome, message, Transport.UDP, client[0], partial(self._send_soon, client, source))
        return None

    def _send_soon(self, client: Address, source: Ancillary | None, response: bytes | None) -> None:
        """Queues a deferred response, to be sent with the others of this loop iteration. One message from a server often completes many
        queries."""
        if response is not None:
            if not self._responses:
                self._loop.call_soon(self._send_all)
            self._responses.append((response, client, source))

    def _send_all(self) -> None:
        """Sends the queued responses. They are held until all received queries are handled, because sending can wake a local client, which
        then displaces this process from the CPU and its caches."""
        responses, self._responses = self._responses, []
        for response, client, source in responses:
            self._send(response, client, source)

    def _send(self, response: bytes, client: Address, source: Ancillary | None) -> None:
        """Sends a response. If the socket buffer is full, the response is lost, as it can be on the network; the client retries."""
        try:
            if source is None:
                self._socket.sendto(response, client)
            else:
                self._socket.sendmsg((response,), source, 0, client)
        except OSError:
            metrics.SEND_FAILED.inc()


def _enable_packet_info(udp: socket.socket) -> None:
    if udp.family == socket.AF_INET6:
        udp.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_RECVPKTINFO, 1)
    else:
        udp.setsockopt(socket.IPPROTO_IP, IP_PKTINFO, 1)


def _as_source(level: int, kind: int, data: bytes) -> tuple[int, int, bytes]:
    """Converts the control message of a query into the one that sets the response's source address. For IPv4 (struct in_pktinfo: interface,
    local address, destination) the interface is cleared, and the route decides it. For IPv6 it stays: a link-local address needs its
    interface."""
    if level == socket.IPPROTO_IP:
        return level, kind, bytes(4) + data[PKTINFO_LOCAL_ADDRESS] + bytes(4)
    return level, kind, data
