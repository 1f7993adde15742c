"""The bounded difference of two texts."""

import difflib
import re
from random import Random

import pytest

from rostra.cli.kv.line_diff import LINES_MAX, LineDiff


def patched(old: list[str], hunks: list[str]) -> list[str]:
    new, passed = [], 0
    for line in hunks:
        if head := re.match(r"@@ -(\d+)(,0)?", line):
            start = int(head[1]) - (not head[2])
            new, passed = new + old[passed:start], start
            continue
        if line[0] != "+":
            assert old[passed] == line[1:]
            passed += 1
        if line[0] != "-":
            new.append(line[1:])
    return new + old[passed:]


@pytest.mark.ci
def test_the_hunks_turn_the_old_text_into_the_new_one_with_no_more_edits_than_difflib() -> None:
    random = Random(1)
    for _ in range(3000):
        old, new = (random.choices(letters, k=random.randrange(random.choice((5, 30)))) for letters in ("aaabcd", "abbce"))
        hunks = list(LineDiff().unified(old, new))
        assert patched(old, hunks) == new
        kept = sum(block.size for block in difflib.SequenceMatcher(None, old, new).get_matching_blocks())
        assert sum(line[0] == "-" for line in hunks) <= len(old) - kept


def test_the_format_is_that_of_difflib() -> None:
    random = Random(2)
    for _ in range(500):
        count = random.randrange(60)
        old, new = ([str(number) for number in range(count) if random.random() < 0.9] for _ in range(2))
        assert list(LineDiff().unified(old, new)) == list(difflib.unified_diff(old, new, lineterm=""))[2:]


@pytest.mark.ci
def test_few_changes_among_many_repeated_lines_are_found() -> None:
    old = [str(number % 200) for number in range(120_000)]
    new = old.copy()
    new[5] = new[60_000] = new[-5] = "77"
    assert [line for line in LineDiff().unified(old, new) if line[0] in "+-"] == ["-5", "+77", "-0", "+77", "-195", "+77"]


@pytest.mark.ci
def test_texts_share_the_limit_and_a_small_change_is_still_shown_after_it() -> None:
    diff, lines = LineDiff(), [str(number) for number in range(800)]
    assert [diff.unified(lines, lines[::-1]) is None for _ in range(3)] == [False, True, True]
    assert diff.unified(lines, [*lines[1:], lines[0]]) is not None
    assert diff.unified([], [""] * (LINES_MAX + 1)) is None
