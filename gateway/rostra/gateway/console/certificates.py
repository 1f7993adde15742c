"""The certificates of the datacenter's nodes that end soon, from their gossip tags. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from rostra.common.model.members import Member, MemberStatus
from rostra.common.telemetry.certificate_tags import FOR_CONSENSUS, RENEWS_TAG, endings_in, reports_certificates
from rostra.gateway.console.messages import Fields

MAX_ROWS: Final = 10
"""The certificates of a cluster are often made on one day, so all nodes may have one."""


def certificates(members: Sequence[Member], now_s: float) -> Fields:
    """The field of ``now``: the nodes whose certificates end first, their ``count``, and the number of living nodes that cannot report."""
    present = [member for member in members if member.status in (MemberStatus.ALIVE, MemberStatus.FAILED)]
    firsts = sorted((found[0], member.name) for member in present if (found := endings_in(member.tags)))
    renewing = {(member.name, member.tags[RENEWS_TAG]) for member in present if RENEWS_TAG in member.tags}
    return {
        "rows": [
            {"node": node, "use": first.use, "ends_ms": first.ends_s * 1000, "state": "critical" if first.ends_s <= now_s else "warning"}
            | ({"renews": True} if (node, first.use) in renewing else {})
            for first, node in firsts[:MAX_ROWS]
        ],
        "count": len(firsts),
        "unreported": sum(member.status is MemberStatus.ALIVE and not reports_certificates(member.tags) for member in present),
    }


def expired_servers(servers: Sequence[Member], now_s: float) -> set[str]:
    """The names of the servers that can open no new connection to the others, or to etcd."""
    return {server.name for server in servers for each in endings_in(server.tags) if each.use in FOR_CONSENSUS and each.ends_s <= now_s}
