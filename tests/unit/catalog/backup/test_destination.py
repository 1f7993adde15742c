"""What a server concludes from the destination of its backups: a lost cluster, and files that are gone."""

import asyncio
import os
import shutil
import threading

import pytest

from rostra.catalog.backup import schedule
from rostra.catalog.backup.destinations import DirectoryDestination, is_gone
from rostra.catalog.backup.lost_cluster import Ancestry, lost_backup
from rostra.common.backup.destinations import StoredFile
from rostra.common.backup.schedule import OUTDATED
from rostra.common.model.cluster_ids import as_renamed
from rostra.common.telemetry import troubles

from .scheduled import HOUR, Server, restored

OLD, LOST, EMPTY, NEW = (letter * 8 for letter in "abcd")


@pytest.fixture
def server(in_process_world, tmp_path):
    return Server(in_process_world, tmp_path)


def backup(cluster, day, datacenter="dc1"):
    return f"{datacenter}-{cluster}-s1-202601{day:02}T000000Z.snap.age"


def note(cluster):
    return f"dc1-{cluster}-began-empty.txt"


def lost_cluster_details():
    return "".join(each.details for each in troubles.active() if each.kind == "lost_cluster")


def restart(server, **more):
    troubles.forget_all()
    server.restart(**more)


async def lose(server):
    """Returns the last backup of the lost cluster."""
    (lost,) = await server.after(0)
    server.parts.driver.cluster_id = NEW
    restart(server, keep=1)
    return lost


def refuse(*_):
    raise PermissionError("refused")


@pytest.mark.parametrize(
    ("names", "past", "expected"),
    [
        ([backup(NEW, 3), "friday.snap", backup(LOST, 2) + ".kept"], Ancestry(), None),
        ([backup(LOST, 2, "dc2"), backup(LOST, 2, "dc1-east")], Ancestry(), None),
        ([backup(OLD, 1), backup(LOST, 2), backup(LOST, 3), backup(NEW, 4)], Ancestry(), backup(LOST, 3)),
        ([backup(OLD, 1), backup(LOST, 2)], Ancestry([f"{LOST}-0000"]), None),
        ([backup(OLD, 1), backup(LOST, 2)], Ancestry([OLD]), None),
        ([backup(OLD, 1), backup(LOST, 2)], Ancestry(in_secrets=[f"{LOST}-0000"]), None),
        ([backup(OLD, 1), backup(LOST, 2)], Ancestry(in_secrets=[OLD]), backup(LOST, 2)),
        ([backup(LOST, 2), backup(EMPTY, 3), note(EMPTY)], Ancestry(), backup(LOST, 2)),
        ([backup(LOST, 2), backup(EMPTY, 3), note(EMPTY)], Ancestry([EMPTY]), backup(LOST, 2)),
        ([backup(EMPTY, 3), note(EMPTY)], Ancestry(), backup(EMPTY, 3)),
        ([backup(EMPTY, 3), note(EMPTY)], Ancestry([EMPTY]), None),
    ],
)
def test_which_backup_waits_for_its_restore(names, past, expected):
    found = lost_backup([StoredFile(name, 1, 0) for name in names], "dc1", f"{NEW}-0000", past, 2e9)
    assert (found and found.name) == expected


def test_a_log_that_was_only_renamed_has_not_begun_empty():
    files, cluster = [StoredFile(backup(LOST, 2), 1, 0)], f"{NEW}-0000-4000-8000-000000000001"
    assert lost_backup(files, "dc1", cluster, Ancestry(), 2e9) is not None
    assert lost_backup(files, "dc1", as_renamed(cluster), Ancestry(), 2e9) is None


async def test_the_trouble_outlasts_backups_and_restarts_and_ends_with_the_restore(server, in_process_world):
    lost = await lose(server)
    for _ in range(4):
        files = await server.after(24 * HOUR)
        assert lost in lost_cluster_details()
        assert {lost, note(NEW)} < set(files)
        restart(server, keep=1)
    await restored(in_process_world, (server.directory / lost).read_bytes())
    assert note(NEW) not in await server.after(1)
    assert not lost_cluster_details()


