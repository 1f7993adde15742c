"""``/v1/operator/secrets`` changes only the agent's own datacenter."""

from unittest.mock import patch

import pytest

from ...conftest import World


@pytest.mark.parametrize("name", ["gossip-key", "authority", "backup-key", "token", "export"])
async def test_a_write_for_another_datacenter_is_refused(world: World, name: str) -> None:
    response = await world.ask("PUT", f"/v1/operator/secrets/{name}?dc=other", "{}")
    assert response.status == 400
    assert "only the secrets of dc1" in response.text


@pytest.mark.parametrize(("datacenter", "calls"), [("", 1), ("dc1", 1), ("DC1", 1), ("other", 0)])
async def test_only_the_own_datacenter_reaches_the_servers(world: World, datacenter: str, calls: int) -> None:
    with patch.object(world.secrets, "replace_token") as replace_token:
        await world.ask("PUT", f"/v1/operator/secrets/token?dc={datacenter}", "{}")
    assert replace_token.await_count == calls
