"""``peers.json``: the survivors of a lost quorum go on with what they have."""

import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from random import Random

import pytest

from rostra.consensus.core.configuration import Configuration, decode_configuration
from rostra.consensus.core.model import Entry, EntryKind, HardState, Member, PeerId, SnapshotMeta, Suffrage, Write
from rostra.consensus.core.raft import Core
from rostra.consensus.service.convert import snapshot_header, snapshot_meta_from_proto
from rostra.consensus.storage.disk_store import DiskStore
from rostra.consensus.storage.recovery import recover_from_file
from rostra.consensus.storage.snapshots import FileSnapshots
from rostra.errors import BadRequest, Conflict

from ..helpers import TIMING


class Survivor:
    """n1 of three servers, with a snapshot up to 3 and a log of 4 to 6, whose 5 is a configuration."""

    def __init__(self, directory: Path, node_id: str = "n1") -> None:
        self.file = directory / "peers.json"
        self.store = DiskStore(directory / "consensus")
        self.snapshots = FileSnapshots(directory / "consensus" / "snapshots")
        self.own = PeerId(node_id, self.store.recover().store_id)
        others = [PeerId(name, f"store-{name}") for name in ("n2", "n3")]
        members = tuple(Member(each, Suffrage.VOTER, f"name-{each.node_id}", "10.0.0.1:8300") for each in (self.own, *others))
        former = Configuration("cluster", members, 2).encode()
        meta = SnapshotMeta("snapshot", "cluster", 3, 2, 0, former, 1)
        writer = self.snapshots.create(meta)
        writer.write(b"state")
        writer.finish()
        entries = [
            Entry(4, 2, int(EntryKind.COMMAND), 0, b"a"),
            Entry(5, 2, int(EntryKind.CONFIGURATION), 0, former),
            Entry(6, 2, int(EntryKind.COMMAND), 0, b"b"),
        ]
        self.store.perform([Write(1, HardState(2, cluster_id="cluster"), restore=True, snapshot=meta), Write(2, entries=entries)])

    def recover(self, peers: Sequence[Mapping[str, object]]) -> None:
        self.file.write_text(json.dumps(peers))
        recover_from_file(self.file, self.store, self.snapshots, "n1")


@pytest.fixture
def survivor(tmp_path: Path) -> Survivor:
    return Survivor(tmp_path)


def test_the_list_takes_the_place_of_every_configuration_and_the_rest_stays(survivor: Survivor) -> None:
    survivor.recover([{"id": "n1", "address": "10.0.0.9:8300"}, {"id": "n2", "address": "10.0.0.2:8300", "non_voter": True}])
    assert not survivor.file.exists()
    found = survivor.store.recover()
    assert found.snapshot is not None
    configurations = [found.snapshot.configuration, *(data for _, data in found.configurations), survivor.store.entries(5, 6)[0].data]
    for data in configurations:
        configuration = decode_configuration(data)
        assert configuration.level == 2
        assert [(each.id.store_id, each.suffrage, each.address) for each in configuration.members] == [
            (survivor.own.store_id, Suffrage.VOTER, "10.0.0.9:8300"),
            ("store-n2", Suffrage.LEARNER, "10.0.0.2:8300"),
        ]
    assert b"".join(survivor.snapshots.read(found.snapshot)) == b"state"
    assert [(entry.index, entry.term) for entry in survivor.store.entries(4, 7)] == [(4, 2), (5, 2), (6, 2)]
    assert survivor.store._lmdb.verify() == 3


def test_the_list_is_read_however_it_was_saved_and_however_the_ids_are_spelt(tmp_path: Path) -> None:
    node_id = "5931ad19-2a9a-4b7e-a7ba-8ba4c6b9e5f5"
    survivor = Survivor(tmp_path, node_id)
    text = json.dumps([{"id": node_id.upper(), "address": "10.0.0.9:8300"}], indent=2)
    survivor.file.write_bytes(text.replace("\n", "\r\n").encode("utf-8-sig"))
    recover_from_file(survivor.file, survivor.store, survivor.snapshots, node_id)
    (data,) = {data for _, data in survivor.store.recover().configurations}
    assert [member.id for member in decode_configuration(data).members] == [survivor.own]


@pytest.mark.parametrize(("former_id", "name"), [("n1", "name-n1"), ("n0", "")], ids=["member", "no member"])
def test_a_survivor_keeps_its_name_if_the_last_configuration_has_it(tmp_path: Path, former_id: str, name: str) -> None:
    survivor = Survivor(tmp_path, former_id)
    survivor.recover([{"id": "n1", "address": "10.0.0.1:8300"}])
    (data,) = {data for _, data in survivor.store.recover().configurations}
    assert [member.node_name for member in decode_configuration(data).members] == [name]


def test_a_sole_survivor_can_be_elected(survivor: Survivor) -> None:
    survivor.recover([{"id": "n1", "address": "10.0.0.1:8300"}])
    core = Core(recovered=survivor.store.recover(), node_id="n1", reader=survivor.store, timing=TIMING, random=Random(1), now=0.0)
    core.tick(core.deadline)
    ready = core.ready(core.deadline)
    assert ready is not None
    assert ready.write is not None
    core.persisted(ready.write.number, core.deadline)
    assert core.role.value == "leader"


@pytest.mark.parametrize(
    ("peers", "problem"),
    [
        ([{"id": "n2", "address": "a:1"}], "is not listed"),
        ([{"id": "n1", "address": "a:1"}, {"id": "n9", "address": "a:1"}], "was not a server of this cluster"),
        ([{"id": "n1", "address": "a:1"}, {"id": "n1", "address": "a:1"}], "listed twice"),
        ([{"id": "n1", "address": "a:1", "non_voter": True}], "no voter"),
        ([{"id": "n1"}], "missing required field"),
        ([{"id": "n1", "address": "a:1", "voter": True}], "unknown field"),
    ],
)
def test_a_list_that_makes_no_sense_changes_nothing(survivor: Survivor, peers: Sequence[Mapping[str, object]], problem: str) -> None:
    before = survivor.store.recover()
    with pytest.raises(BadRequest, match=problem):
        survivor.recover(peers)
    assert survivor.store.recover() == before
    assert survivor.file.exists()


def test_an_empty_store_has_nothing_to_recover(tmp_path: Path) -> None:
    file = tmp_path / "peers.json"
    file.write_text("[]")
    with pytest.raises(Conflict, match="does not belong to a cluster"):
        recover_from_file(file, DiskStore(tmp_path / "consensus"), FileSnapshots(tmp_path / "snapshots"), "n1")


@pytest.mark.ci
def test_a_new_server_accepts_the_snapshot_after_many_recoveries(survivor: Survivor) -> None:
    for number in range(6):
        survivor.recover([{"id": "n1", "address": f"10.0.0.{number}:8300"}])
    meta = survivor.store.recover().snapshot
    assert snapshot_meta_from_proto(snapshot_header(meta, "cluster")) == meta
    assert b"".join(survivor.snapshots.read(meta)) == b"state"


def test_a_survivor_skips_the_terms_that_the_lost_servers_may_have_used(survivor: Survivor) -> None:
    survivor.recover([{"id": "n1", "address": "10.0.0.1:8300"}])
    assert survivor.store.recover().hard_state == HardState(100_002, cluster_id="cluster")
