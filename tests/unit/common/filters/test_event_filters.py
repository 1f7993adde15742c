"""The filters of user events: which agents keep an event, and which filters are refused."""

import pytest

from rostra.common.filters.events import check_event, matches
from rostra.common.model.catalog import Service
from rostra.common.model.events import Event
from rostra.errors import BadRequest

ID = "c68a10fc-4b85-0d53-48bd-2bdf780b85b8"
WEB = Service("w1", "web", tags=("blue", "V2"))
OTHER = Service("mail", "mail", tags=("blue",))


@pytest.mark.parametrize(("pattern", "is_kept"), [("", True), ("1", True), ("N1", True), ("^n1$", True), ("^1", False), ("n2|n3", False)])
def test_the_node_filter_matches_anywhere_in_the_name_without_regard_to_case(pattern: str, is_kept: bool) -> None:
    assert any(matches(Event(ID, "x", node_filter=pattern), "n1", [])) is is_kept


@pytest.mark.parametrize(
    ("service", "tag", "is_kept"),
    [
        ("w1", "", True),
        ("web", "", True),
        ("^WEB$", "", True),
        ("db", "", False),
        ("web", "lu", True),
        ("web", "v2", True),
        ("web", "x", False),
    ],
)
def test_the_service_filter_matches_the_id_or_the_name_and_the_tag_filter_one_of_its_tags(service: str, tag: str, is_kept: bool) -> None:
    event = Event(ID, "x", service_filter=service, tag_filter=tag)
    assert any(matches(event, "n1", [OTHER, WEB])) is is_kept
    assert not any(matches(event, "n1", [OTHER]))


@pytest.mark.parametrize(
    ("event", "text", "field"),
    [
        (Event(ID, ""), "Missing name", "name"),
        (Event("1", "x"), "id: expected a UUID", "id"),
        (Event(ID, "x", tag_filter="a"), "Cannot provide tag filter without service filter", "tag_filter"),
        (Event(ID, "x", node_filter="("), "Invalid node filter: error parsing regexp: missing closing ): `(`", "node_filter"),
        (Event(ID, "x", service_filter="[a"), "Invalid service filter: error parsing regexp: missing closing ]: `[a`", "service_filter"),
        (Event(ID, "x", service_filter="a", tag_filter="a)"), "Invalid tag filter: error parsing regexp: unexpected ): `a)`", "tag_filter"),
    ],
)
def test_an_event_that_cannot_be_sent_is_refused_in_consuls_words(event: Event, text: str, field: str) -> None:
    with pytest.raises(BadRequest) as refused:
        check_event(event)
    assert (str(refused.value), refused.value.field) == (text, field)


def test_an_expression_that_takes_other_engines_exponential_time_takes_linear_time_here() -> None:
    event = Event(ID, "x", node_filter="^(a+)+$")
    check_event(event)
    assert not any(matches(event, "a" * 5000 + "!", []))
