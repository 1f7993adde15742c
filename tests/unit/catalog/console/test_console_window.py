"""Which rows of a list are returned, and in which order."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec import Struct

from rostra.catalog.console.window import MAX_ROWS, Selection, Window
from rostra.catalog.store.health_summary import State
from rostra.errors import BadRequest


class Row(Struct, frozen=True):
    key: str
    state: State = State.PASSING
    since_ms: int = 0
    tags: tuple[str, ...] = ()
    text: str = ""


def select(rows: list[Row], **window: object) -> tuple[list[str], str]:
    selection: Selection[Row] = Selection(Window(**window))
    for row in rows:
        selection.add(row)
    selected = selection.result()
    assert selected.total == len(rows)
    return [row.key for row in selected.rows], selected.next


ROWS = [
    Row("a", State.PASSING, 5),
    Row("b", State.CRITICAL, 1),
    Row("c", State.CRITICAL, 2),
    Row("d", State.MAINTENANCE, 9),
    Row("e", State.WARNING, 3),
]


def test_the_worst_come_first_and_of_those_the_latest() -> None:
    assert select(ROWS)[0] == ["c", "b", "e", "d", "a"]
    assert select(ROWS, sort="name")[0] == ["a", "b", "c", "d", "e"]
    assert select(ROWS, sort="latest")[0] == ["d", "a", "e", "c", "b"]


def test_a_filter_ignores_case() -> None:
    rows = [Row("a", tags=("EU", "blue"), text="a\x1fzone=eu-1"), Row("b", State.CRITICAL, tags=("us",), text="b")]
    assert select(rows, query="Zone=EU")[0] == ["a"]
    assert select(rows, tag="eu")[0] == ["a"]
    assert select(rows, tag="e")[0] == []
    assert select(rows, state=State.CRITICAL)[0] == ["b"]


KEYS = st.lists(st.text(max_size=3), unique=True, max_size=12)
MADE = st.builds(lambda state, since: (state, since), st.sampled_from(State), st.integers(0, 3))


@given(KEYS, st.lists(MADE, min_size=12, max_size=12), st.sampled_from(["worst", "name", "latest"]), st.integers(1, 5))
def test_the_parts_of_a_list_are_the_list(keys: list[str], made: list[tuple[State, int]], sort: str, limit: int) -> None:
    rows = [Row(key, state, since) for key, (state, since) in zip(keys, made, strict=False)]
    whole, after = select(rows, sort=sort, limit=MAX_ROWS)
    assert after == ""
    assert sorted(whole) == sorted(keys)
    joined, after = select(rows, sort=sort, limit=limit)
    while after:
        part, after = select(rows, sort=sort, limit=limit, after=after)
        assert part
        joined += part
    assert joined == whole


def test_the_next_part_starts_at_the_same_position_though_the_last_row_is_gone_or_has_changed() -> None:
    first, after = select(ROWS, limit=2)
    assert first == ["c", "b"]
    assert select(ROWS[:1] + ROWS[2:], after=after)[0] == ["e", "d", "a"]
    assert select([Row("b", State.PASSING, 9) if row.key == "b" else row for row in ROWS], after=after)[0] == ["e", "d", "b", "a"]


def test_a_shorter_part_says_where_it_ends() -> None:
    selection: Selection[Row] = Selection(Window())
    for row in ROWS:
        selection.add(row)
    part = selection.result().first(1)
    assert select(ROWS, after=part.next)[0] == ["b", "e", "d", "a"]
    assert selection.result().first(len(ROWS)).next == ""


@pytest.mark.parametrize(
    ("field", "window"),
    [
        ("sort", {"sort": "best"}),
        ("limit", {"limit": MAX_ROWS + 1}),
        ("after", {"after": "web"}),
        ("after", {"after": "9.1.web"}),
        ("after", {"after": f"1.{'9' * 5000}.web"}),
        ("after", {"after": "1.٣.web"}),
    ],
)
def test_a_wrong_window_is_refused_and_the_field_named(field: str, window: dict[str, object]) -> None:
    with pytest.raises(BadRequest) as refused:
        select(ROWS, **window)
    assert refused.value.field == field
