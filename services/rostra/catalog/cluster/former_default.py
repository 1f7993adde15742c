"""Keeps a new server from locking users out of a cluster that is being upgraded from 0.12, whose default ACL policy was ``allow``."""

import asyncio
from collections.abc import Callable
from typing import Final

from rostra.catalog.cluster.member_tracker import MemberTracker
from rostra.common.access.modes import CHOOSE_POLICY, enforces
from rostra.common.model.members import MemberStatus
from rostra.errors import ConfigError

INTERVAL_S: Final = 0.25


async def require_current_servers(members: MemberTracker, cluster_id: Callable[[], str]) -> None:
    """Raises ``ConfigError`` if this server, which has no ``acl.default_policy``, joins servers of 0.12. Returns once it has joined."""
    while True:
        for server in members.servers:
            if server.status is MemberStatus.ALIVE and enforces(server.tags) and server.tags.get("build", "").startswith("0.12."):
                raise ConfigError([f"acl.default_policy is not set, and server {server.name} runs rostra 0.12: {CHOOSE_POLICY}"])
        if members.settled and cluster_id():
            return
        await asyncio.sleep(INTERVAL_S)
