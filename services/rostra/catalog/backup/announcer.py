"""Keeps this server's gossip tags equal to its cluster, the one that it has restored, ``backup.seal_to``, and its backup report."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final

from rostra.catalog.cluster.member_tracker import MemberTracker
from rostra.common.backup.schedule import SEAL_TAG, TAG, BackupReport, short_key
from rostra.common.loop.beats import next_beat
from rostra.common.model.servers import CLUSTER_TAG, RESTORED_TAG, cluster_tag
from rostra.common.role_clients.gossip import LAN, GossipClient
from rostra.errors import RostraError

log = logging.getLogger("rostra.catalog")

LOOK_S: Final = 1.0
RESPONSE_S: Final = 2.0


async def announce(
    node: str,
    members: MemberTracker,
    gossip: GossipClient,
    report: Callable[[], BackupReport | None],
    cluster_id: Callable[[], str],
    seal_to: str = "",
    restored_id: Callable[[], str] = str,
) -> None:
    """Runs until cancelled. Gossip may be in another process: it loses the tag at its own restart, and keeps it at that of the catalog.
    So a tag without a value is removed."""
    while True:
        own, found = members.members.get(node), report()
        owned = {TAG: found.tag_value if found else "", SEAL_TAG: seal_to and short_key(seal_to), RESTORED_TAG: cluster_tag(restored_id())}
        tags = {tag: text for tag, text in {**owned, CLUSTER_TAG: cluster_tag(cluster_id())}.items() if text}
        if own is not None and any(own.tags.get(tag) != tags.get(tag) for tag in (*owned, *tags)):
            try:
                await gossip.set_tags(tags, list(owned), LAN, RESPONSE_S)
            except RostraError as error:
                log.debug("the state of the backups cannot be announced", extra={"reason": error})
        await next_beat(LOOK_S)
