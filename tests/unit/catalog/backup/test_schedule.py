"""Scheduled backups into a directory."""

import asyncio
import os
import threading
from pathlib import Path

import pytest
from msgspec.structs import replace
from prometheus_client import REGISTRY

from rostra.catalog.backup import schedule
from rostra.catalog.backup.retention import DAY_S, files_to_delete, newest_first
from rostra.catalog.backup.sealing import choose_sealing
from rostra.common.backup.destinations import StoredFile
from rostra.common.backup.reader import SnapshotReader
from rostra.common.backup.schedule import BackupReport, report_in
from rostra.common.backup.seal import new_key, private_keys, unseal
from rostra.common.model.admission import ClusterSecrets
from rostra.errors import NoLeader

from .scheduled import HOUR, KEY, RECIPIENT, Server, damage, restored

pytestmark = pytest.mark.ci

CLUSTER_SECRETS = ClusterSecrets("authority", "its key", (), "consul")


@pytest.fixture
def server(in_process_world, tmp_path):
    return Server(in_process_world, tmp_path)


def shown_time():
    return REGISTRY.get_sample_value("rostra_backup_last_success_timestamp_seconds", {"destination": "folder"})


async def test_the_schedule_goes_on_after_restarts_and_keeps_the_newest(server):
    (first,) = await server.after(0)
    list(SnapshotReader().read([(server.directory / first).read_bytes()]))
    assert (server.directory / first).stat().st_mode & 0o777 == 0o600
    server.restart()
    assert await server.after(HOUR - 1) == [first]
    assert server.schedule.report.last_s == shown_time() == server.now - HOUR + 1
    _, second = await server.after(1)
    server.restart()
    older, third = await server.after(100 * HOUR)
    assert older == second
    server.restart(keep=1)
    assert await server.after(1) == [third]


async def test_only_own_files_of_this_cluster_are_deleted(server):
    (own,) = await server.after(0)
    others = {f"{own}.kept", own.replace("Z.snap", ".snap"), own.replace("-2027", "-2-2026"), "friday.snap"}
    for name in others:
        (server.directory / name).touch()
    server.parts.driver.cluster_id = "another"
    for _ in range(3):
        await server.after(HOUR)
    server.parts = replace(server.parts, identity=replace(server.parts.identity, name="../other"))
    server.restart(keep=1)
    assert len(set(await server.after(HOUR)) - others - {own, "dc1-another-began-empty.txt"}) == 3
    assert others | {own} <= set(await server.after(HOUR))


async def test_a_clock_that_went_back_makes_no_gap(server):
    server.restart(keep=1)
    (first,) = await server.after(0)
    (second,) = await server.after(-100 * HOUR)
    assert second < first


def fill_the_disk(patch, server):
    patch.setattr(os, "fstatvfs", lambda _: os.statvfs_result((1, 1, 10**10, 0, 10**9, 0, 0, 0, 0, 255)))


def lose_the_leader(patch, server):
    async def refuse(*_):
        raise NoLeader

    patch.setattr(server.parts.reads, "wait_until_fresh", refuse)


@pytest.mark.parametrize("seal_to", ["", RECIPIENT], ids=["plain", "sealed"])
@pytest.mark.parametrize("fault", [damage, fill_the_disk, lose_the_leader])
async def test_a_failure_is_reported_and_costs_no_older_backup(server, fault, seal_to, caplog):
    server.parts = replace(server.parts, seal_to=seal_to)
    server.restart(keep=1)
    before = await server.after(0)
    with pytest.MonkeyPatch.context() as patch:
        fault(patch, server)
        assert await server.after(HOUR) == before
    assert server.schedule.report == BackupReport(HOUR, server.now - HOUR, is_failing=True, mark="", sealed_to=seal_to)
    assert "scheduled backup failed" in caplog.text
    assert await server.after(5) > before
    assert server.schedule.report == BackupReport(HOUR, server.now, mark="", sealed_to=seal_to)


