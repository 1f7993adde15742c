"""Logs the connections that the gRPC ports of this process refuse during the TLS handshake, with the peer and the reason.

gRPC has no callback for them. Only its C core's trace of handshakes has them, which it writes to the C library's ``stderr``. This module
points that variable to a socket, and reads the trace from there. File descriptor 2, which Python and child processes use, does not change.

The format of the trace is not a stable interface, so a test checks it with real handshakes. Other text that C code writes to ``stderr`` is
passed on by the event loop, and so is lost if the process aborts immediately afterwards.
"""

import asyncio
import contextlib
import logging
import os
import re
import socket
import sys
import time
from collections.abc import Generator
from typing import Final
from urllib.parse import unquote
lazy import ctypes

from rostra.common.environment import initial_environment, set_own_variable
from rostra.common.log_limit import LogLimit

_log = logging.getLogger("rostra.rpc")

MAX_LINES: Final = 16
"""Within an interval of ``LogLimit``, a process logs this many combinations of port, peer and reason."""

_VARIABLES: Final = {"GRPC_VERBOSITY": "INFO", "GRPC_TRACE": "handshaker"}
_RECORD_BYTES: Final = 16 * 1024
_RECORDS_PER_STEP: Final = 64
_UNBUFFERED: Final = 2
"""``_IONBF``. Each record is then one datagram."""

_FROM_GRPC: Final = re.compile(rb"[IWE]\d{4} [\d:.]+ +\d+ \S+:\d+\] ")
_FAILURE: Final = re.compile(
    r"CallNextHandshakerLocked: error=(?!OK )(?P<error>[^\n]*).*"
    r"endpoint_local_address=ipv\d:[^,]*:(?P<port>\d+), .*endpoint_peer_address=ipv\d:(?P<peer>[^,]*):\d+, .*\.server_credentials=",
    re.DOTALL,
)
_TLS_ERROR: Final = re.compile(r"OPENSSL_internal:(?P<code>\w+)(?:: (?!OK)(?P<detail>[^:]+))?")
_NO_TLS: Final = "the client does not use TLS"
_REASONS: Final = {
    "WRONG_VERSION_NUMBER": _NO_TLS,
    "HTTP_REQUEST": _NO_TLS,
    "PEER_DID_NOT_RETURN_A_CERTIFICATE": "the client sent no certificate",
    "CERTIFICATE_VERIFY_FAILED": "the client's certificate is not trusted",
    "SSLV3_ALERT_BAD_CERTIFICATE": "the client rejected the certificate of this port",
    "TLSV1_ALERT_UNKNOWN_CA": "the client does not trust the CA of this port",
}


@contextlib.contextmanager
def logging_failed_handshakes() -> Generator[None]:
    """Logs refused handshakes on the running event loop. Must be entered once, before the first use of gRPC.

    Does nothing if the operator has configured gRPC's own log, or without the GNU C library, which alone permits to replace ``stderr``.
    """
    if _VARIABLES.keys() & initial_environment().keys() or not _has_glibc():
        yield
        return
    loop = asyncio.get_running_loop()
    # A full socket drops records, so gRPC never waits for the event loop.
    reader, writer = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    _replace_stderr(writer.detach())
    for name, value in _VARIABLES.items():
        set_own_variable(name, value, overrides=True)
    with reader:
        loop.add_reader(reader, _read, reader, LogLimit(MAX_LINES))
        try:
            yield
        finally:
            loop.remove_reader(reader)


def report(record: str, limit: LogLimit, now: float) -> None:
    """Logs a record of gRPC's trace if it shows a TLS error at a listener. A peer that only connects, such as a TCP probe, causes none."""
    if (failure := _FAILURE.search(record)) is None or (error := _TLS_ERROR.search(failure["error"])) is None:
        return
    reason = _REASONS.get(error["code"], f"TLS error {error['code']}")
    if error["detail"]:
        reason += f": {error['detail']}"
    port, peer = int(failure["port"]), unquote(failure["peer"]).strip("[]")
    if limit.allows((port, peer, reason), now):
        _log.warning("refused a gRPC connection", extra={"port": port, "peer": peer, "reason": reason})


def _read(reader: socket.socket, limit: LogLimit) -> None:
    with contextlib.suppress(BlockingIOError):
        for _ in range(_RECORDS_PER_STEP):
            record = reader.recv(_RECORD_BYTES)
            if _FROM_GRPC.match(record):
                report(record.decode(errors="replace"), limit, time.monotonic())
            else:  # from another C library
                sys.stderr.write(record.decode(errors="replace"))


def _has_glibc() -> bool:
    try:
        return (os.confstr("CS_GNU_LIBC_VERSION") or "").startswith("glibc")
    except ValueError, OSError:
        return False


def _replace_stderr(descriptor: int) -> None:
    """Lasts until the process exits, because gRPC cannot turn its trace off."""
    libc = ctypes.CDLL(None, use_errno=True)
    libc.fdopen.restype = ctypes.c_void_p
    stream = ctypes.c_void_p(libc.fdopen(descriptor, b"w"))
    if not stream:
        raise OSError(ctypes.get_errno(), "fdopen")
    libc.setvbuf(stream, None, _UNBUFFERED, ctypes.c_size_t(0))
    ctypes.c_void_p.in_dll(libc, "stderr").value = stream.value
