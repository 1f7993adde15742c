"""Opens a TCP connection to a host name with asyncio, by trying its addresses in parallel (Happy Eyeballs, RFC 8305). The caller sets the
timeout.

asyncio's ``happy_eyeballs_delay`` is insufficient: it cannot filter addresses, which external checks require, and uvloop does not support
it. The result is not cached, so every connection waits 0.3 s for each unresponsive address that it tries first.
"""

import asyncio
import socket
from collections.abc import Awaitable, Callable, Sequence
from ipaddress import ip_address
from ssl import SSLError
from typing import Any

from rostra.connecting.keepalive import keep_alive
from rostra.connecting.rules import NEXT_ADDRESS_S, failure_to_report, in_order

type Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]


async def open_streams(host: str, port: int, **options: Any) -> Streams:
    """Connects like ``asyncio.open_connection``, but an unresponsive address does not delay the others."""
    if options.get("ssl"):
        options.setdefault("server_hostname", host)
    return await race(await _addresses(host), lambda address: asyncio.open_connection(address, port, **options))


async def race(addresses: Sequence[str], connect: Callable[[str], Awaitable[Streams]], failure: type[Exception] = OSError) -> Streams:
    """Returns the first connection that succeeds, and closes the others. Raises a ``failure`` when all addresses have failed with one.
    Any other error is raised immediately. So is an ``SSLError``, because an unresponsive address must not turn a wrong certificate into a
    timeout."""
    if len(addresses) == 1:
        return _kept_alive(await connect(addresses[0]))
    waiting = list(reversed(addresses))
    attempts: list[asyncio.Future[Streams]] = []
    failures: list[BaseException] = []
    try:
        while waiting or attempts:
            if waiting:
                attempts.append(asyncio.ensure_future(connect(waiting.pop())))
            await asyncio.wait(attempts, timeout=NEXT_ADDRESS_S if waiting else None, return_when=asyncio.FIRST_COMPLETED)
            for attempt in [each for each in attempts if each.done()]:
                attempts.remove(attempt)
                if (error := attempt.exception()) is None:
                    return _kept_alive(attempt.result())
                if isinstance(error, SSLError) or not isinstance(error, failure):
                    raise error
                failures.append(error)
    finally:
        for attempt in attempts:
            attempt.add_done_callback(_hang_up)
            attempt.cancel()
    raise failure_to_report(failures)


def write_if_open(writer: asyncio.StreamWriter, data: bytes) -> None:
    """Writes the data, or drops it if the connection is lost, in which case uvloop would raise ``RuntimeError``. The next read or drain
    reports the loss."""
    if not writer.transport.is_closing():
        writer.write(data)


async def hang_up(writer: asyncio.StreamWriter) -> None:
    """Closes the connection without waiting for the peer. TLS is shut down properly first, because servers log an error otherwise."""
    transport = writer.transport
    try:
        if not transport.is_closing() and transport.get_extra_info("ssl_object") is not None:
            transport.close()
            await asyncio.sleep(0)  # uvloop sends at the end of a loop iteration
    finally:
        transport.abort()


def _kept_alive(streams: Streams) -> Streams:
    transport = streams[1].transport
    if not transport.is_closing() and (connection := transport.get_extra_info("socket")) is not None:
        keep_alive(connection)
    return streams


async def _addresses(host: str) -> list[str]:
    try:
        ip_address(host)
    except ValueError:
        try:
            return in_order(await asyncio.get_running_loop().getaddrinfo(host, None, type=socket.SOCK_STREAM))
        except RuntimeError:  # in an atexit handler, Python's thread pools have shut down
            return in_order(socket.getaddrinfo(host, None, type=socket.SOCK_STREAM))
    return [host]


def _hang_up(attempt: asyncio.Future[Streams]) -> None:
    """Closes a connection that succeeded, but was not chosen."""
    if not attempt.cancelled() and attempt.exception() is None:
        attempt.result()[1].transport.abort()
