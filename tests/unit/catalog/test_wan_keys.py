"""A server changes a key of the WAN pool for a client agent only as far as its own LAN keyring shows the change."""

from base64 import b64encode
from hashlib import sha256
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from rostra.catalog.discovery.wan_keys import mirror_key_change, mirror_wan_key_change
from rostra.common.role_clients.gossip import KeyAction, KeyChange, KeyList
from rostra.errors import Conflict

PRIMARY, SECOND, STRANGE = (bytes([number]) * 16 for number in range(3))


def gossip(*pools: str) -> AsyncMock:
    first, second = (b64encode(key).decode() for key in (PRIMARY, SECOND))
    client = AsyncMock()
    client.get_status.return_value = SimpleNamespace(pools=pools)
    client.list_keys.return_value = KeyList({first: 1, second: 1}, {first: 1}, 1, {})
    return client


@pytest.mark.parametrize(("action", "key"), [(KeyAction.INSTALL, STRANGE), (KeyAction.USE, SECOND), (KeyAction.REMOVE, SECOND)])
async def test_a_change_that_the_lan_pool_lacks_is_refused(action: KeyAction, key: bytes) -> None:
    client = gossip("lan", "wan")
    with pytest.raises(Conflict):
        await mirror_key_change(client, action, sha256(key).digest(), 0)
    client.change_key.assert_not_called()


@pytest.mark.parametrize(("action", "key"), [(KeyAction.INSTALL, STRANGE), (KeyAction.USE, SECOND), (KeyAction.REMOVE, SECOND)])
async def test_a_change_that_the_wan_pool_lacks_is_refused(action: KeyAction, key: bytes) -> None:
    client = gossip("lan", "wan")
    with pytest.raises(Conflict, match="in the WAN pool"):
        await mirror_wan_key_change(client, action, sha256(key).digest(), 0)
    client.list_keys.assert_awaited_once_with("wan", local_only=True)
    client.change_key.assert_not_called()


async def test_a_removal_fails_while_a_silent_member_may_have_the_key() -> None:
    client = gossip("lan", "wan")
    client.list_keys.side_effect = [client.list_keys.return_value, KeyList({}, {}, 2, {"c1": "no response"})]
    assert (await mirror_wan_key_change(client, KeyAction.REMOVE, sha256(STRANGE).digest(), 0)).errors == {"c1": "no response"}


async def test_a_server_without_a_wan_pool_has_nothing_to_do() -> None:
    client = gossip("lan")
    assert await mirror_key_change(client, KeyAction.INSTALL, sha256(SECOND).digest(), 0) == KeyChange(0, 0, {})
    client.change_key.assert_not_called()
