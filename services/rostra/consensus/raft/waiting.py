"""Logs what a server without a leader is waiting for."""

import asyncio
import logging
from collections.abc import Collection
from typing import Final

from rostra.consensus.core.configuration import Configuration
from rostra.consensus.core.model import PeerId

log = logging.getLogger("rostra.consensus")

REPEAT_S: Final = 30.0


class WaitLog:
    """Logs a reason when it changes, and repeats it every ``REPEAT_S`` so that the end of the log shows it."""

    def __init__(self, level: int) -> None:
        self._level = level
        self.text = ""
        self._repeat_at = 0.0

    def report(self, text: str) -> None:
        now = asyncio.get_running_loop().time()
        if text != self.text or now >= self._repeat_at:
            self.text, self._repeat_at = text, now + REPEAT_S
            log.log(self._level, "%s", text)


def why_no_leader(configuration: Configuration, own: PeerId, alive: Collection[str]) -> str:
    """Explains why a server of an existing cluster has no leader. ``alive`` has the node IDs that gossip lists as alive, which
    includes suspected members until they are declared failed."""
    voters = [member for member in configuration.members if member.id in configuration.voters]
    if not voters:
        return "waiting for the leader to replicate the Raft log"
    if own not in configuration.voters and (former := next((each.id for each in voters if each.id.store_id == own.store_id), None)):
        return f"this Raft log belongs to node ID {former.node_id}: restart this node once with -node-id {former.node_id}"
    missing = sorted(each.node_name or each.id.node_id for each in voters if each.id != own and each.id.node_id not in alive)
    quorum = len(voters) // 2 + 1
    needs = f"an election needs {quorum} of {len(voters)} voters"
    if len(voters) - len(missing) < quorum:
        return f"{needs}; waiting for {', '.join(missing)}"
    addresses = ", ".join(each.address for each in voters)
    return (
        f"{needs}; check that they are running (gossip takes a while to detect a failure), "
        f"read their logs, and check that they can connect to each other at {addresses}"
    )
