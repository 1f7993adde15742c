"""Which names are popular. ``tests/unit/catalog/streams/test_preloader.py`` has the lookups."""

from rostra.common.model.topics import Topic, TopicKind
from rostra.dns import first_lookups
from rostra.dns.first_lookups import FirstLookups
from rostra.views.read_rules import CATALOG_READS

FRESH_LOOKUPS = CATALOG_READS + 1

ONE, TWO = (Topic(TopicKind.NODE, name) for name in ("one", "two"))


def test_the_reads_of_one_answer_count_once():
    lookups = FirstLookups(None)
    for _ in range(FRESH_LOOKUPS):
        lookups.count(ONE, 1)
    assert not lookups.is_popular(ONE, 2)


def test_names_beyond_the_limit_stay_new(monkeypatch):
    monkeypatch.setattr(first_lookups, "MAX_NAMES", 1)
    lookups = FirstLookups(None)
    for now in range(FRESH_LOOKUPS):
        lookups.count(ONE, now)
        lookups.count(TWO, now)
    assert [lookups.is_popular(each, 9) for each in (ONE, TWO)] == [True, False]
