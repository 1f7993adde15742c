"""Opens a TCP connection to a host name without an event loop, by trying its addresses in parallel (Happy Eyeballs, RFC 8305).

Every command imports this module, so it imports nothing slow.
"""

import os
import selectors
import socket
import time
from contextlib import suppress

from rostra.connecting.keepalive import keep_alive
from rostra.connecting.rules import NEXT_ADDRESS_S, failure_to_report, in_order


def open_socket(host: str, port: int, timeout_s: float | None) -> socket.socket:
    """Connects like ``socket.create_connection``, but an unresponsive address does not delay the others. ``timeout_s`` limits all attempts
    together, and then each operation of the socket."""
    # As bytes, a host is not put through IDNA, whose tables take 2 ms to import.
    addresses = in_order(socket.getaddrinfo(host.encode() if host.isascii() else host, None, type=socket.SOCK_STREAM))
    with selectors.DefaultSelector() as attempts:
        try:
            connection = _race(attempts, addresses, port, time.monotonic() + (float("inf") if timeout_s is None else timeout_s))
        finally:
            for key in attempts.get_map().values():
                key.data.close()
    keep_alive(connection)
    connection.settimeout(timeout_s)
    return connection


def _race(attempts: selectors.BaseSelector, addresses: list[str], port: int, deadline: float) -> socket.socket:
    """Returns the first socket that connects. The caller closes those that remain in ``attempts``."""
    waiting = list(reversed(addresses))
    failures: list[OSError] = []
    while waiting or attempts.get_map():
        if (left_s := deadline - time.monotonic()) <= 0:
            raise TimeoutError("timed out")
        if waiting:
            try:
                attempt = _start_connect(waiting.pop(), port)
            except OSError as error:
                failures.append(error)
                continue
            attempts.register(attempt, selectors.EVENT_WRITE, attempt)
        for key, _ in attempts.select(min(left_s, NEXT_ADDRESS_S)):
            ready: socket.socket = attempts.unregister(key.fileobj).data
            if not (code := ready.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)):
                return ready
            ready.close()
            failures.append(OSError(code, os.strerror(code)))
    raise failure_to_report(failures)


def _start_connect(address: str, port: int) -> socket.socket:
    host, _, zone = address.partition("%")
    attempt = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET)
    try:
        attempt.setblocking(False)
        with suppress(BlockingIOError):
            attempt.connect((host, port, 0, int(zone)) if zone else (host, port))
    except OSError:
        attempt.close()
        raise
    return attempt
