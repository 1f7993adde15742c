"""The query of a request."""

from itertools import product
from urllib.parse import parse_qs

from rostra.common.role_clients.catalog import ReadOptions, options_to_proto
from rostra.gateway.http.request import NO_PARAMETERS, Parameters, read_options


def test_every_short_query_is_read_as_the_standard_library_reads_it() -> None:
    for parts in product(("", "a", "é", "=", "&", ";", "+", " ", "%41"), repeat=4):
        query = "".join(parts)
        assert Parameters(query)._values == parse_qs(query, keep_blank_values=True), query


def test_no_query_has_the_options_of_a_query_that_names_none() -> None:
    for limits in ({"default_wait_s": 1.0, "max_wait_s": 2.0}, {"default_wait_s": 3.0, "max_wait_s": 2.0}):
        assert read_options(NO_PARAMETERS, **limits) == read_options(Parameters("other"), **limits)


def test_a_tiny_wait_does_not_reach_a_server_as_zero_which_means_the_default() -> None:
    for wait, wait_ms in (("1us", 1), ("2ms", 2), ("0s", 3000)):
        options = read_options(Parameters(f"index=1&wait={wait}"), default_wait_s=3.0, max_wait_s=4.0)
        assert options_to_proto(ReadOptions(wait_s=options.wait_s)).wait_ms == wait_ms
