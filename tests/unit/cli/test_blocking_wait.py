"""The blocking queries of all commands stay below the usual proxy timeout."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from rostra.cli.http_api import Api, ApiResponse


@pytest.mark.parametrize(("query", "wait"), [(None, "45s"), ({"recurse": ""}, "45s"), ({"wait": "15s"}, "15s")])
def test_a_blocking_query_always_limits_its_wait(query, wait):
    api = Api(SimpleNamespace(), {})
    api.request = Mock(return_value=ApiResponse(200, {}, b"[]"))
    api.blocking_query("/v1/kv/a", "reading", 7, query)
    assert api.request.call_args.args[3] == {**(query or {}), "index": "7", "wait": wait}
