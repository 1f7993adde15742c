"""Selectors of binding rules (the examples of docs for auth methods)."""

import pytest

from rostra.common.filters import compile_filter
from rostra.common.filters.logins import LOGIN, MappedClaims
from rostra.errors import BadRequest

BOB = {"value": {"user": "bob"}, "list": {"groups": ("ops", "dev")}}


@pytest.mark.parametrize(
    ("selector", "matches"),
    [
        ("value.user == bob", True),
        ('value["user"] != "bob"', False),
        ('"ops" in list.groups', True),
        ('"x" not in list.groups and list.groups is not empty', True),
        ('value.user matches "^a"', False),
        ("value.misspelled == bob", False),
        ('value.misspelled != ""', True),
        ('value.misspelled matches ".*"', False),
        ("list.misspelled is empty", True),
        ("serviceaccount.name == web", False),
        ("serviceaccount.name != web", False),
        ('"user" in value and "groups" not in value and value is not empty', True),
        ("list contains groups and list not contains user", True),
        ("value is empty or list is empty", False),
    ],
)
def test_a_selector_decides_by_the_verified_identity(selector: str, matches: bool) -> None:
    assert compile_filter(selector, LOGIN)(BOB) is matches


@pytest.mark.ci
@pytest.mark.parametrize(
    "test",
    [
        "value.odd == x", "value.odd != x", "x in value.odd", "value.odd not matches x", "odd in value", "odd not in value",
        "x not in list.odd", "list.odd is empty", "list is empty", "list is not empty",
    ],
)  # fmt: skip
def test_a_claim_that_cannot_be_read_never_makes_a_selector_match(test: str) -> None:
    identity = {"value": MappedClaims({"user": "bob"}, {"odd": "why"}), "list": MappedClaims({}, {"odd": "why"})}
    yes, no = "(value.user == bob and value is not empty and other not in list)", "value.user == eve"
    for selector in (test, f"not {test}", f"not not {test}", f"{test} or not {test}", f"not ({no} or {test})", f"not {no} and {test}"):
        assert not compile_filter(selector, LOGIN)(identity), selector
    for selector in (f"{test} or {yes}", f"not ({test} and {no})"):
        assert compile_filter(selector, LOGIN)(identity), selector


@pytest.mark.parametrize(
    "selector", ["value.user is empty", "user == bob", "value == bob", "serviceaccount.nmae != x", "list.groups.a == b"]
)
def test_a_selector_that_cannot_match_is_refused(selector: str) -> None:
    with pytest.raises(BadRequest):
        compile_filter(selector, LOGIN)