@pytest.mark.parametrize("step", [1, 2], ids=["encryption", "verification"])
async def test_a_cancelled_backup_leaves_no_thread_and_no_file(server, step, monkeypatch):
    monkeypatch.setattr(schedule, "WRITE_BYTES", 16)
    server.parts = replace(server.parts, seal_to=RECIPIENT)
    server.restart()
    before, started = set(threading.enumerate()), set()
    attempt = asyncio.create_task(server.schedule.attempt())
    while len(started) < step:
        assert not attempt.done()
        await asyncio.sleep(0)
        started |= {each for each in set(threading.enumerate()) - before if each.name == "pipe"}
    attempt.cancel()
    await asyncio.wait([attempt])
    for thread in started:
        thread.join(60)
        assert not thread.is_alive()
    assert (attempt.cancelled(), os.listdir(server.directory)) == (True, [])


async def test_a_sealed_backup_has_the_secrets_and_replaces_a_plain_one(server):
    server.restart(keep=1)
    await server.after(0)
    server.parts = replace(server.parts, cluster_secrets=lambda: replace(CLUSTER_SECRETS, seal_to=RECIPIENT))
    server.restart(keep=1)
    (name,) = await server.after(HOUR)
    reader = SnapshotReader()
    list(reader.read(unseal([(server.directory / name).read_bytes()], private_keys(KEY))))
    assert name.endswith("Z.snap.age")
    assert reader.meta.cluster_secrets == server.parts.cluster_secrets()


@pytest.mark.parametrize(
    ("own", "of_cluster", "used"), [("", "", ""), ("", "a", "a"), ("b", "", "b"), ("b", "a", "b"), ("off", "a", ""), ("off", "", "")]
)
async def test_a_server_that_seals_gives_its_secrets_to_no_plain_file(server, own, of_cluster, used):
    parts = replace(server.parts, seal_to=own, cluster_secrets=lambda: replace(CLUSTER_SECRETS, seal_to=of_cluster))
    assert choose_sealing(parts, may_seal=True) == (used, replace(CLUSTER_SECRETS, seal_to=used))
    assert choose_sealing(parts, may_seal=False) == ("", None if used else CLUSTER_SECRETS)


async def test_a_new_setting_makes_a_backup_at_once(server):
    await server.after(0)
    for text, seal_to in (new_key(), (KEY, RECIPIENT), ("", "off")):
        server.parts = replace(server.parts, seal_to=seal_to)
        server.restart()
        parts = [(server.directory / (await server.after(0))[-1]).read_bytes()]
        list(SnapshotReader().read(unseal(parts, private_keys(text)) if text else parts))
        assert server.schedule.report.sealed_to == (seal_to if text else "")


async def test_a_restore_makes_a_backup_at_once(server, in_process_world):
    (first,) = await server.after(0)
    await restored(in_process_world, (server.directory / first).read_bytes())
    assert len(await server.after(1)) == 2
    assert not server.schedule.is_due()


@pytest.mark.parametrize("refused", ["delete", "files"])
async def test_what_cannot_be_cleaned_up_stops_no_backup(server, refused, caplog):
    (locked,) = await server.after(0)
    destination = server.schedule._destination
    real = getattr(destination, refused)

    def refuse(name):
        if locked.startswith(name):
            raise PermissionError("locked")
        return real(name)

    setattr(destination, refused, refuse)
    for _ in range(4):
        names = await server.after(HOUR)
    assert (names[0], len(names)) == (locked, 3 if refused == "delete" else 5)
    assert server.schedule.report == BackupReport(HOUR, server.now, cannot_delete=True, mark="")
    assert "old backups cannot be deleted" in caplog.text
    setattr(destination, refused, real)
    assert len(await server.after(HOUR)) == 2
    assert server.schedule.report == BackupReport(HOUR, server.now, mark="")


