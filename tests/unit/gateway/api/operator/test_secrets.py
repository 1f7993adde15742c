"""``/v1/operator/secrets`` changes only the agent's own datacenter, and names only servers that are known to be too old."""

from unittest.mock import patch

import pytest

from rostra.errors import Unsupported

from ...conftest import World
from ...console.servers import with_tags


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


@pytest.mark.parametrize(
    ("tags", "text"),
    [
        ({}, "cannot rotate secrets: not all servers support this yet; upgrade them"),
        ({"build": "0.4.0"}, "cannot rotate secrets: not all servers support this yet; upgrade them"),
        ({"build": "0.3.0"}, "cannot rotate secrets until all servers run version 0.4 or later: upgrade s2"),
    ],
)
async def test_a_refused_rotation_names_a_version_only_if_a_server_announces_an_old_one(world, tags, text):
    members = [with_tags("s1", build="0.7.0"), with_tags("s2", **tags)]
    with (
        patch.object(world.secrets, "start_rotation", side_effect=Unsupported("unknown call")),
        patch.object(world.gossip, "list_members", return_value=(members, True)),
    ):
        response = await world.ask("PUT", "/v1/operator/secrets/gossip-key")
    assert (response.status, response.text) == (400, text)
