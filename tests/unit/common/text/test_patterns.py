"""Regular expressions: what they find, the text of their groups, and their limits."""

import contextlib
import gc
import random

import pytest
import re2
from hypothesis import given
from hypothesis import strategies as st

from rostra.common.filters import SERVICE, compile_filter
from rostra.common.filters.events import check_event, matches
from rostra.common.filters.logins import LOGIN
from rostra.common.model.catalog import Service
from rostra.common.model.events import Event
from rostra.common.model.queries import PreparedQuery, QueryTemplate, ServiceQuery
from rostra.common.model.query_templates import check_template, fill_template
from rostra.common.text.patterns import MAX_PATTERNS, MAX_WORK, PatternError, compile_pattern
from rostra.errors import BadRequest

WEB_1 = [r"\bweb\b", r"^\pL+", "(?i:WEB)-1", r"\Qweb-1\E", "(?m)^web", "[[:alpha:]]", r"\x77eb", "(?P<n>web)"]
"""Each finds ``web-1`` and not ``2``."""


def groups(pattern, text):
    return list(compile_pattern(pattern, has_groups=True).groups_in(text))


@pytest.mark.ci
@pytest.mark.parametrize("pattern", WEB_1)
@pytest.mark.parametrize("name", ["web-1", "2"])
def test_filters_selectors_events_and_templates_have_the_whole_syntax(pattern, name):
    is_found = name == "web-1"
    assert compile_filter(f"Service matches `{pattern}`", SERVICE)(Service(name, name)) is is_found
    assert compile_filter(f"value.user matches `{pattern}`", LOGIN)({"value": {"user": name}}) is is_found
    event = Event("c68a10fc-4b85-0d53-48bd-2bdf780b85b8", "x", node_filter=pattern)
    check_event(event)
    assert any(matches(event, name, [])) is is_found
    query = PreparedQuery("", "", template=QueryTemplate("name_prefix_match", pattern), service=ServiceQuery("x${match(0)}"))
    check_template(query)
    assert (fill_template(query, name).service.service != "x") is is_found


def test_flags_classes_and_escapes_are_read() -> None:
    for pattern, text in (
        ("(?i)WEB", "xweb"),
        ("(?s)a.b", "a\nb"),
        (r"\.\x41[\d\]]$", ".A]"),
        ("[]a]", "]"),
        ("[a-]", "-"),
        ("(?P<n>x)y", "xy"),
        ("[[:alpha:]]", "1a"),
        ("^[^[:alpha:]_]$", "1"),
        ("^[[:^digit:]x]+$", "xyz"),
        ("(?i)^[[:upper:]]$", "a"),
        ("^[[:punct:]]{4}$", "[`~-"),
        ("[[:]", ":"),
        ("", ""),
        ("a{x}", "a{x}"),
        (r"\Aa\z", "a"),
        ("^ü.$", "üé"),
        (r"^\x{0041}\Q(?P<a>{01}\E$", "A(?P<a>{01}"),
    ):
        assert compile_pattern(pattern).is_found_in(text), pattern
    for pattern, text in (("[[:alpha:]]", "1é"), ("[[:upper:]]", "a"), ("[[:^alpha:]]", "a"), ("^web$", "myweb")):
        assert not compile_pattern(pattern).is_found_in(text), pattern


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
        ("(.)(é+)", "üéé", ["üéé", "ü", "éé"]),
        ("b$", "bc", []),
        ("(a*)*b", "aac", []),
    ],
)
def test_the_groups_are_those_of_go(pattern, text, found):
    assert groups(pattern, text) == found


@pytest.mark.parametrize(
    ("pattern", "text", "found"),
    [
        ("(?P<my-name>a)(?P<>b)", "ab", ["ab", "a", "b"]),
        ("(?P<n>a)(?P<n>b)", "ab", ["ab", "a", "b"]),
        ("{2}|({3})", "{3}", ["{3}", "{3}"]),
        ("(?i){2}", "{2}", ["{2}"]),
        ("a{02}b{00,010}", "aab", ["aab"]),
        (r"\é[\ü]", "éü", ["éü"]),
        ("[[:A:]]", "A]", ["A]"]),
        ("[(?P<n>{01}]+", "P<n>{0", ["P<n>{0"]),
    ],
)
def test_a_stored_pattern_of_version_0_2_finds_the_same(pattern, text, found):
    assert groups(pattern, text) == found


