"""The reader's links in the log, in snapshots and in restores."""

import pytest
from msgspec.structs import replace

from rostra.common.model.commands import encode_command
from rostra.common.model.links import RemoveLink, SetLink
from rostra.errors import Conflict, Unsupported

from ..backup.secure_state import FORMATS, THEIRS, Cluster
from ..helpers import load, save
from .linked_state import linked, record


def ids(cluster: Cluster) -> dict[str, str]:
    return {link.name: link.id for link in cluster.access.links}


def test_a_late_update_undoes_neither_a_removal_nor_a_replacement() -> None:
    cluster = linked("one", "west")
    stored = cluster.access.links.get("west")
    late = SetLink(replace(stored, servers=("b:8300",)), stored.modify_index)
    for command, expected in ((RemoveLink("west"), {}), (SetLink(record("west", "new")), {"west": "new"})):
        cluster.ok(command)
        assert isinstance(cluster.refusal(late), Conflict)
        assert ids(cluster) == expected


def test_a_snapshot_has_the_links_and_their_text_has_no_key() -> None:
    cluster = linked("one", "west", "north")
    assert set(load(save(cluster.state)).store.access.links) == set(cluster.access.links)
    assert "private" not in repr(SetLink(record("west")))


async def test_commands_and_restores_with_links_need_level_7() -> None:
    for command in (SetLink(record("west"), 3), RemoveLink("west")):
        encoded = encode_command(command, b"")
        assert (encoded.level, encoded.command) == (7, command)
    with pytest.raises(Unsupported):
        await Cluster("new", level=6).restore(linked("lost", "west").backup())


@FORMATS
async def test_a_restore_keeps_current_links_and_brings_back_no_removed_one(in_consuls_format: bool) -> None:
    cluster = linked("one", "kept", "removed", "replaced")
    file = cluster.backup(in_consuls_format=in_consuls_format)
    cluster.ok(SetLink(record("replaced", "new"), cluster.access.links.get("replaced").modify_index))
    cluster.ok(SetLink(record("added", "new")))
    restored = await cluster.restore(file, before_last=lambda: cluster.ok(RemoveLink("removed")))
    assert ids(cluster) == {"kept": "one", "replaced": "new", "added": "new"}
    assert [": removed." in each for each in restored.warnings] == [True]


@pytest.mark.parametrize("cluster_secrets", [THEIRS, None], ids=["secure", "open"])
async def test_another_clusters_links_are_never_restored(cluster_secrets) -> None:
    cluster = Cluster("other", cluster_secrets, level=7)
    restored = await cluster.restore(linked("one", "west").backup())
    assert ids(cluster) == {}
    assert restored.warnings[-1].startswith("Skipped links")


@FORMATS
async def test_a_recovery_restores_the_links_once_and_names_them(in_consuls_format: bool) -> None:
    file, cluster = linked("lost", "west", "north").backup(in_consuls_format=in_consuls_format), linked("new", "north")
    restored = await cluster.restore(file)
    assert ids(cluster) == {"west": "lost", "north": "new"}
    assert replace(cluster.access.links.get("west"), create_index=0, modify_index=0) == record("west", "lost")
    assert restored.warnings[-1].startswith("Restored links to other clusters: west.")
    cluster.ok(RemoveLink("west"))
    await cluster.restore(file)
    assert ids(cluster) == {"north": "new"}
