"""``/v1/agent/token``: the body is read before the type."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from ...conftest import World
from ...guarded import guarded_gateway

pytestmark = pytest.mark.ci


@pytest.fixture
async def guarded(tmp_path: Path) -> AsyncIterator[World]:
    async with guarded_gateway(tmp_path) as world:
        yield world


async def test_without_access_control_there_is_none(world: World) -> None:
    response = await world.put("/v1/agent/token/default", '{"Token":"s3cret"}')
    assert (response.status, response.text) == (401, "ACL support disabled")


@pytest.mark.parametrize(
    ("target", "body", "status", "text"),
    [
        ("default", '{"Token":"s3cret"}', 200, ""),
        ("none", "{", 400, "Request decode failed: unexpected EOF"),
        ("none", "{}", 404, 'Token "none" is unknown'),
        ("", "{}", 404, 'Token "" is unknown'),
        ("default", '{"X":"s3cret"}', 400, 'Request decode failed: json: unknown field "X"'),
    ],
)
async def test_the_body_is_read_before_the_type(guarded: World, target: str, body: str, status: int, text: str) -> None:
    response = await guarded.put(f"/v1/agent/token/{target}", body)
    assert (response.status, response.text) == (status, text)
    assert guarded.agent.calls == ([("set_token", "default", "s3cret")] if status == 200 else [])
