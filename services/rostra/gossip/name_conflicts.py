"""Reports a name conflict, in which two processes claim to be the same node, as the persistent problem (trouble) ``namesake``.

The affected node reports it, and so do the servers.
"""

from collections.abc import Mapping

from rostra.common.model.servers import ROLE_TAG, SERVER_ROLE
from rostra.common.telemetry import troubles
from rostra.gossip.swim.name_conflicts import Namesake


def report_namesake(event: Namesake, own_name: str, own_tags: Mapping[str, str]) -> None:
    """Reports or clears the trouble for a name conflict event of the LAN pool."""
    holder, rival = event.holder, event.rival
    if not event.lasts:
        troubles.clear("namesake", source=rival)
    elif holder.name == own_name or own_tags.get(ROLE_TAG) == SERVER_ROLE:
        details = f"{holder.name} at {holder.address} and {rival.name} at {rival.address} are both responding."
        troubles.report("namesake", details, about=holder.name, source=rival)
