"""Keeps this server's gossip tags equal to its cluster, and to the report of its scheduled backups."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import Final

from rostra.catalog.cluster.member_tracker import MemberTracker
from rostra.common.backup.schedule import TAG, BackupReport
from rostra.common.model.servers import CLUSTER_TAG, cluster_tag
from rostra.common.role_clients.gossip import LAN, GossipClient
from rostra.errors import RostraError

log = logging.getLogger("rostra.catalog")

LOOK_S: Final = 1.0
ANSWER_S: Final = 2.0


async def announce(
    node: str, members: MemberTracker, gossip: GossipClient, report: Callable[[], BackupReport | None], cluster_id: Callable[[], str]
) -> None:
    """Runs until cancelled. Gossip may be in another process: it loses the tag at its own restart, and keeps it at that of the catalog.
    So without a report, the tag is removed."""
    while True:
        own, value = members.members.get(node), found.tag_value if (found := report()) else None
        tags = {tag: text for tag, text in ((TAG, value), (CLUSTER_TAG, cluster_tag(cluster_id()))) if text}
        if own is not None and (own.tags.get(TAG) != value or not tags.items() <= own.tags.items()):
            try:
                await gossip.set_tags(tags, [TAG], LAN, ANSWER_S)
            except RostraError as error:
                log.debug("the state of the backups cannot be announced", extra={"reason": error})
        await asyncio.sleep(LOOK_S)