def test_the_longest_name_can_be_searched():
    assert groups(r"^(.+?)-(.+)-([^-]+)-([^-]+)$", "-".join(["x" * 62] * 4))[1:] == ["x" * 62] * 4
    assert groups("^.{500}", "x" * 1024) == ["x" * 500]


@pytest.mark.ci
@pytest.mark.parametrize(
    "pattern",
    ["(", ")", "[a", "a**", "*a", "(?=a)", r"\1", "a{3,1}", "a{2000}", "(a{100}){100}", "[b-a]", "\\", "(" * 60, "x" * 600,
     "a{1000}" * 70, r"\pL{100}", r"\pL{0}" * 21],
)  # fmt: skip
def test_an_invalid_or_large_pattern_is_refused_without_a_line_on_stderr(pattern, capfd):
    with pytest.raises(PatternError):
        compile_pattern(pattern)
    assert capfd.readouterr() == ("", "")


def test_a_search_that_fills_the_memory_of_its_pattern_goes_on_silently(capfd):
    text = "".join(random.Random(1).choices("ab", k=20_000))
    assert compile_pattern("a[ab]{20}c").is_found_in(text + "a" * 21 + "c")
    assert capfd.readouterr() == ("", "")


@pytest.mark.parametrize("pattern", ["(a+)+$", "(a|a)*(a|a)*b", "(a*)*b", "((a{9}){9})+c", "(a?){120}b"])
def test_a_pattern_with_which_backtracking_never_ends_is_searched(pattern):
    assert groups(pattern, "a" * 1000 + "!") == []


def test_a_long_text_is_refused_for_a_large_pattern_only():
    assert compile_pattern("web").is_found_in("a" * 512 * 1024 + "web")
    with pytest.raises(PatternError, match="too long"):
        compile_pattern("a{1000}b").is_found_in("a" * (MAX_WORK // 1000))


@pytest.mark.parametrize("text", ["ID matches `a{1000}`", "ID not matches `b{1000}`", "not ID matches `b{1000}`"])
def test_a_text_that_is_too_long_for_a_pattern_selects_nothing(text):
    assert compile_filter(text, SERVICE)(Service("a" * 1000, "web"))
    assert not compile_filter(text, SERVICE)(Service("a" * (MAX_WORK // 1000), "web"))


def test_the_patterns_of_a_filter_have_one_limit_together():
    with pytest.raises(BadRequest, match="the patterns are too large"):
        compile_filter(" or ".join(rf"ID matches `\pL{{5}}{number}`" for number in range(100)), SERVICE)


ODD_TEXTS = st.lists(st.sampled_from([*"a.*()[]{}|\\\0é\ud800\udcff\U0010ffff", "(?P<", ">", r"\C", r"\p", r"\x"]), max_size=8).map("".join)


@given(ODD_TEXTS, ODD_TEXTS)
def test_lone_surrogates_and_halves_of_characters_raise_nothing_else(pattern, text):
    with contextlib.suppress(PatternError):
        "".join(groups(pattern, text)).encode()


@pytest.mark.ci
def test_kept_filters_keep_only_so_many_patterns_alive():
    """A pattern takes memory, and filters are kept by the thousand."""

    def alive():
        gc.collect()
        return sum(type(each) is compiled for each in gc.get_objects())

    compiled = type(re2.compile(""))
    compile_pattern.cache_clear()
    before = alive()
    kept = [compile_filter(f'Service matches "^{number}[a-z]+$"', SERVICE) for number in range(2 * MAX_PATTERNS)]
    assert [number for number, predicate in enumerate(kept) if predicate(Service("a", "7abc"))] == [7]
    assert alive() - before <= MAX_PATTERNS
