"""``enable_syslog``: sends the log to the machine's syslog too, in the format of RFC 3164."""

import logging
import os
import socket
from logging.handlers import SysLogHandler
from typing import Final

from rostra.common.telemetry.log_queue import Sink
from rostra.common.telemetry.logs import LEVELS, JsonFormatter, Output, TextFormatter
from rostra.config.settings import Logs

log = logging.getLogger("rostra.agent")

LINE_MAX_BYTES: Final = 8192
"""The default limit of rsyslog."""
_SEVERITIES: Final = {
    logging.ERROR: SysLogHandler.LOG_ERR,
    logging.WARNING: SysLogHandler.LOG_WARNING,
    logging.INFO: SysLogHandler.LOG_NOTICE,
    logging.DEBUG: SysLogHandler.LOG_INFO,
}


class Syslog(Sink):
    """Sends each line as a datagram."""

    def __init__(self, path: str, facility: int) -> None:
        self._path = path
        self._facility = facility
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)

    def write(self, level: int, lines: bytes) -> None:
        priority = self._facility << 3 | _SEVERITIES.get(level, SysLogHandler.LOG_DEBUG)
        for line in lines.splitlines():
            message = b"<%d>rostra[%d]: %b" % (priority, os.getpid(), line)
            self._socket.sendto(message[:LINE_MAX_BYTES], self._path)

    def close(self) -> None:
        self._socket.close()


def add_syslog(settings: Logs) -> None:
    """Adds a syslog handler to the agent log. If syslog is not running yet, it receives the lines from the moment that it starts."""
    facility = SysLogHandler.facility_names.get(settings.syslog_facility.lower())
    handler = Output("syslog", Syslog(settings.syslog_socket, SysLogHandler.LOG_LOCAL0 if facility is None else facility))
    handler.setLevel(LEVELS[settings.level])
    handler.setFormatter(JsonFormatter() if settings.json else TextFormatter())
    logging.getLogger("rostra").addHandler(handler)
    if facility is None:
        log.warning("unknown syslog_facility: using LOCAL0", extra={"facility": settings.syslog_facility})
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as probe:
            probe.connect(settings.syslog_socket)
    except OSError as error:
        log.warning("failed to connect to syslog", extra={"syslog_socket": settings.syslog_socket, "reason": error.strerror or error})
