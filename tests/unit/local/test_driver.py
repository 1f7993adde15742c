"""The clockwork: what is kept, what runs out of time, what is taken back."""

import asyncio
import logging
from pathlib import Path

import pytest
from msgspec.structs import replace

from rostra.common.model.catalog import Check, CheckDefinition, HealthStatus, Service
from rostra.local import driver as driver_module
from rostra.local.checks.outcome import critical
from rostra.local.core import Definitions
from tests.support.virtual_time import skip
from tests.support.waiting import until

from .running_driver import living, ttl

WEB = Service("web", "web", port=80)


def script(name: str) -> Check:
    return Check("", name, name, definition=CheckDefinition(args=("true",), interval_s=100.0))


@pytest.mark.ci
async def test_registrations_maintenance_and_ttl_states_are_there_after_a_restart(tmp_path: Path) -> None:
    async with living(tmp_path) as life:
        await life.driver.change(lambda state, now: state.register_service(WEB, [ttl("w")], now=now))
        await life.driver.change(lambda state, now: state.register_check(ttl("short", 10.0), now))
        await life.driver.change(lambda state, now: state.set_maintenance("web", enable=True, reason="moving", now=now))
        await life.driver.update_ttl("w", HealthStatus.WARNING, "so so")
        await life.driver.update_ttl("short", HealthStatus.PASSING, "well")
    async with living(tmp_path, wall=1050.0) as life:
        assert dict(life.driver.state.services()) == {"web": WEB}
        assert life.statuses == {"_service_maintenance:web": "critical", "short": "critical", "w": "warning"}
        assert life.driver.state.checks()["_service_maintenance:web"].notes == "moving"
        assert life.driver.state.checks()["w"].output == "so so"
        await life.driver.change(lambda state, now: state.deregister_service("web", now))
    assert list((tmp_path / "ttl").iterdir()) == []
    async with living(tmp_path) as life:
        assert (dict(life.driver.state.services()), life.statuses) == ({}, {"short": "critical"})


@pytest.mark.ci
async def test_a_file_that_takes_over_a_service_takes_it_from_what_is_kept(tmp_path: Path) -> None:
    async with living(tmp_path) as life:
        await life.driver.change(lambda state, now: state.register_service(WEB, now=now))
    async with living(tmp_path, definitions=Definitions([(Service("web", "web", port=99), [])])) as life:
        assert life.driver.state.services()["web"].port == 99
    async with living(tmp_path) as life:
        assert dict(life.driver.state.services()) == {}


