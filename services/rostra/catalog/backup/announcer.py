"""Publishes this server's backup status to all nodes, as gossip tags.

The tags hold the backup report, the encryption key of ``backup.seal_to``, the cluster's ID, and the ID of the cluster whose backup was
restored.
"""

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

POLL_INTERVAL_S: Final = 1.0
GOSSIP_TIMEOUT_S: Final = 2.0


async def announce(
    node: str,
    members: MemberTracker,
    gossip: GossipClient,
    report: Callable[[], BackupReport | None],
    cluster_id: Callable[[], str],
    seal_to: str = "",
    restored_id: Callable[[], str] = str,
) -> None:
    """Keeps the tags up to date until cancelled.

    Gossip may run in another process. It loses the tags when it restarts, and keeps outdated ones when the catalog restarts. The tags are
    therefore compared regularly, and one that should have no value is removed.
    """
    while True:
        own, found = members.members.get(node), report()
        owned = {TAG: found.tag_value if found else "", SEAL_TAG: seal_to and short_key(seal_to), RESTORED_TAG: cluster_tag(restored_id())}
        tags = {tag: text for tag, text in {**owned, CLUSTER_TAG: cluster_tag(cluster_id())}.items() if text}
        if own is not None and any(own.tags.get(tag) != tags.get(tag) for tag in (*owned, *tags)):
            try:
                await gossip.set_tags(tags, list(owned), LAN, GOSSIP_TIMEOUT_S)
            except RostraError as error:
                log.debug("failed to announce the backup status", extra={"reason": error})
        await next_beat(POLL_INTERVAL_S)
