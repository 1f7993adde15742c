"""A gateway with ACLs, and an auth method for it."""

import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from tests.unit.catalog.acl.logins.credentials import CURVE, pem

from ...conftest import World
from ...guarded import guarded_gateway

CONFIG = {"JWTValidationPubKeys": [pem(CURVE)], "ClaimMappings": {"user": "user"}}
METHOD = {"Name": "sso", "Type": "jwt", "MaxTokenTTL": "5m", "Config": CONFIG}


@pytest.fixture
async def guarded(tmp_path: Path) -> AsyncIterator[World]:
    async with guarded_gateway(tmp_path, is_open=True) as world:
        yield world


async def ask(world: World, method: str, path: str, body: Any = None, token: str = "") -> Any:
    """The JSON of a successful answer, else its status and text."""
    response = await world.ask(method, f"/v1/{path}", "" if body is None else json.dumps(body), {"X-Consul-Token": token})
    return response.json if response.status == 200 else (response.status, response.text)
