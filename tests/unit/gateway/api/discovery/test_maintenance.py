"""``/v1/catalog/maintenance``."""

from typing import Any

import pytest

from rostra.common.role_clients.maintenance import MaintenanceClient
from rostra.errors import Conflict, NoLeader, Timeout, Unavailable

pytestmark = pytest.mark.ci

PATH = "/v1/catalog/maintenance/"


@pytest.mark.parametrize(
    ("rest", "text"),
    [("?enable=true", "Missing node name"), ("n1", "Missing value for enable"), ("n1?enable=true&service=", "Missing service ID")],
)
async def test_what_is_missing_is_named(world: Any, rest: str, text: str) -> None:
    response = await world.put(PATH + rest)
    assert (response.status, response.text) == (400, text)


@pytest.mark.parametrize(
    ("error", "status", "text"),
    [
        (Conflict("its agent is failed"), 409, "its agent is failed"),
        (NoLeader(), 500, "No cluster leader"),
        (Unavailable("connection reset"), 500, "may or may not"),
        (Timeout("i/o timeout"), 500, "may or may not"),
    ],
)
async def test_a_failure_says_whether_something_may_have_changed(
    world: Any, monkeypatch: pytest.MonkeyPatch, error: Exception, status: int, text: str
) -> None:
    async def fail(*_: object, **__: object) -> None:
        raise error

    monkeypatch.setattr(MaintenanceClient, "order", fail)
    response = await world.put(f"{PATH}n1?enable=true")
    assert (response.status, text in response.text) == (status, True)
