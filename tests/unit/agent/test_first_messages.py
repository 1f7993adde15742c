"""Messages that a new user is likely to see."""

import asyncio
import errno
import logging
import random

import pytest

from rostra.cli.commands.explain import _runner_notes
from rostra.common.net.listening import listen_error
from rostra.gossip.joining import ONLY_ITSELF, REFUSED, JoinResult, RetryJoin, join_with_retries
from tests.support.virtual_time import in_virtual_time


@pytest.mark.parametrize(
    ("may_stay_alone", "error", "warns"), [(True, ONLY_ITSELF, False), (False, ONLY_ITSELF, True), (True, "refused", True)]
)
async def test_a_single_server_does_not_warn_about_finding_only_itself(caplog, may_stay_alone, error, warns):
    errors = iter([error, ""])

    async def join(addresses):
        return [JoinResult("a", ONLY_ITSELF), JoinResult("b", next(errors))]

    await join_with_retries(RetryJoin(["a", "b"], may_stay_alone=may_stay_alone), join, "lan", random.Random(1), lambda _: asyncio.sleep(0))
    assert any(record.levelno >= logging.WARNING for record in caplog.records) == warns


@in_virtual_time
async def test_a_refused_join_of_a_new_server_is_a_warning_after_a_minute(caplog):
    async def join(addresses):
        return [JoinResult("a", REFUSED)]

    joining = asyncio.create_task(join_with_retries(RetryJoin(["a"], awaits_others=True), join, "lan", random.Random(1)))
    await asyncio.sleep(59)
    assert "WARNING" not in caplog.text
    await asyncio.sleep(40)
    assert "WARNING" in caplog.text
    joining.cancel()


def test_only_a_port_in_use_names_its_flag():
    def text(address, number):
        return str(listen_error("HTTP port", address, OSError(number, "")))

    assert "-http-port" in text("127.0.0.1:8500", errno.EADDRINUSE)
    assert "-http-port" not in text("/run/http.sock", errno.EADDRINUSE) + text("10.0.0.1:8500", errno.EADDRNOTAVAIL)


def test_explain_gives_a_reason_once():
    row = {"checks": [{"name": "up", "not_run": True, "not_run_reason": "no runner"}]}
    assert _runner_notes(row, "critical") == ['no agent runs the check "up" (no runner)']
    assert _runner_notes(row, "critical: no runner") == ['no agent runs the check "up"']
