"""Which file a backup destination stands for."""

import io
import os
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace

import pytest
from msgspec import UNSET

from rostra.common.backup.archive import ArchiveReader
from rostra.common.backup.destinations import Bucket, Directory
from rostra.common.backup.schedule import file_name
from rostra.common.backup.seal import new_key
from rostra.common.backup.sources import KEY_VARIABLE, BackupKeys, list_backups, open_backup, open_stored
from rostra.common.model.admission import ClusterSecrets
from rostra.errors import BadRequest

from .destination import FUTURE_S, RECIPIENT, START_S, A, B, C, PreparedDestination

OTHER = new_key()[1]


@pytest.fixture
def destination(tmp_path, monkeypatch):
    monkeypatch.delenv(KEY_VARIABLE, raising=False)
    return PreparedDestination(tmp_path)


@pytest.mark.ci
@pytest.mark.parametrize("name", ["after.snap.age", "after.snap-dc1.age", "after.tgz", "nightly-20200101T000000Z.snap"])
def test_the_newest_backup_counts_however_it_was_saved(destination, name):
    destination.save(A, 10, 0)
    by_hand = destination.save(A, 20, 60, name)
    os.utime(by_hand, (0, 0))
    copy = destination.save(A, 5, -60, "copied.snap")
    for other in ("notes", ".draft.snap"):
        (destination.path / other).write_text("no backup")
    assert destination.chosen() == (by_hand,)
    assert [each.source for each in list_backups(str(destination.path), str(destination.key))][::2] == [copy, by_hand]
    scheduled = destination.save(A, 21, 60, server="s0")
    assert destination.chosen() == (scheduled,)


def test_a_destination_without_backups_says_so(destination):
    (destination.path / "notes").write_text("no backup")
    destination.offered("no backups found")


@pytest.mark.parametrize("name", ["", "by-hand.snap"])
def test_a_cluster_that_has_begun_anew_does_not_hide_the_lost_one(destination, name):
    destination.save(A, 800, 0)
    lost, empty = destination.save(A, 900, 10, name), destination.save(B, 3, 20, name and "empty.snap")
    assert destination.offered("2 unrelated clusters") == [lost, empty]
    for each in (lost, empty):
        with open_stored(each, BackupKeys("")) as stored:
            assert stored.name == each


@pytest.mark.parametrize("first_key", [RECIPIENT, OTHER], ids=["same key", "lost key"])
def test_a_restored_cluster_continues_all_before_it(destination, first_key):
    destination.save(A, 900, 0, to=first_key)
    destination.save(B, 3, 10)
    second = destination.save(
        B, 9, 20, cluster_secrets=ClusterSecrets("ca", "key", (), "consul", ancestors=(A,))
    )  # as version 0.4 wrote it
    assert destination.chosen() == (second,)
    third = destination.save(C, 5, 30, ancestors=(A, B))
    assert destination.chosen() == (third,)


def test_a_copy_of_a_cluster_does_not_continue_it(destination):
    destination.save(A, 900, 0)
    drill, original = destination.save(B, 9, 10, ancestors=(A,)), destination.save(A, 901, 20)
    assert destination.offered("unrelated") == [drill, original]
    elsewhere = destination.save(C, 9, 30, datacenter="dc2", ancestors=(A, B))
    assert destination.offered("unrelated") == [drill, original, elsewhere]


@pytest.mark.parametrize("name", ["", "by-hand.snap"])
def test_an_older_file_is_not_taken_because_the_newest_cannot_be_read(destination, name):
    older = destination.save(A, 10, 0, server="s2", to="")
    newest = destination.save(A, 20, 60, name, to=OTHER)
    assert destination.offered(f"{newest} may be the newest.*sealed to another key") == [older]
    assert destination.offered("is encrypted: specify the key file", key="") == [older]
    Path(newest).write_bytes(b"")
    assert destination.offered("is empty") == [older]


@pytest.mark.parametrize("to", ["", RECIPIENT], ids=["plain", "sealed"])
def test_no_cut_makes_a_backup_something_else_whatever_its_name(destination, to):
    older, newest = destination.save(A, 10, 0, "monday.tgz"), Path(destination.save(A, 20, 60, "tuesday.tgz", to=to))
    whole = newest.read_bytes()
    for corrupt in (*(whole[:size] for size in (0, 1, 2, 10, 19, 100)), bytes(len(whole)), b"-----BEGIN AGE"):
        newest.write_bytes(corrupt)
        assert destination.offered(f"{newest} may be the newest") == [older]
        assert [(each.source, bool(each.problem)) for each in list_backups(str(destination.path), str(destination.key))][1] == (
            str(newest),
            True,
        )


def test_damage_behind_the_description_names_the_file_too(destination):
    newest, reader = Path(destination.save(A, 20, 60, "tuesday.tgz", to="")), ArchiveReader()
    newest.write_bytes(newest.read_bytes()[:-4])

    def read():
        with open_backup(str(destination.path)) as (_, parts):
            list(reader.feed(b"".join(parts)))
            reader.finish()

    with pytest.raises(BadRequest, match=f"{newest}: the snapshot is truncated"):
        read()


def test_a_link_to_a_disk_that_is_gone_may_be_the_newest(destination):
    older = destination.save(A, 10, 0)
    (destination.path / "tuesday").symlink_to(destination.path / "unmounted" / "tuesday")
    assert destination.offered("tuesday may be the newest.*no such file") == [older]


