"""``enable_syslog``: sends the log to the machine's syslog too, in the format of RFC 3164."""

from __future__ import annotations

import logging
import os
import socket
from logging.handlers import SysLogHandler
from typing import Final

from rostra.agent.config.settings import Logs
from rostra.common.telemetry.logs import LEVELS, JsonFormatter, TextFormatter

log = logging.getLogger("rostra.agent")

LINE_MAX_BYTES: Final = 8192
"""The default limit of rsyslog."""
_SEVERITIES: Final = {
    logging.ERROR: SysLogHandler.LOG_ERR,
    logging.WARNING: SysLogHandler.LOG_WARNING,
    logging.INFO: SysLogHandler.LOG_NOTICE,
    logging.DEBUG: SysLogHandler.LOG_INFO,
}


class Syslog(logging.Handler):
    """Sends each line as a datagram. Unlike Python's handler it never waits, because a syslog that hangs would stop the event loop. Lines
    that syslog does not take are lost there, and counted in the next line that it takes."""

    def __init__(self, path: str, facility: int) -> None:
        super().__init__()
        self._path = path
        self._facility = facility
        self._lost = 0
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._socket.setblocking(False)

    def emit(self, record: logging.LogRecord) -> None:
        for line in self.format(record).splitlines():
            try:
                if self._lost:
                    self._send(SysLogHandler.LOG_WARNING, f"{self._lost} lines were lost, because syslog did not take them")
                    self._lost = 0
                self._send(_SEVERITIES.get(record.levelno, SysLogHandler.LOG_DEBUG), line)
            except OSError:
                self._lost += 1

    def _send(self, severity: int, line: str) -> None:
        message = f"<{self._facility << 3 | severity}>rostra[{os.getpid()}]: {line}".encode(errors="replace")
        self._socket.sendto(message[:LINE_MAX_BYTES], self._path)

    def close(self) -> None:
        self._socket.close()
        super().close()


def add_syslog(settings: Logs) -> None:
    """Adds syslog to the handlers of the log. A syslog that is not there yet gets the lines from the moment it is."""
    facility = SysLogHandler.facility_names.get(settings.syslog_facility.lower())
    handler = Syslog(settings.syslog_socket, SysLogHandler.LOG_LOCAL0 if facility is None else facility)
    handler.setLevel(LEVELS[settings.level])
    handler.setFormatter(JsonFormatter() if settings.json else TextFormatter())
    logging.getLogger("rostra").addHandler(handler)
    if facility is None:
        log.warning("syslog_facility is not known, so LOCAL0 is used", extra={"facility": settings.syslog_facility})
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as probe:
            probe.connect(settings.syslog_socket)
    except OSError as error:
        log.warning("syslog cannot be reached", extra={"syslog_socket": settings.syslog_socket, "reason": error.strerror or error})
