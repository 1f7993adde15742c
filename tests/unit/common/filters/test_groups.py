"""The groups of a pattern: which text each of them has."""

import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rostra.common.groups import compile_groups
from rostra.common.patterns import PatternError


@pytest.mark.parametrize(
    ("pattern", "text", "found"),
    [
        (r"^geo-(.*?)-([^\-]+?)$", "geo-web-v1", ["geo-web-v1", "web", "v1"]),
        (r"^geo-(.*)-(.*)$", "geo-a-b-c", ["geo-a-b-c", "a-b", "c"]),
        (r"^geo-(.*?)-(.*)$", "geo-a-b-c", ["geo-a-b-c", "a", "b-c"]),
        (r"(a|ab)(c|bcd)?", "xabcd", ["abcd", "a", "bcd"]),
        (r"(?P<first>a)|(b)", "b", ["b", "", "b"]),
        (r"(?:x)(y)", "xy", ["xy", "y"]),
        (r"(a){2,3}?", "aaa", ["aa", "a"]),
        (r"(?i)GEO-(.*)", "geo-x", ["geo-x", "x"]),
        ("", "abc", [""]),
        ("b$", "bc", []),
        ("(a*)*b", "aac", []),
    ],
)
def test_the_groups_are_those_of_go(pattern, text, found):
    assert list(compile_groups(pattern).find(text)) == found


def _patterns():
    atoms = st.sampled_from(["a", "b", ".", "[ab]", "^", "$"])

    def larger(inner):
        repeated = st.builds("({}){}".format, inner, st.sampled_from(["?", "??", "{1,2}", "{1,2}?"]))
        return st.one_of(st.builds("({}|{})".format, inner, inner), st.builds("{}{}".format, inner, inner), repeated)

    simple = st.one_of(atoms, st.builds("{}{}".format, st.sampled_from("ab."), st.sampled_from(["*", "+", "*?", "+?"])))
    return st.recursive(simple, larger, max_leaves=6)


@given(pattern=_patterns(), text=st.text(alphabet="abc", max_size=8))
def test_a_search_that_tries_everything_finds_the_same_match(pattern, text):
    """Python's engine has the same preferences. It keeps the groups of an earlier round, so only the whole match is compared."""
    found = re.search(pattern, text)
    assert list(compile_groups(pattern).find(text))[:1] == ([found[0]] if found else [])


def test_the_longest_name_can_be_searched():
    name = "-".join(["x" * 62] * 4)
    assert compile_groups(r"^(.+?)-(.+)-([^-]+)-([^-]+)$").find(name)[1:] == ["x" * 62] * 4


def test_no_pattern_takes_long():
    assert compile_groups("(a+)+$").find("a" * 40 + "b") == ()
    with pytest.raises(PatternError, match="too long"):
        compile_groups("(a?){120}b").find("a" * 1000)
