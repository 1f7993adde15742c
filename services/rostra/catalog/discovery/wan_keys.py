"""Changes the gossip keys of the WAN pool for a client agent, which is only in the LAN pool (docs/design/gossip.md).

The server only repeats what its own LAN keyring shows. So no key travels to the server port, which may have no TLS. And a caller who is no
member of the LAN pool cannot bring in a key, even without access control.
"""

from __future__ import annotations

from base64 import b64decode
from collections.abc import Iterable
from hashlib import sha256

from rostra.common.role_clients.gossip import LAN, WAN, GossipClient, KeyAction, KeyChange
from rostra.errors import Conflict


async def mirror_key_change(gossip: GossipClient, action: KeyAction, digest: bytes, relay_factor: int) -> KeyChange:
    """``digest`` is the SHA-256 of the key. Raises ``Conflict`` if the change has not reached this server in the LAN pool."""
    if WAN not in (await gossip.get_status()).pools:
        return KeyChange(0, 0, {})
    lan = await gossip.list_keys(LAN, local_only=True)
    key = _find(lan.primary_keys if action is KeyAction.USE else lan.keys, digest)
    if (key is None) != (action is KeyAction.REMOVE):
        raise Conflict("the change has not reached the server in the LAN pool, so the WAN pool stays as it is")
    key = key or _find((await gossip.list_keys(WAN, relay_factor=relay_factor)).keys, digest)
    if key is None:  # no member has the key that is to be removed
        return KeyChange(0, 0, {})
    return await gossip.change_key(action, key, WAN, relay_factor=relay_factor)


def _find(keys: Iterable[str], digest: bytes) -> bytes | None:
    return next((key for key in map(b64decode, keys) if sha256(key).digest() == digest), None)
