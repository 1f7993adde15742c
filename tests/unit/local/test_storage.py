"""What was registered is there after a restart, whole or as it was before."""

import os
import resource
import stat
from collections.abc import Iterator, Mapping
from pathlib import Path

import lmdb
import pytest

from rostra.common.lmdb_check import extent_of
from rostra.common.model.catalog import Check, CheckDefinition, HealthStatus, Service, ServiceAddress, Weights
from rostra.common.model.proto import service_from_proto
from rostra.common.model.topics import node_check_key, node_service_key
from rostra.errors import RostraError
from rostra.local.records import Registered
from rostra.local.storage import LocalStore
from rostra.v1 import catalog_pb2
from tests.support.sizes import sized

pytestmark = pytest.mark.ci

WEB = Registered(
    Service(
        "web",
        "web",
        tags=("a", "b"),
        port=80,
        meta={"k": "v"},
        tagged_addresses={"lan": ServiceAddress("10.0.0.1", 81)},
        weights=Weights(3, 2),
    ),
    "s3cret",
)
CHECK = Registered(
    Check("n1", "service:web", "alive", HealthStatus.PASSING, service_id="web", definition=CheckDefinition(ttl_s=1.5), type="ttl")
)
RECORDS: Mapping[str, Registered] = {node_service_key("web"): WEB, node_check_key("service:web"): CHECK}


@pytest.fixture
def store(tmp_path: Path) -> Iterator[LocalStore]:
    store = LocalStore(tmp_path / "local")
    assert store.open() == {}
    yield store
    store.close()


def again(tmp_path: Path) -> dict[str, Registered]:
    """What another process would find."""
    store = LocalStore(tmp_path / "local")
    try:
        return store.open()
    finally:
        store.close()


def test_what_is_written_is_found_again(store: LocalStore, tmp_path: Path) -> None:
    store.write(RECORDS)
    store.close()
    assert again(tmp_path) == RECORDS


def test_what_is_removed_is_gone_and_the_rest_stays(store: LocalStore, tmp_path: Path) -> None:
    store.write(RECORDS)
    store.write({node_check_key("service:web"): None, node_check_key("never there"): None})
    store.close()
    assert again(tmp_path) == {node_service_key("web"): WEB}


def test_a_version_without_access_control_reads_the_record_and_passes_over_the_token(store: LocalStore, tmp_path: Path) -> None:
    store.write(RECORDS)
    store.close()
    with (
        lmdb.open(str(tmp_path / "local" / "registrations.mdb"), subdir=False) as environment,
        environment.begin() as transaction,
    ):
        (value,) = [value for key, value in transaction.cursor() if key.startswith(b"service")]
    assert service_from_proto(catalog_pb2.Service.FromString(value)) == WEB.entry


def test_no_secret_is_shown() -> None:
    assert "s3cret" not in repr(WEB)


def test_an_id_may_be_longer_than_a_key_of_the_database(store: LocalStore, tmp_path: Path) -> None:
    long = Registered(Service("x" * 5000, "long"))
    store.write({node_service_key(long.entry.id): long})
    store.close()
    assert again(tmp_path) == {node_service_key(long.entry.id): long}


def test_the_file_is_for_its_owner_only(store: LocalStore, tmp_path: Path) -> None:
    assert stat.S_IMODE((tmp_path / "local" / "registrations.mdb").stat().st_mode) == 0o600


def test_without_a_directory_nothing_is_kept() -> None:
    store = LocalStore(None)
    assert (store.is_persistent, store.open()) == (False, {})
    store.write(RECORDS)


def test_a_disk_that_is_full_refuses_the_change_and_takes_the_next_one_when_there_is_room(store: LocalStore, tmp_path: Path) -> None:
    store.write({node_service_key("web"): WEB})
    soft, hard = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, ((tmp_path / "local" / "registrations.mdb").stat().st_size, hard))
    try:
        large = Registered(Service("large", "large", meta={"k": "v" * 300_000}))
        with pytest.raises(RostraError, match=r"nothing was changed.*registrations\.mdb.*File too large"):
            store.write({node_service_key("large"): large, node_service_key("web"): None})
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, (soft, hard))
    store.write({node_check_key("service:web"): CHECK})
    store.close()
    assert again(tmp_path) == RECORDS


