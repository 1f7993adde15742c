"""Repeats a gossip key change in a server's other pool: from LAN to WAN for a client agent, and from WAN to LAN for another datacenter.

The request carries only a digest, and the server repeats only a change that its own keyring already shows. No key is therefore sent to the
server port, which may lack TLS, and a caller that is not a member of a pool cannot introduce a key, even without access control.
"""

from base64 import b64decode
from collections.abc import Iterable
from hashlib import sha256

from rostra.common.role_clients.gossip import LAN, WAN, GossipClient, KeyAction, KeyChange
from rostra.errors import Conflict


async def mirror_key_change(gossip: GossipClient, action: KeyAction, digest: bytes, relay_factor: int) -> KeyChange:
    """Repeats a LAN key change in the WAN pool. ``digest`` is the key's SHA-256. Raises ``Conflict`` if the change has not reached this
    server."""
    if WAN not in (await gossip.get_status()).pools:
        return KeyChange(0, 0, {})
    return await _mirror(gossip, LAN, WAN, action, digest, relay_factor)


async def mirror_wan_key_change(gossip: GossipClient, action: KeyAction, digest: bytes, relay_factor: int) -> KeyChange:
    """Repeats a WAN key change in the LAN pool. Raises ``Conflict`` if the change has not reached this server."""
    return await _mirror(gossip, WAN, LAN, action, digest, relay_factor)


async def _mirror(gossip: GossipClient, source: str, target: str, action: KeyAction, digest: bytes, relay_factor: int) -> KeyChange:
    own = await gossip.list_keys(source, local_only=True)
    key = _find(own.primary_keys if action is KeyAction.USE else own.keys, digest)
    if (key is None) != (action is KeyAction.REMOVE):
        raise Conflict(f"the change has not reached the server in the {source.upper()} pool, so the {target.upper()} pool was not changed")
    if key is None:
        listed = await gossip.list_keys(target, relay_factor=relay_factor)
        if (key := _find(listed.keys, digest)) is None:  # only a member that did not respond may still have the key
            return KeyChange(listed.members, listed.members - len(listed.errors), listed.errors) if listed.errors else KeyChange(0, 0, {})
    return await gossip.change_key(action, key, target, relay_factor=relay_factor)


def _find(keys: Iterable[str], digest: bytes) -> bytes | None:
    return next((key for key in map(b64decode, keys) if sha256(key).digest() == digest), None)
