"""Pushes the gossip keys to clients of version 0.3 during a rotation, because these do not fetch the keys themselves."""

import base64
from collections.abc import Collection, Sequence

from rostra.catalog.admission.steps import KEY_SIZES
from rostra.common.role_clients.gossip import GossipClient, KeyAction


async def push_keys(gossip: GossipClient, names: Collection[str], keys: Sequence[bytes]) -> set[str]:
    """Makes the keyrings of these members equal to ``keys``, and returns the members that have confirmed it."""
    listed = await gossip.list_keys(only=sorted(names))
    in_sync = set(names) - set(listed.errors)
    wanted = {base64.b64encode(key).decode(): key for key in keys}
    steps = [(KeyAction.INSTALL, key) for text, key in wanted.items() if listed.keys.get(text, 0) < len(names)]
    steps.append((KeyAction.USE, keys[0]))
    steps += [(KeyAction.REMOVE, base64.b64decode(text)) for text in listed.keys if _is_key(text) and text not in wanted]
    for action, key in steps:
        if in_sync:  # an empty list would mean all members
            in_sync -= set((await gossip.change_key(action, key, only=sorted(in_sync))).errors)
    return in_sync


def _is_key(text: str) -> bool:
    try:
        return len(base64.b64decode(text, validate=True)) in KEY_SIZES
    except ValueError:
        return False
