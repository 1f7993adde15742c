"""The handler for syslog, against a socket of the test."""

import contextlib
import logging
import os
import socket
from pathlib import Path

from prometheus_client import REGISTRY

from rostra.agent.syslog import LINE_MAX_BYTES, Syslog
from rostra.common.telemetry.logs import Output, non_blocking_log


def test_a_syslog_that_is_absent_or_full_holds_nobody_up_and_is_notified_of_what_it_lost(tmp_path: Path) -> None:
    def say(text: str) -> None:
        handler.handle(logging.makeLogRecord({"msg": text, "levelno": logging.ERROR}))

    def received() -> list[bytes]:
        lines = []
        with contextlib.suppress(BlockingIOError):
            while True:
                lines.append(syslog.recv(1 << 16))
        return lines

    path = str(tmp_path / "log")
    with contextlib.closing(Output("syslog", Syslog(path, 17))) as handler, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as syslog:
        dropped = REGISTRY.get_sample_value("rostra_log_lines_dropped_total", {"output": "syslog"})
        say("before")
        syslog.bind(path)
        syslog.setblocking(False)
        say("one\n" + "x" * 100_000)
        lost, one, long = received()
        assert lost.endswith(b": log lines were dropped, because the output did not take them")
        assert REGISTRY.get_sample_value("rostra_log_lines_dropped_total", {"output": "syslog"}) == dropped + 1
        assert (one, len(long)) == (b"<139>rostra[%d]: one" % os.getpid(), LINE_MAX_BYTES)
        with non_blocking_log():
            for number in range(2000):
                say(str(number))
            syslog.settimeout(10)
            assert [int(syslog.recv(100).split()[-1]) for _ in range(2000)] == list(range(2000))