async def test_scripts_that_were_registered_need_leave_again(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    async with living(tmp_path) as life:
        await life.driver.change(lambda state, now: state.register_check(script("s"), now))
    with caplog.at_level(logging.WARNING, "rostra.local"):
        async with living(tmp_path, with_scripts=False) as life:
            assert life.statuses == {}
    assert [record.__dict__["check"] for record in caplog.records if record.name.startswith("rostra")] == ["s"]


async def test_a_ttl_runs_out_by_itself_and_the_catalog_hears_of_it(tmp_path: Path) -> None:
    async with living(tmp_path) as life:
        await life.driver.change(lambda state, now: state.register_check(ttl("short", 0.05), now))
        await life.driver.update_ttl("short", HealthStatus.PASSING, "well")
        await until(lambda: "TTL expired (last output before timeout follows): well" in life.outputs)


async def test_a_service_that_is_critical_for_too_long_is_deregistered_for_good(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(driver_module, "REAP_S", 0.001)
    check = Check("", "c", "c", definition=CheckDefinition(ttl_s=1.0, deregister_critical_service_after_s=60.0))
    async with living(tmp_path) as life:
        await life.driver.change(lambda state, now: state.register_service(WEB, [check], now=now))
        await life.driver.change(lambda state, now: state.register_service(Service("db", "db"), [], now=now))
        life.driver.state.record_result("c", HealthStatus.CRITICAL, "", asyncio.get_running_loop().time() - 30.0)
        await skip(0.02)
        assert list(life.driver.state.services()) == ["db", "web"]
        life.driver.state.record_result("c", HealthStatus.PASSING, "", 0.0)
        life.driver.state.record_result("c", HealthStatus.CRITICAL, "", asyncio.get_running_loop().time() - 61.0)
        await until(lambda: "web" not in life.driver.state.services())
    async with living(tmp_path) as life:
        assert list(life.driver.state.services()) == ["db"]


async def test_a_result_of_a_run_reaches_the_catalog(tmp_path: Path) -> None:
    async with living(tmp_path) as life:
        http = CheckDefinition(http="http://127.0.0.1:1/", interval_s=1000.0)
        await life.driver.change(lambda state, now: state.register_check(Check("", "h", "h", HealthStatus.PASSING, definition=http), now))
        life.driver._on_check_result("h", critical("down"))
        await until(lambda: "down" in life.outputs)


async def test_the_log_has_each_turn_of_a_check_and_not_each_run(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO, "rostra.local")
    turns = [
        (HealthStatus.PASSING, "fine\nand more"),
        (HealthStatus.PASSING, "still fine"),
        (HealthStatus.CRITICAL, ""),
        (HealthStatus.CRITICAL, "worse"),
    ]
    async with living(tmp_path) as life:
        await life.driver.change(lambda state, now: state.register_service(WEB, [ttl("w", service_id="web")], now=now))
        for status, output in turns:
            await life.driver.update_ttl("w", status, output)
        await life.driver.change(lambda state, now: state.deregister_service("web", now))
    said = [record for record in caplog.records if record.message.startswith("check is now")]
    assert [(record.levelname, record.message, vars(record).get("output")) for record in said] == [
        ("INFO", "check is now passing", "fine"),
        ("WARNING", "check is now critical", None),
    ]
    assert {(vars(record)["check"], vars(record)["service"]) for record in said} == {("w", "web")}


async def test_ids_that_differ_only_in_case_are_named_in_the_log(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    async with living(tmp_path) as life:
        for service_id in ("Pay-1", "pay-1", "pay-1", "other"):
            service = Service(service_id, "pay")
            await life.driver.change(lambda state, now, service=service: state.register_service(service, now=now))
    said = [(vars(record)["service"], vars(record)["other"]) for record in caplog.records if "differ only in case" in record.message]
    assert said == [("pay-1", "Pay-1")]


@pytest.mark.ci
@pytest.mark.parametrize("reloads", [True, False])
async def test_a_registration_outlives_the_file_that_had_its_id(tmp_path: Path, reloads: bool) -> None:
    files = Definitions([(Service("web", "web", port=99), [ttl("w"), ttl("only in the file")])], [ttl("disk")])
    async with living(tmp_path, definitions=files) as life:
        await life.driver.change(lambda state, now: state.register_service(WEB, [ttl("w")], now=now))
        await life.driver.change(lambda state, now: state.register_check(ttl("disk"), now))
        if reloads:
            await life.driver.change(lambda state, now: state.define(Definitions(), now))
    async with living(tmp_path) as life:
        assert (life.driver.state.services(), list(life.statuses)) == ({"web": WEB}, ["disk", "only in the file", "w"])


@pytest.mark.ci
@pytest.mark.parametrize("reloads", [True, False])
@pytest.mark.parametrize(
    ("checks", "replaces", "later", "left"),
    [
        ([ttl("failing")], False, Definitions(), ({"web"}, ["failing"])),
        ([ttl("failing")], True, Definitions(), ({"web"}, [])),
        ([ttl("failing"), ttl("deleted")], False, Definitions([(WEB, [ttl("failing")])]), ({"web"}, ["failing"])),
        ([ttl("failing"), script("script")], False, Definitions(), (set(), [])),
    ],
)
async def test_a_registration_has_the_checks_of_its_definition_until_that_is_edited(tmp_path, reloads, checks, replaces, later, left):
    async with living(tmp_path, definitions=Definitions([(WEB, checks)])) as life:
        for _ in range(2):
            await life.driver.change(lambda state, now: state.register_service(WEB, replace_checks=replaces, now=now))
        if reloads:
            await life.driver.change(lambda state, now: state.define(later, now))
            assert (set(life.driver.state.services()), list(life.statuses)) == left
    async with living(tmp_path, definitions=later) as life:
        assert (set(life.driver.state.services()), list(life.statuses)) == left


async def test_the_agent_restarts_with_a_check_in_a_file_for_a_registered_service(tmp_path: Path) -> None:
    files = Definitions(checks=[ttl("added", service_id="web")])
    async with living(tmp_path) as life:
        await life.driver.change(lambda state, now: state.register_service(WEB, [ttl("w")], token="secret", now=now))
        await life.driver.change(lambda state, now: state.define(files, now))
    async with living(tmp_path, definitions=files) as life:
        assert (life.driver.state.token(WEB), list(life.statuses)) == ("secret", ["added", "w"])


@pytest.mark.ci
async def test_a_crash_does_not_bring_back_the_heartbeat_of_a_check_that_has_run_since(tmp_path: Path) -> None:
    failing = Check("", "c", "c", definition=CheckDefinition(tcp="no port", interval_s=100.0))
    async with living(tmp_path) as life:
        await life.driver.change(lambda state, now: state.register_check(ttl("c"), now))
        await life.driver.update_ttl("c", HealthStatus.PASSING, "well")
        await life.driver.change(lambda state, now: state.register_check(failing, now))
        life.driver._on_check_result("c", critical("refused"))
    async with living(tmp_path) as life:
        assert life.statuses == {"c": "critical"}


@pytest.mark.ci
@pytest.mark.parametrize("reloads", [True, False])
async def test_a_registration_outlives_its_file_once_the_script_is_deregistered(tmp_path, reloads):
    async with living(tmp_path, definitions=Definitions([(WEB, [ttl("w"), script("script")])])) as life:
        await life.driver.change(lambda state, now: state.register_service(WEB, now=now))
        await life.driver.change(lambda state, now: state.deregister_check("script", now))
        if reloads:
            await life.driver.change(lambda state, now: state.define(Definitions(), now))
    async with living(tmp_path) as life:
        assert (life.driver.state.services(), list(life.statuses)) == ({"web": WEB}, ["w"])


@pytest.mark.ci
@pytest.mark.parametrize("reloads", [True, False])
async def test_a_registration_outlives_its_file_while_another_one_has_its_script(tmp_path, reloads):
    other_file = Definitions(checks=[replace(script("script"), service_id="web")])
    async with living(tmp_path, definitions=Definitions([(WEB, [])], other_file.checks)) as life:
        await life.driver.change(lambda state, now: state.register_service(WEB, now=now))
        if reloads:
            await life.driver.change(lambda state, now: state.define(other_file, now))
    async with living(tmp_path, definitions=other_file) as life:
        assert (life.driver.state.services(), list(life.statuses)) == ({"web": WEB}, ["script"])
