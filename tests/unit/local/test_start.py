"""The checks of an agent that has just started."""

import pytest
from msgspec.structs import replace

from rostra.common.model.catalog import Check, CheckDefinition, HealthStatus
from rostra.local.checks import kinds
from rostra.local.checks.outcome import Outcome
from rostra.local.core import Definitions
from tests.support.virtual_time import skip
from tests.support.waiting import until

from .running_driver import living, ttl

YEAR_S = 365 * 86_400.0


class Healthy:
    async def run(self):
        return Outcome(HealthStatus.PASSING, "open")


@pytest.fixture(autouse=True)
def healthy_targets(monkeypatch):
    monkeypatch.setattr(kinds, "runner_for", lambda definition, *_: Healthy() if definition.tcp else None)


def yearly(name):
    return Check("", name, name, definition=CheckDefinition(tcp="127.0.0.1:1", interval_s=YEAR_S))


async def test_checks_without_a_result_do_not_wait_for_their_turn_after_a_restart(tmp_path):
    async with living(tmp_path) as life:
        await life.driver.change(lambda state, now: state.register_check(yearly("registered"), now))
    async with living(tmp_path, definitions=Definitions([], [yearly("defined")])) as life:
        await until(lambda: life.statuses == {"registered": "passing", "defined": "passing"})


async def test_other_checks_wait_for_their_turn(tmp_path):
    preset = replace(yearly("preset"), status=HealthStatus.WARNING)
    async with living(tmp_path, definitions=Definitions([], [preset, yearly("unknown")])) as life:
        await life.driver.change(lambda state, now: state.register_check(yearly("new"), now))
        await until(lambda: life.statuses["unknown"] == "passing")
        await skip(10.0)
        assert life.statuses == {"preset": "warning", "unknown": "passing", "new": "critical"}


async def test_a_failed_early_run_does_not_count(tmp_path, monkeypatch):
    results = [HealthStatus.CRITICAL, HealthStatus.PASSING, HealthStatus.CRITICAL]

    class Starting:
        async def run(self):
            return Outcome(results.pop(0), "ran")

    definition = CheckDefinition(tcp="127.0.0.1:1", interval_s=YEAR_S, success_before_passing=3)
    async with living(tmp_path) as life:
        await life.driver.change(lambda state, now: state.register_check(Check("", "app", "app", definition=definition), now))
    monkeypatch.setattr(kinds, "runner_for", lambda *_: Starting())
    async with living(tmp_path) as life:
        await until(lambda: len(results) == 2)
        await skip(0.1)
        assert life.driver.state.checks()["app"].output == ""
        for status in ("passing", "critical"):
            await skip(YEAR_S)
            await until(lambda status=status: life.statuses == {"app": status})


async def test_no_check_runs_early_during_a_migration(tmp_path):
    async with living(tmp_path, definitions=Definitions([], [yearly("imported")]), is_moving=True) as life:
        await skip(10.0)
        assert life.statuses == {"imported": "critical"}


async def test_restarts_do_not_renew_a_stored_heartbeat(tmp_path):
    async with living(tmp_path, wall=1000.0) as life:
        await life.driver.change(lambda state, now: state.register_check(ttl("app", 30.0), now))
        await life.driver.update_ttl("app", HealthStatus.PASSING, "")
    for wall, status in ((1020.0, "passing"), (1040.0, "critical")):
        async with living(tmp_path, wall=wall) as life:
            assert life.statuses == {"app": status}
