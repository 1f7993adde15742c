"""The sweep of publishers spreads its work, and still reaches all of them."""

from rostra.catalog.core.state import CatalogState
from rostra.catalog.topics.publications import IDLE_TIMEOUT_S, SWEEPS_PER_CYCLE, Publications
from rostra.common.model.topics import Topic, TopicKind


def test_one_sweep_takes_a_small_share_of_many_feeds():
    publications, count = Publications(CatalogState()), 5000
    for number in range(count):
        publications.open(Topic(TopicKind.SERVICE, f"s{number}"))
    for _ in range(SWEEPS_PER_CYCLE):
        publications.sweep(0.0)
    publications.sweep(IDLE_TIMEOUT_S)
    assert len(publications) == count - count // SWEEPS_PER_CYCLE
    for _ in range(2 * SWEEPS_PER_CYCLE):
        publications.sweep(IDLE_TIMEOUT_S)
    assert len(publications) == 0
