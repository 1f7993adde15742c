"""What watchers of a topic are sent when several entries of the log are applied together."""

from rostra.catalog.core.state import CatalogState
from rostra.catalog.topics.publications import Publications
from rostra.common.model.catalog import Deregistration
from rostra.common.model.topics import NODES
from rostra.v1 import catalog_stream_pb2

from ..helpers import registration


def test_entries_applied_together_are_one_delta_and_each_change_keeps_its_own_index() -> None:
    state = CatalogState()
    publications = Publications(state)
    nodes = publications.open(NODES)
    commands = [registration("a"), registration("b"), registration("a", "10.0.0.2"), Deregistration("b"), Deregistration("unknown")]
    for index, command in enumerate(commands, 1):
        publications.publish(index, state.apply(index, 1, index, command))
    assert nodes.after(0) == []
    publications.flush()
    deltas = nodes.after(0)
    assert deltas is not None
    assert [delta.index for delta in deltas] == [4]
    entries = catalog_stream_pb2.TopicDelta.FromString(deltas[0].entries).entries
    assert [(entry.key, entry.index, entry.node.address) for entry in entries] == [("a", 3, "10.0.0.2"), ("b", 4, "")]
    publications.flush()
    assert len(nodes.after(0) or ()) == 1


def test_what_was_not_published_yet_is_part_of_the_state_that_replaces_it() -> None:
    state = CatalogState()
    publications = Publications(state)
    nodes = publications.open(NODES)
    publications.publish(1, state.apply(1, 1, 1, registration("a")))
    publications.reload(state)
    publications.flush()
    assert (nodes.index, len(nodes)) == (1, 1)