@pytest.mark.parametrize(("readable_s", "written_s"), [(0, 0), (FUTURE_S, 60)], ids=["same second", "wrong clock"])
def test_an_unreadable_file_is_passed_over_only_if_it_is_surely_older(destination, readable_s, written_s):
    readable, empty = destination.save(A, 10, readable_s), destination.path / "tuesday"
    empty.touch()
    os.utime(empty, (START_S + written_s,) * 2)
    assert destination.offered(f"{empty} may be the newest") == [readable]


@pytest.mark.ci  # needs botocore
@pytest.mark.parametrize("failing", [["tuesday.tgz"], ["monday.tgz", "tuesday.tgz"]])
def test_an_object_that_a_bucket_refuses_for_a_moment_stops_the_choice(destination, monkeypatch, failing):
    destination.save(A, 10, 0, "monday.tgz")
    destination.save(A, 20, 60, "tuesday.tgz")
    listed = [{"Key": each.name, "Size": each.stat().st_size, "LastModified": datetime.fromtimestamp(START_S + 61, UTC)}
              for each in destination.path.iterdir()]  # fmt: skip

    def get_object(**request):
        if "Range" in request and request["Key"] in failing:
            raise RuntimeError("SlowDown")
        return {"Body": io.BytesIO(data := (destination.path / request["Key"]).read_bytes()), "ContentLength": len(data)}

    pages = SimpleNamespace(paginate=lambda **request: [{"Contents": listed}])
    client = SimpleNamespace(get_object=get_object, get_paginator=lambda name: pages)
    monkeypatch.setattr(Bucket, "_connect", lambda bucket: vars(bucket).update(_client=client) or client)
    with (
        pytest.raises(BadRequest, match=r"s3://bkt/tuesday\.tgz may be the newest.*SlowDown"),
        open_backup("s3://bkt", str(destination.key)),
    ):
        pass
    assert [each.source for each in list_backups("s3://bkt", str(destination.key)) if each.problem] == [
        f"s3://bkt/{each}" for each in failing
    ]


def test_an_older_file_with_a_lost_key_is_not_in_the_way(destination):
    destination.save(A, 10, 0, server="former", to=OTHER)
    newest = destination.save(A, 20, 60, to="")
    assert destination.chosen() == (newest,)
    os.utime(unknown := destination.save(B, 10, 0, "old.snap", to=OTHER), (START_S, START_S))
    name, note = destination.chosen()
    assert (name, note.startswith(f"skipped {unknown}: it is not newer")) == (newest, True)
    assert destination.offered("is encrypted", key="") == [newest]


def test_a_cluster_begins_from_the_newest_file_with_its_secrets(destination):
    sealed, plain = destination.save(A, 10, 0), destination.save(A, 20, 60, "plain.snap", to="", cluster_secrets=UNSET)
    assert destination.chosen() == (plain,)
    name, note = destination.chosen(needs_secrets=True)
    assert (name, note.startswith(f"skipped {plain}: it is newer")) == (sealed, True)


def test_a_wrong_clock_or_a_log_that_went_back_decides_nothing(destination):
    ahead, right = destination.save(A, 10, FUTURE_S), destination.save(A, 20, 0)
    name, note = destination.chosen()
    assert (name, note.startswith(f"skipped {ahead}: its timestamp is in the future")) == (right, True)
    set_back = destination.save(A, 15, 60, server="s2")
    assert destination.offered("set back") == [right, set_back]


@pytest.mark.ci
def test_of_many_scheduled_files_only_the_last_of_each_server_is_opened(destination, monkeypatch):
    for hour in range(1, 1000):
        (destination.path / file_name(f"dc1-{A[:8]}-s{hour % 2}-", START_S - 3600 * hour, is_sealed=True)).touch()
    last = [destination.save(A, index, index, server=f"s{index}") for index in (0, 1)]
    opened, start_of = [], Directory.read_chunks
    monkeypatch.setattr(Directory, "read_chunks", lambda directory, file: opened.append(file) or start_of(directory, file))
    assert (destination.chosen(), len(list_backups(str(destination.path))), len(opened)) == ((last[1],), 1001, 2)


@pytest.mark.parametrize("has_manual", [False, True])
def test_the_file_before_a_corrupt_scheduled_backup_is_offered(destination, has_manual):
    if has_manual:
        destination.save(A, 5, -86400, "yesterday.snap")
    previous, newest = destination.save(A, 10, 0), destination.save(A, 20, 60)
    Path(newest).write_bytes(b"")
    assert destination.offered(f"{newest} may be the newest") == [previous]


@pytest.mark.parametrize(
    ("datacenter", "cluster", "server"),
    [
        ("prod-20240101", A, "s1"),
        ("prod-20240101-eu", A, "s1"),
        ("prod-20240101", A, "i-0123abcd"),
        ("dc1", A, "i-0123abcd"),
        ("dc1", f"20240101{A[8:]}", "s1"),
    ],
)
def test_a_date_in_the_datacenter_is_not_the_cluster_id(destination, datacenter, cluster, server):
    destination.save(cluster, 10, 0, datacenter=datacenter, server="retired", to=OTHER)
    newest = destination.save(cluster, 20, 60, datacenter=datacenter, server=server)
    assert destination.chosen() == (newest,)
    assert {each.cluster for each in list_backups(str(destination.path))} == {cluster[:8]}


def test_encrypted_backups_without_a_key_give_a_short_error(destination):
    destination.save(A, 10, 0)
    destination.save(A, 20, 60, server="s2")
    with pytest.raises(BadRequest, match=r"^The newest backup in \S+ is encrypted: specify the key file"):
        destination.chosen(key="")
