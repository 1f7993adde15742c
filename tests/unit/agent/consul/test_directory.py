"""A data directory that Consul 1.8.7 wrote is taken over and given back."""

import json
import os
import shutil
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from rostra.agent.consul import files
from rostra.agent.consul.give_back import give_back
from rostra.agent.consul.registrations import Registrations
from rostra.agent.consul.take_over import RECEIPT, take_over
from rostra.agent.directory import DataDirectory
from rostra.common.files.shared_directory import SUBDIRECTORY, own_directory
from rostra.common.model.catalog import Check, CheckDefinition, HealthStatus, Service, Weights
from rostra.common.model.topics import node_check_key, node_service_key
from rostra.config import load
from rostra.errors import RostraError
from rostra.gossip.storage import PoolStorage
from rostra.local.records import Registered
from rostra.local.storage import LocalStore
from rostra.local.ttl_states import TtlStates
from tests.support.damage import DAMAGES

WRITTEN_AT = 1798250890
NODE_ID = "c6453224-16c3-8c74-1de1-3c605c2f2df7"


@pytest.fixture
def directory(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(os, "fsync", lambda descriptor: None)
    return shutil.copytree(Path(__file__).with_name("written_by_1_8_7"), tmp_path_factory.mktemp("c") / "data")


def start(directory: Path, *flags: str) -> None:
    take_over(load([f"-data-dir={directory}", "-bind=127.0.0.1", *flags], {}).settings)


def stored(directory: Path, changes: dict[str, Registered | None] | None = None) -> dict[str, Any]:
    with closing(LocalStore(directory / SUBDIRECTORY / "local")) as store:
        records = store.open()
        store.write(changes or {})
    return {key.partition("\0")[2]: record for key, record in records.items()}


def consuls_files(directory: Path) -> dict[Path, bytes]:
    return {
        path: path.read_bytes() for path in directory.rglob("*") if path.is_file() and SUBDIRECTORY not in str(path.relative_to(directory))
    }


def edit(directory: Path, part: str, entry_id: str, change: Callable[[Any], object]) -> None:
    path = directory / part / files.file_name(entry_id)
    content = json.loads(path.read_text())
    change(content)
    path.write_text(json.dumps(content))


@pytest.mark.ci
def test_everything_is_taken_and_consuls_files_stay(directory: Path) -> None:
    before = consuls_files(directory)
    start(directory)
    own, records = directory / SUBDIRECTORY, stored(directory)
    assert consuls_files(directory) == before
    assert DataDirectory(own, ()).node_id() == NODE_ID
    assert json.loads((own / "acl-tokens.json").read_text()) == {"agent": "root"}
    assert [len(PoolStorage(own / "gossip", pool).load_keys()) for pool in ("lan", "wan")] == [2, 2]
    assert PoolStorage(own / "gossip", "lan").load_peers().addresses == ("127.48.0.1:8301",)
    assert (len(records), {record.token for record in records.values()}) == (15, {"root"})
    web = records["web-1"].entry
    assert (web.name, web.port, web.meta, web.weights, web.tagged_addresses["wan"].port) == ("web", 80, {"k": "v"}, Weights(3, 2), 3)
    assert records["service:web-1:2"].entry.definition == CheckDefinition(
        http="http://127.48.0.1:8500/v1/status/leader", method="GET", header={"A": ("b",)}, body="x", interval_s=1, timeout_s=3,
        tls_skip_verify=True, success_before_passing=2, output_max_size=100,
    )  # fmt: skip
    assert (records["_node_maintenance"].entry.type, records["_node_maintenance"].entry.notes) == ("maintenance", "nodewhy")
    heartbeats = {name: (status, output) for name, status, output, _ in TtlStates(own / "local" / "ttl").load(WRITTEN_AT + 1000)}
    assert heartbeats["service:web-1:1"] == (HealthStatus.PASSING, "hi")
    assert heartbeats["filed-ttl"] == (HealthStatus.WARNING, "")
    assert "node ttl" not in heartbeats
    assert all(path.stat().st_mode & 0o077 == 0 for path in own.rglob("*"))


@pytest.mark.ci
def test_a_service_that_is_deregistered_later_stays_away(directory: Path) -> None:
    start(directory)
    stored(directory, {node_service_key("plain"): None})
    start(directory)
    assert "plain" not in stored(directory)


@pytest.mark.ci
@pytest.mark.parametrize("renames", range(0, 12, 3))
def test_after_a_crash_the_takeover_begins_again(directory: Path, monkeypatch: pytest.MonkeyPatch, renames: int) -> None:
    left, rename = iter(range(renames)), os.replace

    def crashing(old: Path, new: Path) -> None:
        if next(left, None) is None:
            raise KeyboardInterrupt
        rename(old, new)

    with monkeypatch.context() as patched, pytest.raises(KeyboardInterrupt):  # noqa: PT012
        patched.setattr(os, "replace", crashing)
        start(directory)
    assert not (directory / SUBDIRECTORY).exists()
    start(directory)
    assert len(stored(directory)) == 15


def test_what_cannot_be_taken_is_named_without_its_token(directory: Path, caplog: pytest.LogCaptureFixture) -> None:
    edit(directory, files.CHECKS, "service:web-1:3", lambda content: content.update(ChkType={"Interval": 10**9, "Future": "x"}))
    edit(directory, files.SERVICES, "sc", lambda content: content["Service"].update(Port="80"))
    (directory / files.SERVICES / "torn").write_text('{"Token":"root","Serv')
    (directory / files.SERVICES / "unfinished.tmp").write_text("")
    start(directory)
    reasons = [vars(record)["reason"] for record in caplog.records if record.message == "skipped a Consul registration"]
    assert "service 'web-1': one of its checks cannot be imported, so it could wrongly appear healthy" in reasons
    assert {"cannot read field Port", "the file is corrupt, or has an unknown format"} < set(reasons)
    assert (len(reasons), "root" in str(reasons)) == (9, False)
    assert not [name for name in stored(directory) if "web" in name]
    give_back(directory)
    assert (directory / files.SERVICES / files.file_name("web-1")).exists()


def test_nothing_is_taken_or_given_back_while_consul_runs(directory: Path) -> None:
    with (directory / "serf" / "local.snapshot").open("a"), pytest.raises(RostraError, match="a Consul agent is running on"):
        start(directory)
    start(directory)
    with (directory / "serf" / "local.snapshot").open("a"), pytest.raises(RostraError, match="a Consul agent is running on"):
        give_back(directory)


def test_a_server_does_not_begin_an_empty_catalog_by_accident(directory: Path) -> None:
    (directory / "raft").mkdir()
    with pytest.raises(RostraError, match="would start a cluster without keys"):
        start(directory, "-server", "-bootstrap-expect=3")
    start(directory, "-server", "-retry-join=127.0.0.2")
    start(directory, "-server", "-bootstrap-expect=1", "-hcl=raft_first_index=1000000000")


def test_after_consul_has_run_again_the_operator_decides(directory: Path) -> None:
    start(directory)
    with (directory / "serf" / "local.snapshot").open("a") as journal:
        journal.write("alive: n1 127.48.0.1:8301\n")
    for act in (start, give_back):
        with pytest.raises(RostraError, match="Consul has run on"):
            act(directory)
    shutil.rmtree(directory / "serf")
    assert own_directory(str(directory)) == str(directory / SUBDIRECTORY)


@pytest.mark.parametrize("how", DAMAGES)
def test_a_corrupt_receipt_is_named_and_the_operator_decides(directory: Path, how: str) -> None:
    start(directory)
    receipt = directory / SUBDIRECTORY / RECEIPT
    receipt.write_bytes(DAMAGES[how](receipt.read_bytes()))
    with pytest.raises(RostraError, match=f"{receipt} is corrupt.*To continue with rostra's data, remove"):
        start(directory)


def test_a_directory_that_the_released_version_shared_with_consul_stays_in_use(directory: Path) -> None:
    (directory / "local").mkdir()
    assert own_directory(str(directory)) == str(directory)


@pytest.mark.ci
def test_the_way_back_has_the_registrations_of_now_and_permits_another_move(directory: Path) -> None:
    start(directory)
    definition = CheckDefinition(h2ping="127.0.0.1:1", h2ping_plaintext=True, interval_s=1.5, failures_before_warning=2)
    changes = {
        node_service_key("plain"): None,
        node_check_key("_service_maintenance:plain"): None,
        node_service_key("new"): Registered(Service("new", "new", tags=("a",)), "its token"),
        node_check_key("ping"): Registered(Check("", "ping", "Ping", service_id="new", definition=definition)),
    }
    stored(directory, changes)
    now = stored(directory)
    running = DataDirectory(directory / SUBDIRECTORY, ["local"])
    with pytest.raises(RostraError, match="the local role is already running"):
        give_back(directory)
    running.release()
    *_, kept_at, newer = give_back(directory)
    assert newer == {"ping": ["FailuresBeforeWarning", "H2PING"]}
    found = Registrations(directory)
    assert found.services == {name: record for name, record in now.items() if isinstance(record.entry, Service)}
    assert {name: record.entry.definition for name, record in found.checks.items()} == {  # type: ignore[union-attr]
        name: record.entry.definition for name, record in now.items() if isinstance(record.entry, Check)
    }
    assert (kept_at / "consul-before" / files.SERVICES / files.file_name("plain")).exists()
    with pytest.raises(RostraError, match="already rolled back"):
        give_back(directory)
    start(directory)
    assert stored(directory).keys() == now.keys()
