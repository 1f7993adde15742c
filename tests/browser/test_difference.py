"""Differences of texts, as the console shows and merges them. Its module runs in the browser, like the pages."""

from hypothesis import given, settings
from hypothesis import strategies as st
from playwright.sync_api import expect

from .visitor import Visitor

RUN = """(texts) => {
  const { changes, lines, merge, withLineEnds } = $modules.$difference;
  return texts.map(([old, now]) => [changes(lines(old), lines(now)), merge(old, now, old).text, merge(old, old, now).text,
    withLineEnds(old, old.replace(/\\r\\n?/g, "\\n"))]);
}"""
TEXT = st.lists(st.sampled_from(["a\n", "b\n", "c\r\n", "d\r", "\n", "e"]), max_size=8).map("".join)


def test_any_two_texts(visitor: Visitor) -> None:
    visitor.open()
    expect(visitor.page.get_by_role("heading", level=1)).to_be_visible()

    @settings(max_examples=30)
    @given(st.lists(st.tuples(TEXT, TEXT), min_size=1, max_size=30))
    def check(texts: list[tuple[str, str]]) -> None:
        responses = visitor.page.evaluate(RUN, texts)
        for (old, now), (changes, mine, theirs, ends) in zip(texts, responses, strict=True):
            assert applied(old, now, changes) == now
            assert (mine, theirs, ends) == (now, now, old)

    check()


def test_a_merge_never_joins_two_lines(visitor: Visitor) -> None:
    visitor.open()
    for texts, merged, clashes in (
        (["a\n", "a\nb", "a\nc"], "a\nb", 1),
        (["a", "a\nb", "a\nc"], "a\nc\nb", 0),
        (["a\n", "a\nb\n", "a\nc\n"], "a\nc\nb\n", 0),
        (["", "4", "5"], "4", 1),
        (["", "4\n", "5\n"], "4\n", 1),
        (["", "4", "4"], "4", 0),
    ):
        assert visitor.page.evaluate("texts => $modules.$difference.merge(...texts)", texts) == {"text": merged, "clashes": clashes}


def applied(old: str, now: str, changes: list[dict[str, int]]) -> str:
    """The new text, made from the old one and the changes."""
    before, after, made, at = lines(old), lines(now), [], 0
    for change in changes:
        made += before[at : change["from"]] + after[change["new_from"] : change["new_to"]]
        at = change["to"]
    return "".join(made + before[at:])


def lines(text: str) -> list[str]:
    return [line + "\n" for line in text.split("\n")[:-1]] + ([text.split("\n")[-1]] if not text.endswith("\n") and text else [])
