"""The sweep of publishers spreads its work, and still reaches all of them."""

from rostra.catalog.core.state import CatalogState
from rostra.catalog.topics.publications import KEEP_S, SWEEPS, Publications
from rostra.common.model.topics import Topic, TopicKind


def test_one_sweep_takes_a_small_share_of_many_feeds():
    publications, count = Publications(CatalogState()), 5000
    for number in range(count):
        publications.open(Topic(TopicKind.SERVICE, f"s{number}"))
    for _ in range(SWEEPS):
        publications.sweep(0.0)
    publications.sweep(KEEP_S)
    assert len(publications) == count - count // SWEEPS
    for _ in range(2 * SWEEPS):
        publications.sweep(KEEP_S)
    assert len(publications) == 0
