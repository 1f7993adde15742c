"""Exactly the breaks that the upgrade notes list are accepted."""

import pytest

from .breaks import parse
from .facts import differences

pytestmark = pytest.mark.ci

FACTS = {("kv get", "-token", "takes a value"), ("kv get", "-token-file", "takes a value"), ("kv put", "-token", "takes a value")}
WITHOUT_TOKEN = {fact for fact in FACTS if fact[1] != "-token"}


@pytest.mark.parametrize(
    ("current", "breaks", "problems"),
    [
        (FACTS | {("kv new", "exists")}, [], []),
        (WITHOUT_TOKEN, ["kv get -token"], ["lost: kv put -token takes a value"]),
        (WITHOUT_TOKEN, ["kv * -token"], []),
        (set(), ["kv * -token"], ["lost: kv get -token-file takes a value"]),
        (FACTS, ["kv get"], ["listed as a break, but not lost: kv get"]),
    ],
)
def test_a_fact_is_lost_if_and_only_if_a_break_covers_it(current, breaks, problems):
    assert differences(FACTS, current, breaks) == problems


def test_only_the_section_about_the_last_release_counts():
    notes = """\
## From 1.20
| Scripts | Before | Use `-b` <!-- breaks command: a -a --> <!-- breaks guide: -a => -b --> |
## From 1.2
| Dashboards | After | Use `d` <!-- breaks metric: c --> |
"""
    assert list(parse(notes, "1.20.1")) == [("command", "a -a"), ("guide", "-a => -b")]
    assert list(parse(notes, "1.2.0")) == [("metric", "c")]
    assert list(parse(notes, "1.21.0")) == []


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("| Scripts | Before | Use `-b` <!-- breaks flag: a --> |", "KIND: TEXT"),
        ("| Scripts | Before | Use `-b` <!-- breaks command --> |", "KIND: TEXT"),
        ("| Scripts | Before | Use `-b` <!-- breaks guide: -a --> |", "OLD TEXT => NEW TEXT"),
        ("| Scripts | Before | <!-- breaks command: a --> |", "upgrade step"),
        ("<!-- breaks command: a -->", "upgrade step"),
    ],
)
def test_a_break_needs_a_kind_a_name_and_an_upgrade_step(line, message):
    with pytest.raises(ValueError, match=message):
        list(parse(f"## From 1.2\n{line}\n", "1.2.0"))
