"""Commands against an overloaded cluster."""

import pytest

from rostra.cli import http_api
from rostra.errors import OVERLOADED
from rostra.views.servers import MAY_BE_APPLIED

from .conftest import FakeAgent, Rostra


@pytest.mark.parametrize(("text", "code", "requests"), [(OVERLOADED, 0, 3), (MAY_BE_APPLIED, 1, 1)])
def test_an_import_repeats_only_refused_writes(
    rostra: Rostra, agent: FakeAgent, monkeypatch: pytest.MonkeyPatch, text: str, code: int, requests: int
) -> None:
    monkeypatch.setattr(http_api, "OVERLOAD_PAUSE_S", 0.0)
    responses = iter([(500, text), (500, text), {}])
    agent.responses["PUT /v1/txn"] = lambda query: next(responses)
    assert (rostra("kv", "import", '[{"key": "a"}]').code, len(agent.requests)) == (code, requests)
