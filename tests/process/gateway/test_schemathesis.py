"""schemathesis, from the API's own description: whatever it makes up, well-formed or not, is answered, and never with a failure of ours."""

import os
import warnings
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings

from ..conftest import Start

EXAMPLES = int(os.environ.get("ROSTRA_EXAMPLES", "3"))
"""For each operation, of what fits the description and again of what does not."""

pytestmark = [pytest.mark.process, pytest.mark.timeout(600 + 60 * EXAMPLES)]

LIMIT_S = 20.0
NOT_ASKED = {"/v1/agent/leave", "/v1/agent/monitor", "/v1/console/watch", "/v1/agent/join/{address}", "/v1/snapshot", "/dns-query"}
"""The end of the agent; streams without an end; an attempt to reach whatever host comes to its mind; archives and bytes of DNS, which it
does not know how to make."""

CONSULS_500 = (
    "strconv.ParseUint",
    "missing session",
    "failed session lookup",
    "invalid session",
    "Missing node registration",
    "Must provide Node",
    "Invalid Behavior setting",
    "Session TTL",
    "Missing check",
    "No path to datacenter",
    "Invalid prepared query",
    "failed prepared query lookup",
    "Prepared Query lookup failed",
    "ID must be empty when creating a new prepared query",
    "aliases an existing query name",
    "a query template with an empty name already exists",
    "failed compiling template",
    "Cannot modify non-existent prepared query",
    "Bad limit",
    "2 errors occurred",
    "agent: No node found with name",
    "Network segments are not supported",
    "does not have associated TTL",
    "was not found in the Raft configuration",
    "tag filter without service filter",
    "filter: error parsing regexp",
    "user event exceeds configured limit",
    "missing session",
    "UUID must be 36 characters",
    "invalid session",
    "strconv.ParseUint",
    "Missing node registration",
    "Must provide Node",
    "Missing check",
    "Invalid Behavior setting",
    "Session TTL '",
)
"""Consul says 500 to these, with these words, and its clients match on them."""


def test_no_request_makes_it_fail_or_hang(start_dev: Start) -> None:
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        import schemathesis  # which takes every process of the tests half a second if it is imported above
    node = start_dev('-hcl=default_query_time = "20ms" max_query_time = "20ms"')
    schema = schemathesis.openapi.from_url(f"http://{node.http_address}/v1/openapi.json")
    asked = 0
    for found in schema.get_all_operations():
        operation: Any = found.ok()
        if operation.path in NOT_ASKED:
            continue
        for mode in schemathesis.GenerationMode:
            asked += try_out(operation, mode)
    node.assert_alive()
    assert node.api.get("/v1/status/leader").status_code == 200
    assert asked > 100


def try_out(operation: Any, mode: Any) -> int:
    """How many requests were made."""
    asked = 0

    @settings(max_examples=EXAMPLES, deadline=None, derandomize=True, database=None, suppress_health_check=list(HealthCheck))
    @given(case=operation.as_strategy(generation_mode=mode))
    def ask(case: Any) -> None:
        nonlocal asked
        asked += 1
        response = case.call(timeout=LIMIT_S)
        if response.status_code >= 500:
            assert any(words in response.text for words in CONSULS_500) or is_health(operation, response), (
                f"{case.as_curl_command()}: {response.text}"
            )

    try:
        ask()
    except Exception as error:
        if type(error).__name__ != "Unsatisfiable":  # nothing about this operation can be wrong
            raise
    return asked


def is_health(operation: Any, response: Any) -> bool:
    """503 is what a critical service has."""
    return "/agent/health/" in operation.path and response.status_code == 503
