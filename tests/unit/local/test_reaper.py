"""A service whose recovery was acknowledged is not deregistered."""

import asyncio
import threading

import pytest

from rostra.common.model.catalog import Check, CheckDefinition, HealthStatus, Service
from rostra.common.telemetry import troubles
from rostra.errors import RostraError
from rostra.local.driver import REAP_S
from rostra.local.storage import LocalStore
from tests.support.virtual_time import skip
from tests.support.waiting import until

from .running_driver import living


def register(name):
    check = Check("", name, name, definition=CheckDefinition(ttl_s=1e6, deregister_critical_service_after_s=60.0))
    return lambda state, now: state.register_service(Service(name, name), [check], now=now)


async def add_overdue(life, name):
    await life.driver.change(register(name))
    life.driver.state.record_result(name, HealthStatus.CRITICAL, "", asyncio.get_running_loop().time() - 61.0)


@pytest.mark.parametrize("is_disk_busy", [False, True])
async def test_a_recovery_during_a_slow_write_is_kept(tmp_path, monkeypatch, is_disk_busy):
    has_begun, may_end, write = threading.Event(), threading.Event(), LocalStore.write

    def write_slowly(store, changes):
        has_begun.set()
        assert may_end.wait(60)
        write(store, changes)

    async with living(tmp_path) as life, asyncio.TaskGroup() as requests:
        for name in ("dead", "last"):
            await add_overdue(life, name)
        monkeypatch.setattr(LocalStore, "write", write_slowly)
        if is_disk_busy:
            requests.create_task(life.driver.change(lambda state, now: state.deregister_service("dead", now)))
            await until(has_begun.is_set)
        await skip(REAP_S + 1)
        await until(has_begun.is_set)
        if "last" in life.driver.state.services():
            await life.driver.update_ttl("last", HealthStatus.PASSING, "")
        else:
            requests.create_task(life.driver.change(register("last")))
        may_end.set()
        for name in ("new", "newer"):  # these writes follow those of the reaper
            await life.driver.change(register(name))
    async with living(tmp_path) as life:
        assert list(life.driver.state.services()) == ["last", "new", "newer"]


async def test_a_removal_that_the_disk_refuses_takes_effect_and_is_reported(tmp_path, monkeypatch):
    def refuse(store, changes):
        raise RostraError("full")

    reported = []
    async with living(tmp_path) as life:
        await add_overdue(life, "dead")
        monkeypatch.setattr(LocalStore, "write", refuse)
        monkeypatch.setattr(troubles, "report", lambda name, text: reported.append(name))
        await skip(REAP_S + 1)
        await until(lambda: "unstored" in reported and not life.cluster.catalog.services)