async def test_deleting_the_note_says_for_good_that_the_new_cluster_is_meant(server):
    await lose(server)
    await server.after(1)
    (server.directory / note(NEW)).unlink()
    await server.schedule.poll()
    assert not lost_cluster_details()
    restart(server)
    assert note(NEW) not in await server.after(HOUR)
    assert not lost_cluster_details()


async def test_a_cluster_that_shares_its_destination_already_stays_healthy(server):
    await server.after(0)
    (server.directory / backup(OLD, 1)).touch()
    restart(server)
    assert len(await server.after(1)) == 2
    assert not lost_cluster_details()


@pytest.mark.parametrize("method", ["files", "put"])
async def test_a_destination_that_fails_at_first_hides_no_lost_cluster(server, monkeypatch, method):
    lost = await lose(server)
    with monkeypatch.context() as patch:
        patch.setattr(DirectoryDestination, method, refuse)
        assert len(await server.after(1)) == 2
    await server.schedule.poll()
    assert lost in lost_cluster_details()
    assert (server.directory / note(NEW)).exists()


async def test_a_destination_that_is_mounted_late_shows_the_lost_cluster(server):
    (own,) = await server.after(0)
    await server.schedule.poll()
    (server.directory / own).rename(server.directory / backup(LOST, 1))
    await server.schedule.poll()
    assert backup(LOST, 1) in lost_cluster_details()


@pytest.mark.ci
@pytest.mark.parametrize("harm", [lambda file: shutil.rmtree(file.parent), os.unlink, lambda file: os.truncate(file, 10)])
@pytest.mark.parametrize("restarts", [False, True])
async def test_a_newest_backup_that_is_gone_is_saved_again(server, harm, restarts):
    await server.after(0)
    _, newest = await server.after(HOUR)
    if restarts:
        restart(server)
        await server.after(1)
    await server.schedule.poll()
    assert not server.schedule.is_due()
    harm(server.directory / newest)
    await server.schedule.poll()
    assert server.schedule.report.mark == OUTDATED
    assert (await server.after(1))[-1] > newest
    assert (server.schedule.report.mark, server.schedule.report.last_s) == ("", server.now)


async def test_nothing_is_saved_beneath_a_file_system_that_was_unmounted(server, monkeypatch, tmp_path):
    mounted = {str(server.directory.resolve())}
    monkeypatch.setattr(os.path, "ismount", lambda path: str(path) in mounted | {"/"})
    await server.after(0)
    server.directory.rename(tmp_path / "away")
    server.directory.mkdir()
    point = mounted.pop()
    await server.schedule.poll()
    assert await server.after(1) == []
    assert (server.schedule.report.is_failing, server.schedule.report.last_s) == (True, None)
    (tmp_path / "away").replace(server.directory)
    mounted.add(point)
    await server.after(1)
    assert (server.schedule.report.is_failing, server.schedule.report.last_s) == (False, server.now)


async def test_a_server_without_the_permission_to_list_saves_only_once_more(server, monkeypatch):
    await server.after(0)
    monkeypatch.setattr(DirectoryDestination, "files", refuse)
    for _ in range(3):
        await server.schedule.poll()
        assert len(await server.after(1)) == 2


@pytest.mark.ci
async def test_a_destination_that_hangs_is_failing(server, monkeypatch):
    await server.after(0)
    responses = threading.Event()
    shown, show = asyncio.Event(), server.schedule._set_report
    monkeypatch.setattr(server.schedule, "_set_report", lambda report: (show(report), shown.set()))
    monkeypatch.setattr(schedule, "POLL_TIMEOUT_S", 0)
    monkeypatch.setattr(DirectoryDestination, "files", lambda *_: responses.wait() and [])
    polling = asyncio.create_task(server.schedule.poll())
    try:
        async with asyncio.timeout(60):
            await shown.wait()
        assert server.schedule.report.is_failing
    finally:
        responses.set()
        await polling


@pytest.mark.ci  # needs botocore
def test_only_a_missing_bucket_proves_that_the_objects_are_gone():
    from botocore.exceptions import ClientError

    codes = ("NoSuchBucket", "AccessDenied", "SlowDown")
    assert [is_gone(ClientError({"Error": {"Code": code}}, "ListObjectsV2")) for code in codes] == [True, False, False]