def test_room_is_asked_for_before_anything_is_written(store: LocalStore, monkeypatch: pytest.MonkeyPatch) -> None:
    real = os.statvfs("/")
    full = os.statvfs_result([*tuple(real)[:3], 1, 1, *tuple(real)[5:10]])
    monkeypatch.setattr(os, "statvfs", lambda _: full)
    with pytest.raises(RostraError, match="No space left on device"):
        store.write(RECORDS)
    monkeypatch.undo()
    store.write(RECORDS)


def test_a_file_that_cannot_be_read_is_named(tmp_path: Path) -> None:
    (tmp_path / "local").mkdir()
    (tmp_path / "local" / "registrations.mdb").write_bytes(b"this is no database" * 1000)
    with pytest.raises(RostraError, match=r"registrations\.mdb"):
        LocalStore(tmp_path / "local").open()


@pytest.mark.parametrize(("key", "value"), [(b"version", b"2"), (b"service\0" + b"x" * 32, b"\xff\xff"), (b"token\0x", b"")])
def test_records_of_another_version_are_refused_and_named(tmp_path: Path, key: bytes, value: bytes) -> None:
    again(tmp_path)
    with (
        lmdb.open(str(tmp_path / "local" / "registrations.mdb"), subdir=False) as environment,
        environment.begin(write=True) as transaction,
    ):
        transaction.put(key, value)
    with pytest.raises(RostraError, match=r"registrations\.mdb"):
        again(tmp_path)


def test_a_file_of_zeros_names_the_way_out_and_the_loss(tmp_path: Path) -> None:
    file = tmp_path / "registrations.mdb"
    file.write_bytes(bytes(32768))
    store = LocalStore(tmp_path)
    with pytest.raises(RostraError, match=r"Delete it.*loses the services"):
        store.open()
    file.unlink()
    assert store.open() == {}
    store.close()


def test_a_file_that_is_cut_anywhere_is_refused_or_loses_nothing(store: LocalStore, tmp_path: Path) -> None:
    records = {node_service_key(name): Registered(Service(name, name, meta={"k": "v" * 5000})) for name in "abc"}
    for key, record in records.items():
        store.write({key: record})
    store.close()
    file = tmp_path / "local" / "registrations.mdb"
    content, refusals = file.read_bytes(), []
    for size in (0, 100, *range(4096, len(content), sized(3 * 4096, full=2048)), len(content) - 4096, len(content) - 100):
        file.write_bytes(content[:size])
        try:
            assert store.open() == records
            store.write(RECORDS)
        except RostraError as error:
            refusals.append(str(error))
        store.close()
    assert all(each.startswith((f"{file}: ", f"cannot read {file}: ")) and "Delete it" in each for each in refusals)
    assert any("SIGBUS" in each for each in refusals)


def test_a_sound_file_may_be_shorter_than_its_head_says(tmp_path: Path) -> None:
    """LMDB never writes pages that a transaction took and gave back."""
    store, file = LocalStore(tmp_path / "local"), tmp_path / "local" / "registrations.mdb"
    store.open()
    store.write(RECORDS)
    store.close()
    with lmdb.open(str(file), subdir=False) as environment:
        for _ in range(4):  # LMDB gives pages back only when it has a list of free ones
            with environment.begin(write=True) as transaction:
                transaction.put(b"version", b"1")
        with environment.begin(write=True) as transaction:
            transaction.put(b"large", bytes(100_000))
            transaction.delete(b"large")
    assert extent_of(file).size < extent_of(file).declared_size
    assert again(tmp_path) == RECORDS


@pytest.mark.parametrize("content", [b"", bytes(8192)], ids=["empty", "zeros"])
def test_a_crash_while_the_file_is_created_is_no_damage(tmp_path: Path, content: bytes) -> None:
    (tmp_path / "local").mkdir()
    (tmp_path / "local" / "registrations.mdb.new").write_bytes(content)
    assert again(tmp_path) == {}


def test_a_file_without_a_first_write_is_no_damage(tmp_path: Path) -> None:
    (tmp_path / "local").mkdir()
    lmdb.open(str(tmp_path / "local" / "registrations.mdb"), subdir=False).close()
    assert again(tmp_path) == {}
