"""The limit on failed logins."""

import asyncio
from types import SimpleNamespace

import pytest

from rostra.common.listener import failed_logins
from rostra.common.listener.failed_logins import FailureLimit
from rostra.errors import Busy, PermissionDenied
from tests.support.virtual_time import START_S, in_virtual_time

NEVER = 1e-6
"""A rate at which no token comes back during a test."""


async def log_in(limit: FailureLimit, credentials: str, source: str = "a") -> str:
    """Credentials that begin with "good" are accepted."""
    try:
        async with limit.attempt(source, credentials):
            await asyncio.sleep(0)
            if not credentials.startswith("good"):
                raise PermissionDenied("no")
    except PermissionDenied:
        return "refused"
    except Busy:
        return "busy"
    return "accepted"


async def test_successes_are_not_limited_even_if_they_come_at_once() -> None:
    limit = FailureLimit(2, NEVER)
    assert set(await asyncio.gather(*(log_in(limit, f"good {number}") for number in range(200)))) == {"accepted"}


async def test_failures_that_come_at_once_are_limited_for_their_source_only(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(failed_logins, "MAX_WAIT_S", 0.01)
    limit = FailureLimit(3, NEVER)
    assert await asyncio.gather(*(log_in(limit, f"bad {number}") for number in range(10))) == ["refused"] * 3 + ["busy"] * 7
    assert await log_in(limit, "bad 0", "b") == "refused"


@in_virtual_time
async def test_beyond_the_limit_new_credentials_are_verified_at_the_rate(monkeypatch: pytest.MonkeyPatch) -> None:
    loop = asyncio.get_running_loop()
    monkeypatch.setattr(failed_logins, "time", SimpleNamespace(monotonic=loop.time))
    limit = FailureLimit(1, 64)
    assert await asyncio.gather(*(log_in(limit, name) for name in ("a", "b", "c", "d", "good"))) == ["refused"] * 4 + ["accepted"]
    assert loop.time() == START_S + 4 / 64


@pytest.mark.ci
async def test_repeated_failures_do_not_wait_and_take_no_turn_from_others() -> None:
    limit = FailureLimit(1, 2)
    assert await log_in(limit, "bad") == "refused"
    results = await asyncio.gather(*(log_in(limit, name) for name in [*["bad"] * 2000, "good"]))
    assert (results.count("refused") <= 1, results[-1]) == (True, "accepted")


async def test_credentials_that_have_failed_are_verified_again_when_there_is_a_turn() -> None:
    limit = FailureLimit(2, NEVER)
    assert [await log_in(limit, "bad") for _ in range(3)] == ["refused", "refused", "busy"]


async def test_the_queue_and_the_memory_are_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(failed_logins, "MAX_WAITING", 2)
    monkeypatch.setattr(failed_logins, "MAX_REMEMBERED", 5)
    limit = FailureLimit(1, NEVER)
    assert await asyncio.gather(*(log_in(limit, "good") for _ in range(4))) == ["accepted"] * 3 + ["busy"]
    for number in range(20):
        await log_in(limit, f"bad {number}", f"source {number}")
    assert (len(limit._buckets), len(limit._failed)) == (5, 5)
