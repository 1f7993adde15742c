"""Reports the trouble ``namesake``: at the node that it concerns, and at the servers, since that node may be of an older version."""

from __future__ import annotations

from collections.abc import Mapping

from rostra.common.model.servers import ROLE_TAG, SERVER_ROLE
from rostra.common.telemetry import troubles
from rostra.gossip.swim.namesakes import Namesake


def report_namesake(event: Namesake, own_name: str, own_tags: Mapping[str, str]) -> None:
    """Begins or ends the trouble for an event of the LAN pool."""
    holder, rival = event.holder, event.rival
    if not event.lasts:
        troubles.clear("namesake", source=rival)
    elif holder.name == own_name or own_tags.get(ROLE_TAG) == SERVER_ROLE:
        details = f"{holder.name} at {holder.address} and {rival.name} at {rival.address} both answer."
        troubles.report("namesake", details, about=holder.name, source=rival)