async def test_a_lower_keep_frees_room_while_backups_fail(server, monkeypatch):
    await server.after(0)
    _, second = await server.after(HOUR)
    damage(monkeypatch, server)
    server.restart(keep=1)
    assert await server.after(HOUR) == [second]


def disk_with_room(patch, server, room: int) -> None:
    """The files in the directory may have so many bytes together."""

    def status(_):
        free = room - sum(each.stat().st_size for each in server.directory.iterdir())
        return os.statvfs_result((1, 1, 10**9, 0, free, 0, 0, 0, 0, 255))

    patch.setattr(os, "fstatvfs", status)


async def test_the_oldest_make_room_unless_that_would_not_help(server, monkeypatch):
    server.restart(keep=24)
    for _ in range(4):
        before = await server.after(HOUR)
    size = (server.directory / before[0]).stat().st_size
    disk_with_room(monkeypatch, server, 300_000_000 + int(2.5 * size))  # a new backup needs its size twice
    assert await server.after(HOUR) == before
    assert server.schedule.report.is_failing
    disk_with_room(monkeypatch, server, 300_000_000 + int(4.5 * size))
    assert (await server.after(5))[:-1] == before[2:]
    assert server.schedule.report == BackupReport(HOUR, server.now, mark="")


@pytest.mark.parametrize("is_elsewhere", [False, True])
async def test_room_is_left_only_on_the_disk_of_the_log(server, monkeypatch, is_elsewhere):
    server.restart(data_dir=Path("/proc") if is_elsewhere else server.directory.parent)
    disk_with_room(monkeypatch, server, 1_000_000)
    assert len(await server.after(0)) == is_elsewhere


def kept_after(times, files=()):
    for now in times:
        files = newest_first([*files, StoredFile(str(now), 1, now)], now)
        files = [each for each in files if each not in files_to_delete(files, 24, 7, HOUR)]
    return files


MONTH = range(1000 * DAY_S, 1030 * DAY_S - 12 * HOUR, HOUR)


def test_the_last_of_each_day_stays_beside_the_newest():
    assert [each.time_s for each in kept_after(MONTH)] == [*MONTH[:-25:-1], *(day * DAY_S - HOUR for day in range(1028, 1022, -1))]


def test_an_extra_backup_outlasts_the_next_ones():
    extra = MONTH[-1] + 60
    kept = [each.time_s for each in kept_after([*MONTH, extra, extra + 60, extra + 120])]
    assert {extra, *MONTH[-24:]} <= set(kept)


def test_extra_backups_take_at_most_as_much_space_as_the_hourly_ones():
    assert len(kept_after([*MONTH, *range(MONTH[-1] + 1, MONTH[-1] + 200)])) <= 2 * 24 + 7


@pytest.mark.parametrize("jump", [-900 * DAY_S, 9000 * DAY_S])
def test_two_days_with_a_wrong_clock_cost_no_more_daily_ones_than_two_days(jump):
    wrong = range(1030 * DAY_S + jump, 1032 * DAY_S + jump, HOUR)
    files = kept_after([*MONTH, *wrong, 1032 * DAY_S])
    assert files[0].time_s == 1032 * DAY_S
    assert {each.time_s // DAY_S for each in files} >= set(range(1025, 1030))
    assert len(files) <= 24 + 7


async def test_no_backup_has_no_time(server, monkeypatch):
    damage(monkeypatch, server)
    assert await server.after(0) == []
    assert (server.schedule.report.last_s, shown_time()) == (None, None)


@pytest.mark.parametrize(
    "report",
    [
        BackupReport(1),
        BackupReport(HOUR, 1_800_000_000, is_failing=True),
        BackupReport(1, 2, cannot_delete=True, mark="ab", sealed_to=RECIPIENT),
    ],
)
def test_the_tag_has_the_report(report):
    assert report_in({"backup": report.tag_value}) == report
    assert report_in({"backup": "9" * 400 + report.tag_value}) is None
